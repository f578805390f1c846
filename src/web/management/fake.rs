//! A node that answers what a test tells it to, and remembers what it was asked.

use std::{
    future::pending,
    sync::{Arc, Mutex, MutexGuard},
};

use ferrymq_admin_api::{
    AdminError, AdminPort, BackupRemoval, BackupRequest, BackupState, BackupView, CatalogueView, ClusterStatus,
    Draining, Effective, Formation, NewUser, NodeRemoval, NodeStatus, Phase, PolicyDeclaration, PolicyRemoval,
    PolicyView, QueueLookup, QueueView, Reason, RecoveryRequest, RecoveryView, Safety, ShardLoss, ShardRemoval,
    TopicDeclaration, TopicList, TopicRemoval, TopicView, TopicsAfter, UserDeclaration, UserList, UserRemoval,
    UserTaken, UserView, UsersAfter, VirtualHost, VirtualHostPort, VirtualHostRemoval, VirtualHostSet, VirtualHostView,
    ZoneOfNode,
};

#[derive(Clone, Default)]
pub(crate) struct FakeNode(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    serving: bool,
    stuck: bool,
    handed_over: bool,
    draining: Option<u32>,
    zones: Vec<ZoneOfNode>,
    topics: Vec<TopicDeclaration>,
    users: Vec<String>,
    declared: Vec<UserView>,
    hosts: Vec<VirtualHostView>,
    seen: Vec<Option<u64>>,
}

impl FakeNode {
    pub(crate) fn serving() -> Self {
        let node = Self::default();
        node.state().serving = true;
        node
    }

    /// From now on nothing that it is asked for comes to an end.
    pub(crate) fn get_stuck(&self) {
        self.state().stuck = true;
    }

    pub(crate) fn handed_over(&self) -> bool {
        self.state().handed_over
    }

    pub(crate) fn zones(&self) -> Vec<ZoneOfNode> {
        self.state().zones.clone()
    }

    pub(crate) fn users(&self) -> Vec<String> {
        self.state().users.clone()
    }

    /// The entry that each declaration has named.
    pub(crate) fn seen(&self) -> Vec<Option<u64>> {
        self.state().seen.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    async fn formed(&self) -> Result<(), AdminError> {
        let stuck = self.state().stuck;
        if stuck {
            pending::<()>().await;
        }
        if self.state().serving {
            Ok(())
        } else {
            Err(AdminError::new(Reason::NotFormed, "orders-0 belongs to no cluster yet"))
        }
    }
}

impl AdminPort for FakeNode {
    fn node(&self) -> NodeStatus {
        let serving = self.state().serving;
        NodeStatus {
            ordinal: 0,
            uuid: "u-0".to_owned(),
            phase: if serving { Phase::Serving } else { Phase::Unformed },
            message: if serving { "serves clients" } else { "waits to be told to form a cluster" }.to_owned(),
            cluster_id: serving.then(|| "c".to_owned()),
            node_id: serving.then_some(1),
            formed: serving.then_some(true),
            begun_by: None,
            set_aside: None,
            faulty_shard: None,
            version: "0.1.0".to_owned(),
            disk: None,
            certificates: Vec::new(),
            archive: None,
            restoration: None,
        }
    }

    fn ready(&self) -> bool {
        self.state().serving
    }

    async fn cluster(&self) -> Result<ClusterStatus, AdminError> {
        self.formed().await?;
        Ok(ClusterStatus {
            cluster_id: "c".to_owned(),
            catalogue_leader: Some(1),
            nodes: Vec::new(),
            shards: Vec::new(),
            messages: 7,
            queues: 1,
            level: 1,
            default_mirrors: None,
            user_stamp: None,
        })
    }

    async fn form(&self, formation: Formation) -> Result<(), AdminError> {
        let mut state = self.state();
        state.serving = true;
        state.users = formation.users.into_iter().map(|user| user.name).collect();
        Ok(())
    }

    async fn safe_to_stop(&self) -> Result<Safety, AdminError> {
        self.formed().await?;
        Ok(Safety { safe: false, reason: "shard 3 would lose its majority".to_owned() })
    }

    async fn hand_over(&self) -> Result<(), AdminError> {
        self.formed().await?;
        self.state().handed_over = true;
        Ok(())
    }

    async fn drain(&self, draining: Draining) -> Result<(), AdminError> {
        self.formed().await?;
        self.state().draining = draining.draining.then_some(draining.ordinal);
        Ok(())
    }

    async fn set_zone(&self, zone: ZoneOfNode) -> Result<(), AdminError> {
        self.formed().await?;
        self.state().zones.push(zone);
        Ok(())
    }

    async fn remove_node(&self, removal: NodeRemoval) -> Result<(), AdminError> {
        self.formed().await?;
        if self.state().draining == Some(removal.ordinal) {
            return Ok(());
        }
        Err(AdminError::new(Reason::WouldNotFit, format!("broker {} still holds 9 shards", removal.ordinal)))
    }

    async fn give_up_shard(&self, removal: ShardRemoval) -> Result<ShardLoss, AdminError> {
        self.formed().await?;
        if !removal.dry_run {
            return Err(AdminError::new(Reason::WouldNotFit, format!("shard {} is not lost", removal.shard)));
        }
        Ok(ShardLoss { message: "queues 'a' lose all of their messages, and stay".to_owned(), fingerprint: None })
    }

    async fn recover(&self, request: RecoveryRequest) -> Result<RecoveryView, AdminError> {
        self.formed().await?;
        if request.yes {
            return Err(AdminError::new(Reason::WouldNotFit, "broker 2 has more than this one: ask that one"));
        }
        let queues = "queues 'a'".to_owned();
        Ok(RecoveryView { queues, newest: Some(1_700_000_000_000), missing: Vec::new(), others: Vec::new() })
    }

    async fn back_up(&self, request: BackupRequest) -> Result<BackupView, AdminError> {
        self.formed().await?;
        Ok(BackupView {
            name: request.name,
            made_for: request.made_for,
            state: BackupState::Running,
            shards_done: 3,
            shards: 13,
            bytes: 4096,
            began_at: 1_700_000_000_000,
            ended_at: None,
            message: "3 of 13 shards are in the archive".to_owned(),
        })
    }

    async fn remove_backup(&self, _: BackupRemoval) -> Result<(), AdminError> {
        self.formed().await
    }

    async fn catalogue(&self) -> Result<CatalogueView, AdminError> {
        self.formed().await?;
        Ok(CatalogueView { entry: 7 })
    }

    async fn declare_topic(&self, topic: TopicDeclaration, seen: Option<u64>) -> Result<TopicView, AdminError> {
        self.formed().await?;
        self.state().seen.push(seen);
        self.state().topics.push(topic.clone());
        Ok(view(topic))
    }

    async fn topics(&self) -> Result<TopicList, AdminError> {
        self.formed().await?;
        let topics: Vec<TopicView> = self.state().topics.iter().cloned().map(view).collect();
        Ok(TopicList { version: topics.len().to_string(), topics, more: false })
    }

    async fn topics_after(&self, _: TopicsAfter) -> Result<TopicList, AdminError> {
        self.topics().await
    }

    async fn remove_topic(&self, removal: TopicRemoval) -> Result<(), AdminError> {
        self.formed().await?;
        if removal.only_if_empty {
            return Err(AdminError::new(Reason::NotEmpty, format!("topic {} has 3 messages", removal.name)));
        }
        self.state().topics.retain(|topic| topic.name != removal.name);
        Ok(())
    }

    async fn declare_user(&self, user: UserDeclaration, seen: Option<u64>) -> Result<UserView, AdminError> {
        self.formed().await?;
        let view = UserView { declared: Some(user.declared()), name: user.name };
        self.state().seen.push(seen);
        self.state().declared.push(view.clone());
        Ok(view)
    }

    async fn users_after(&self, _: UsersAfter) -> Result<UserList, AdminError> {
        self.formed().await?;
        Ok(UserList { users: self.state().declared.clone(), more: false })
    }

    async fn remove_user(&self, removal: UserRemoval) -> Result<(), AdminError> {
        self.formed().await?;
        self.state().declared.retain(|user| user.name != removal.name);
        Ok(())
    }

    async fn put_user(&self, user: NewUser, seen: Option<u64>) -> Result<UserTaken, AdminError> {
        self.formed().await?;
        self.state().seen.push(seen);
        self.state().users.push(user.name);
        Ok(UserTaken { stamp: "stamp".to_owned() })
    }
}

impl State {
    fn policies(&mut self, host: &str) -> Result<&mut Vec<PolicyView>, AdminError> {
        let found = self.hosts.iter_mut().find(|view| view.host.name == host);
        found.map(|view| &mut view.policies).ok_or_else(|| AdminError::new(Reason::NotFound, "no such virtual host"))
    }
}

impl VirtualHostPort for FakeNode {
    async fn virtual_hosts(&self) -> Result<Vec<VirtualHostView>, AdminError> {
        Ok(self.state().hosts.clone())
    }

    async fn declare_virtual_hosts(
        &self,
        set: VirtualHostSet,
        seen: Option<u64>,
    ) -> Result<Vec<VirtualHostView>, AdminError> {
        let mut state = self.state();
        state.seen.push(seen);
        for wanted in set.hosts {
            let policies = wanted.policies.into_iter().map(|policy| PolicyView { policy, managed: true }).collect();
            state.hosts.push(VirtualHostView { host: wanted.host, managed: true, queues: 0, policies });
        }
        Ok(state.hosts.clone())
    }

    async fn put_virtual_host(&self, host: VirtualHost) -> Result<(), AdminError> {
        self.state().hosts.push(VirtualHostView { host, managed: false, queues: 0, policies: Vec::new() });
        Ok(())
    }

    async fn remove_virtual_host(&self, removal: VirtualHostRemoval) -> Result<(), AdminError> {
        self.state().hosts.retain(|view| view.host.name != removal.name);
        Ok(())
    }

    async fn put_policy(&self, put: PolicyDeclaration) -> Result<(), AdminError> {
        self.state().policies(&put.virtual_host)?.push(PolicyView { policy: put.policy, managed: false });
        Ok(())
    }

    async fn remove_policy(&self, removal: PolicyRemoval) -> Result<(), AdminError> {
        self.state().policies(&removal.virtual_host)?.retain(|view| view.policy.name != removal.name);
        Ok(())
    }

    async fn queue(&self, lookup: QueueLookup) -> Result<QueueView, AdminError> {
        let first = self.state().policies(&lookup.virtual_host)?.first().map(|view| view.policy.clone());
        let effective = first.and_then(|policy| {
            Effective { attributes: policy.attributes, policy: Some(policy.name), ..Effective::default() }.boxed()
        });
        Ok(QueueView { name: lookup.name, messages: 0, consumers: 0, leader: Some(1), waits: false, effective })
    }
}

fn view(declaration: TopicDeclaration) -> TopicView {
    TopicView {
        declaration,
        in_sync: true,
        drift: String::new(),
        replicated: true,
        fewer_mirrors: None,
        queues: Vec::new(),
        partitions: Vec::new(),
    }
}
