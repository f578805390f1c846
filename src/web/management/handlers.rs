//! One function for each call.

use axum::{extract::State, http::StatusCode};
use ferrymq_admin_api::{
    AdminPort, AsSeen, BackupRemoval, BackupRequest, BackupView, CatalogueView, ClusterStatus, Draining, Formation,
    NewUser, NodeRemoval, NodeStatus, PolicyDeclaration, PolicyRemoval, QueueLookup, QueueView, Reason,
    RecoveryRequest, RecoveryView, Safety, ShardLoss, ShardRemoval, TopicDeclaration, TopicList, TopicRemoval,
    TopicView, TopicsAfter, UserDeclaration, UserList, UserRemoval, UserTaken, UserView, UsersAfter, VirtualHost,
    VirtualHostRemoval, VirtualHostSet, VirtualHostView, ZoneOfNode,
};

use crate::{
    json::Json,
    refused::{Answer, Refused},
};

pub(crate) async fn livez() -> &'static str {
    "ok"
}

pub(crate) async fn readyz<P: AdminPort>(State(port): State<P>) -> Answer<&'static str> {
    if port.ready() { Ok("ok") } else { Err(Refused::new(Reason::Unavailable, port.node().message)) }
}

pub(crate) async fn node<P: AdminPort>(State(port): State<P>) -> Json<NodeStatus> {
    Json(port.node())
}

pub(crate) async fn cluster<P: AdminPort>(State(port): State<P>) -> Answer<Json<ClusterStatus>> {
    Ok(Json(port.cluster().await?))
}

pub(crate) async fn form<P: AdminPort>(State(port): State<P>, Json(formation): Json<Formation>) -> Answer<StatusCode> {
    port.form(formation).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn safe_to_stop<P: AdminPort>(State(port): State<P>) -> Answer<Json<Safety>> {
    Ok(Json(port.safe_to_stop().await?))
}

pub(crate) async fn hand_over<P: AdminPort>(State(port): State<P>) -> Answer<StatusCode> {
    port.hand_over().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn drain<P: AdminPort>(State(port): State<P>, Json(draining): Json<Draining>) -> Answer<StatusCode> {
    port.drain(draining).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn set_zone<P: AdminPort>(State(port): State<P>, Json(zone): Json<ZoneOfNode>) -> Answer<StatusCode> {
    port.set_zone(zone).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove_node<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<NodeRemoval>,
) -> Answer<StatusCode> {
    port.remove_node(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn give_up_shard<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<ShardRemoval>,
) -> Answer<Json<ShardLoss>> {
    Ok(Json(port.give_up_shard(removal).await?))
}

pub(crate) async fn recover<P: AdminPort>(
    State(port): State<P>,
    Json(request): Json<RecoveryRequest>,
) -> Answer<Json<RecoveryView>> {
    Ok(Json(port.recover(request).await?))
}

pub(crate) async fn back_up<P: AdminPort>(
    State(port): State<P>,
    Json(request): Json<BackupRequest>,
) -> Answer<Json<BackupView>> {
    Ok(Json(port.back_up(request).await?))
}

pub(crate) async fn remove_backup<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<BackupRemoval>,
) -> Answer<StatusCode> {
    port.remove_backup(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn catalogue<P: AdminPort>(State(port): State<P>) -> Answer<Json<CatalogueView>> {
    Ok(Json(port.catalogue().await?))
}

pub(crate) async fn declare_topic<P: AdminPort>(
    State(port): State<P>,
    Json(AsSeen { declaration, seen }): Json<AsSeen<TopicDeclaration>>,
) -> Answer<Json<TopicView>> {
    Ok(Json(port.declare_topic(declaration, seen).await?))
}

pub(crate) async fn topics<P: AdminPort>(State(port): State<P>) -> Answer<Json<TopicList>> {
    Ok(Json(port.topics().await?))
}

pub(crate) async fn topics_after<P: AdminPort>(
    State(port): State<P>,
    Json(after): Json<TopicsAfter>,
) -> Answer<Json<TopicList>> {
    Ok(Json(port.topics_after(after).await?))
}

pub(crate) async fn remove_topic<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<TopicRemoval>,
) -> Answer<StatusCode> {
    port.remove_topic(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn declare_user<P: AdminPort>(
    State(port): State<P>,
    Json(AsSeen { declaration, seen }): Json<AsSeen<UserDeclaration>>,
) -> Answer<Json<UserView>> {
    Ok(Json(port.declare_user(declaration, seen).await?))
}

pub(crate) async fn users<P: AdminPort>(State(port): State<P>) -> Answer<Json<Vec<UserView>>> {
    Ok(Json(port.users_after(UsersAfter::default()).await?.users))
}

pub(crate) async fn users_after<P: AdminPort>(
    State(port): State<P>,
    Json(after): Json<UsersAfter>,
) -> Answer<Json<UserList>> {
    Ok(Json(port.users_after(after).await?))
}

pub(crate) async fn remove_user<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<UserRemoval>,
) -> Answer<StatusCode> {
    port.remove_user(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn put_user<P: AdminPort>(
    State(port): State<P>,
    Json(AsSeen { declaration, seen }): Json<AsSeen<NewUser>>,
) -> Answer<Json<UserTaken>> {
    Ok(Json(port.put_user(declaration, seen).await?))
}

pub(crate) async fn virtual_hosts<P: AdminPort>(State(port): State<P>) -> Answer<Json<Vec<VirtualHostView>>> {
    Ok(Json(port.virtual_hosts().await?))
}

pub(crate) async fn declare_virtual_hosts<P: AdminPort>(
    State(port): State<P>,
    Json(AsSeen { declaration, seen }): Json<AsSeen<VirtualHostSet>>,
) -> Answer<Json<Vec<VirtualHostView>>> {
    Ok(Json(port.declare_virtual_hosts(declaration, seen).await?))
}

pub(crate) async fn put_virtual_host<P: AdminPort>(
    State(port): State<P>,
    Json(host): Json<VirtualHost>,
) -> Answer<StatusCode> {
    port.put_virtual_host(host).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove_virtual_host<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<VirtualHostRemoval>,
) -> Answer<StatusCode> {
    port.remove_virtual_host(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn put_policy<P: AdminPort>(
    State(port): State<P>,
    Json(policy): Json<PolicyDeclaration>,
) -> Answer<StatusCode> {
    port.put_policy(policy).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove_policy<P: AdminPort>(
    State(port): State<P>,
    Json(removal): Json<PolicyRemoval>,
) -> Answer<StatusCode> {
    port.remove_policy(removal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn queue<P: AdminPort>(
    State(port): State<P>,
    Json(lookup): Json<QueueLookup>,
) -> Answer<Json<QueueView>> {
    Ok(Json(port.queue(lookup).await?))
}
