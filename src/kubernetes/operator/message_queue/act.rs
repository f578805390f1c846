//! Actions other than writing objects: form the cluster, send it its user, replace one pod. A reconcile takes at most
//! one such action; the next one observes the result.

use std::time::Duration;

use ferrymq_admin_api::{Client as AdminClient, Formation, Member, NewUser, Phase, Reason as Refusal, RestoreOrder};
use ferrymq_api::{Cluster, FormationRecord, MessageQueue, Reason};
use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Preconditions},
    runtime::events::EventType,
};

use crate::{
    context::Context,
    error::{ReconcileError, chain},
    links::{admin_client, secret_text},
    message_queue::{
        asked_size, backups,
        dereference::{Credentials, Observed, is_ready},
        eviction::{delete, evict, is_charged, is_for_another},
        forming::Forming,
        machine_reads::drained_machine,
        machines::{self, LostVolume, Machine, MachineState},
        plan::Plan,
        reclaim,
        restart::{Restart, left_for_later},
        scale::Step,
        scaling, second_owner,
        trouble::Trouble,
        unlabelled, virtual_hosts, volumes, zones,
    },
    names,
    own_brokers::recorded_id,
    user,
};

/// How long a broker may take to form the cluster: it asks every member.
const FORMING_PATIENCE: Duration = Duration::from_secs(20);

/// The initial backoff for resending the default user to brokers that have lost it again. A lagging broker reports
/// another user for a long time.
const TOLD_AGAIN: Duration = Duration::from_secs(5);

/// The results of the actions, as far as the status needs them.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Done {
    /// The formation record, if it has changed.
    pub(crate) formation: Option<FormationRecord>,
    /// The version of the credentials that was sent to the brokers.
    pub(crate) credentials_version: Option<String>,
    /// The broker's reason why forming failed.
    pub(crate) forming_refused: Option<(Reason, String)>,
    /// Why a pending restart has to wait.
    pub(crate) restart_waits: Option<String>,
    /// The broker that was just restarted.
    pub(crate) restarted: Option<String>,
    /// The brokers' reason why a broker cannot be emptied.
    pub(crate) scale_refused: Option<String>,
    /// The API server's reason why a volume cannot grow.
    pub(crate) growth_refused: Option<String>,
    /// A failed read from or write to the API server.
    pub(crate) setback: Option<Trouble>,
    /// Whether the brokers have the virtual hosts of the spec.
    pub(crate) virtual_hosts: virtual_hosts::Outcome,
}

/// On an error, `done` still records the actions taken before it.
pub(crate) async fn carry_out(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
    done: &mut Done,
) -> Result<(), ReconcileError> {
    let recorded = resource.status.as_ref().and_then(|status| status.formation.clone());
    match &plan.forming {
        Forming::Record(record) => {
            #[cfg(test)]
            if crate::model::Flaw::FormBeforeRecord.is_set() {
                let _ = form(cluster, record, observed).await;
            }
            let note =
                format!("{} brokers are there and empty; forming cluster {}", record.members.len(), record.cluster_id);
            context.tell(resource, EventType::Normal, "FormingCluster", "Form", note).await;
            done.formation = Some(record.clone());
        }
        Forming::Adopt(record) => {
            let note = format!("the volumes hold cluster {}, which goes on", record.cluster_id);
            context.tell(resource, EventType::Normal, "ClusterFound", "Form", note).await;
            done.formation = Some(record.clone());
        }
        Forming::Form(record) => match form(cluster, record, observed).await {
            Ok(()) => {
                let note = format!("cluster {} is formed", record.cluster_id);
                #[cfg(test)]
                let note = if crate::model::Flaw::TellPassword.is_set() { user(observed).password } else { note };
                context.tell(resource, EventType::Normal, "ClusterFormed", "Form", note).await;
                done.formation = Some(FormationRecord { complete: true, ..record.clone() });
            }
            Err(error) => {
                tracing::warn!(cluster = %cluster.name, error = %chain(&error), "the cluster is not formed yet");
                done.forming_refused = Some((refusal(cluster, &error), chain(&error)));
            }
        },
        Forming::Finish => {
            done.formation = recorded.map(|record| FormationRecord { complete: true, ..record });
        }
        Forming::Wait(_) | Forming::Done | Forming::DataLost(_) | Forming::Foreign(_) => {}
    }
    look_after(resource, cluster, observed, plan, context, done).await;
    let is_formed = matches!(plan.forming, Forming::Finish | Forming::Done);
    // Forming waits for every broker, also for one whose claim is refused, or whose volume went with its machine.
    let waits = matches!(plan.forming, Forming::Wait(_));
    if is_formed {
        zones::tell(cluster, observed).await?;
    }
    if is_formed || (waits && plan.scale.step == Step::Retemplate) {
        let scaling = scaling::carry_out(resource, cluster, observed, plan, context);
        done.scale_refused = aside("scaling", cluster, context, done, scaling).await.flatten();
    }
    if let Some(LostVolume::GiveUp(ordinal)) = plan.lost_volume
        && (is_formed || waits)
    {
        return scaling::give_up(resource, observed, ordinal, context).await;
    }
    if is_formed {
        restart(resource, cluster, observed, plan, context, done).await?;
    } else if let (Restart::Replace(ordinal), Forming::Wait(_) | Forming::Form(_)) = (&plan.restart, &plan.forming) {
        replace(resource, *ordinal, "it cannot start as it is", observed, context, done).await?;
    }
    Ok(())
}

/// Maintains the running brokers, whether or not the cluster's objects can be written: volumes fill up and machines
/// disappear even while a StatefulSet is being rejected.
pub(crate) async fn look_after(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
    done: &mut Done,
) {
    if let Some((ordinal, machine)) = machines::forced(observed) {
        aside("a pod on a dead machine", cluster, context, done, force(resource, ordinal, machine, observed, context))
            .await;
    }
    if plan.scale.step != Step::Retemplate {
        aside("the owners of pods", cluster, context, done, second_owner::take_off(cluster, observed, context)).await;
    }
    let own = own_serving(resource, observed);
    done.setback = unlabelled::label(cluster, &own, observed, context).await.or(done.setback.take());
    done.setback = reclaim::take(resource, observed, context).await.or(done.setback.take());
    done.setback = asked_size::note(cluster, observed, context).await.or(done.setback.take());
    volumes::grow(resource, cluster, observed, context, done).await;
    if matches!(plan.forming, Forming::Finish | Forming::Done) {
        let backups = backups::carry_out(resource, cluster, observed, Timestamp::now(), context);
        aside("backups", cluster, context, done, backups).await;
    }
    send_users(resource, &own, observed, context, done).await;
    done.virtual_hosts = virtual_hosts::reconcile(resource, cluster, &own, observed, context).await;
}

/// Maintains the users of running brokers when nothing else can be done. Logins depend on neither the spec nor the
/// StatefulSet, and a leaked password cannot wait.
pub(crate) async fn look_after_users(resource: &MessageQueue, observed: &Observed, context: &Context, done: &mut Done) {
    let formation = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    // Until then the Secrets may be somebody else's.
    if formation.is_some_and(|formation| formation.complete) && !resource.spec.paused {
        send_users(resource, &own_serving(resource, observed), observed, context, done).await;
    }
}

/// Updates the users on the cluster's own brokers, regardless of any other brokers.
async fn send_users(resource: &MessageQueue, own: &[u32], observed: &Observed, context: &Context, done: &mut Done) {
    if !own.is_empty() {
        send_credentials(resource, own, observed, context, done).await;
        remove_orphans(resource, own, observed, context).await;
    }
}

/// Runs an action that later steps do not depend on. A refusal is recorded and retried with backoff, and does not block
/// the maintenance of any broker.
async fn aside<T>(
    what: &str,
    cluster: &Cluster,
    context: &Context,
    done: &mut Done,
    act: impl Future<Output = Result<T, ReconcileError>>,
) -> Option<T> {
    let what = format!("{}/{} {what}", cluster.namespace, cluster.name);
    match context.refusals.attempt(&what, act).await {
        Ok(outcome) => Some(outcome),
        Err(trouble) => {
            done.setback = trouble.or(done.setback.take());
            None
        }
    }
}

pub(crate) fn client(observed: &Observed, ordinal: u32) -> Result<Option<AdminClient>, ReconcileError> {
    let Credentials { token, trust, .. } = &observed.credentials;
    match (observed.address(ordinal), trust) {
        (Some(address), Some(trust)) => Ok(Some(admin_client(&address, token, trust)?)),
        _ => Ok(None),
    }
}

async fn form(cluster: &Cluster, record: &FormationRecord, observed: &Observed) -> Result<(), ReconcileError> {
    let members = record.members.iter().filter_map(|member| {
        let ordinal = u32::try_from(member.ordinal).ok()?;
        Some(Member { ordinal, uuid: member.uuid.clone(), zone: observed.zones.get(&ordinal).cloned() })
    });
    let mirrors = record.mirrors.and_then(|mirrors| u8::try_from(mirrors).ok()).unwrap_or(cluster.mirrors);
    let formation = Formation {
        cluster_id: record.cluster_id.clone(),
        members: members.collect(),
        default_mirrors: mirrors,
        users: vec![user(observed)],
        restore: cluster.restore.as_ref().map(|restore| RestoreOrder {
            backup: restore.backup.clone(),
            time: restore.time,
            allow_partial: restore.allow_partial,
        }),
    };
    let is_there = |member: &&Member| observed.node(member.ordinal).is_some_and(|node| node.uuid == member.uuid);
    // Prefer a member that already has a cluster ID: it continues the formation that was started.
    let has_no_place = |member: &&Member| observed.node(member.ordinal).is_none_or(|node| node.cluster_id.is_none());
    let member = formation.members.iter().filter(is_there).min_by_key(has_no_place).ok_or(ReconcileError::NoMember)?;
    let client = client(observed, member.ordinal)?.ok_or(ReconcileError::NoMember)?;
    Ok(client.with_timeout(FORMING_PATIENCE).form(&formation).await?)
}

/// Returns the condition reason for a failure to form the cluster.
fn refusal(cluster: &Cluster, error: &ReconcileError) -> Reason {
    let ReconcileError::Broker(error) = error else { return Reason::FormationRefused };
    match error.refusal().map(|refusal| refusal.reason) {
        Some(Refusal::NotRestored) => Reason::RestoreRefused,
        // The archive is being read.
        Some(Refusal::Unavailable) if cluster.restore.is_some() => Reason::Restoring,
        _ => Reason::FormationRefused,
    }
}

fn user(observed: &Observed) -> NewUser {
    NewUser {
        name: observed.credentials.username.clone(),
        password: observed.credentials.password.clone(),
        loopback_only: false,
    }
}

/// Combines the Secret's version with the member count and the newest member's ID. The cluster may have been recovered,
/// unnoticed, from a broker that missed the update; it then has fewer members, or newer ones.
fn credentials_version(observed: &Observed, members: Option<(usize, u64)>) -> Option<String> {
    let members = members.map(|(count, newest)| format!("{count}-{newest}/"));
    Some(format!("{}/{}", observed.credentials.version.as_ref()?, members.unwrap_or_default()))
}

/// Sends the Secret's user to the brokers unless they already got this version. That happens after forming (an earlier
/// attempt may have formed the cluster with another password), after the cluster was found on retained volumes, after
/// the Secret or the membership changed, and when the brokers report a different stamp than they answered with. Also
/// removes users whose `User` was deleted in the meantime. See
/// docs/decisions/0041-brokers-say-which-default-user-they-have.md.
async fn send_credentials(
    resource: &MessageQueue,
    own: &[u32],
    observed: &Observed,
    context: &Context,
    done: &mut Done,
) {
    let view = observed.view.as_ref().filter(|view| Some(view.cluster_id.as_str()) == recorded_id(resource));
    let members = view.map(|view| (view.nodes.len(), view.nodes.iter().map(|node| node.id).max().unwrap_or_default()));
    let Some(version) = credentials_version(observed, members) else { return };
    let told = resource.status.as_ref().and_then(|status| status.credentials_version.as_ref());
    // If the members are currently unknown, only the Secret's version is compared.
    let answered = told.and_then(|told| told.strip_prefix(version.as_str()));
    // A broker that knows no leader may have missed the update.
    let shown = view.filter(|view| view.catalogue_leader.is_some()).and_then(|view| view.user_stamp.as_deref());
    let key = || format!("default user of {}", resource.uid().unwrap_or_default());
    if let Some(answered) = answered
        && (shown.is_none_or(|shown| shown == answered) || !context.overwritten.is_due(&key(), TOLD_AGAIN))
    {
        return;
    }
    // Values missing from the Secret are generated, and nobody could log in with them before the Secret is written.
    let secret = observed.secret(&names::default_user_secret(&resource.name_any()));
    if !secret.is_some_and(|secret| ["username", "password"].iter().all(|key| secret_text(&secret, key).is_some())) {
        return;
    }
    let mut why = None;
    for &ordinal in own {
        let Ok(Some(client)) = client(observed, ordinal) else { continue };
        let told = match client.put_user(&user(observed)).await {
            Ok(taken) => {
                user::remove_orphans(resource, &client, &observed.process(ordinal), context).await.map(|()| taken)
            }
            // Every broker would say the same.
            Err(error) if error.refusal().is_some_and(|refusal| refusal.reason == Refusal::Owned) => {
                done.setback = Some(name_is_declared(resource, &observed.credentials.username));
                why = Some(chain(&error));
                break;
            }
            Err(error) => Err(chain(&error)),
        };
        match told {
            Ok(taken) => {
                if answered.is_some() {
                    context.overwritten.failed(&key());
                }
                let stamp = taken.map(|taken| taken.stamp).unwrap_or_default();
                done.credentials_version = Some(format!("{version}{stamp}"));
                return;
            }
            Err(error) => why = Some(error),
        }
    }
    tracing::warn!(cluster = %resource.name_any(), error = why, "the brokers were not told yet who may log in");
}

/// The problem to report if the default user would get the name of a declared user.
fn name_is_declared(resource: &MessageQueue, username: &str) -> Trouble {
    Trouble {
        reason: Reason::UserConflict,
        message: format!(
            "the username in Secret {}, '{username}', is that of a user which a User declared, and the brokers do not take \
             it: the old name and password still count, and may do everything; put another username into the Secret, or \
             delete that User with deletionPolicy Delete",
            names::default_user_secret(&resource.name_any())
        ),
        stalls: true,
    }
}

/// Removes users whose `User` was deleted without the brokers knowing. Runs periodically, and when the brokers may have
/// reverted to an older state.
async fn remove_orphans(resource: &MessageQueue, own: &[u32], observed: &Observed, context: &Context) {
    #[cfg(test)]
    if crate::model::Flaw::KeepOrphans.is_set() {
        return;
    }
    let Some(&ordinal) = own.first() else { return };
    let Ok(Some(client)) = client(observed, ordinal) else { return };
    let process = observed.process(ordinal);
    if context.orphans.is_due(&resource.uid().unwrap_or_default(), &process)
        && let Err(error) = user::remove_orphans(resource, &client, &process, context).await
    {
        let cluster = resource.name_any();
        tracing::warn!(%cluster, error, "it is not known yet whether there are users whose resource is gone");
    }
}

pub(crate) fn serving(observed: &Observed) -> Vec<u32> {
    let serving = |ordinal: &&u32| observed.node(**ordinal).is_some_and(|node| node.phase == Phase::Serving);
    observed.brokers.keys().filter(serving).copied().collect()
}

/// Returns the brokers that serve and belong to the cluster recorded in the resource.
pub(crate) fn own_serving(resource: &MessageQueue, observed: &Observed) -> Vec<u32> {
    let Some(id) = recorded_id(resource) else { return Vec::new() };
    let is_own = |ordinal: &u32| observed.node(*ordinal).is_some_and(|node| node.cluster_id.as_deref() == Some(id));
    serving(observed).into_iter().filter(is_own).collect()
}

async fn restart(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
    done: &mut Done,
) -> Result<(), ReconcileError> {
    match &plan.restart {
        Restart::None | Restart::Hold => Ok(()),
        Restart::Wait(why) => {
            let held = left_for_later(observed).into_iter().find_map(|ordinal| {
                let pod = observed.pods.get(&ordinal)?;
                let machine = pod.spec.as_ref()?.node_name.as_deref()?;
                Some(format!("{why}; {} is passed over, as {}", pod.name_any(), why_kept_on(machine)))
            });
            done.restart_waits = held.or_else(|| Some(why.clone()));
            Ok(())
        }
        Restart::Replace(ordinal) => {
            replace(resource, *ordinal, "to run what the spec asks for", observed, context, done).await
        }
        Restart::Ask(ordinal) => {
            let name = names::pod(&cluster.name, *ordinal);
            match safe_to_stop(observed, *ordinal).await {
                Ok(safety) if safety.safe => {
                    replace(resource, *ordinal, "to run what the spec asks for", observed, context, done).await
                }
                Ok(safety) => {
                    done.restart_waits = Some(format!("{name} is to be restarted, and waits: {}", safety.reason));
                    Ok(())
                }
                Err(error) => {
                    done.restart_waits = Some(format!(
                        "{name} is to be restarted, and does not say whether it may be: {}",
                        chain(&error)
                    ));
                    Ok(())
                }
            }
        }
    }
}

/// Explains, as a sentence fragment, why a pod is not deleted from a machine that may be draining.
fn why_kept_on(machine: &str) -> String {
    format!(
        "its machine {machine} is cordoned or being emptied, and could take along what no majority of the others has; \
         call the drain off, and then: kubectl uncordon {machine}"
    )
}

async fn safe_to_stop(observed: &Observed, ordinal: u32) -> Result<ferrymq_admin_api::Safety, ReconcileError> {
    let Some(client) = client(observed, ordinal)? else {
        return Ok(ferrymq_admin_api::Safety { safe: false, reason: "it has no address".to_owned() });
    };
    Ok(client.safe_to_stop().await?)
}

/// Force-deletes a pod whose machine is dead, but never another pod of the same name.
async fn force(
    resource: &MessageQueue,
    ordinal: u32,
    machine: &Machine,
    observed: &Observed,
    context: &Context,
) -> Result<(), ReconcileError> {
    let Some(pod) = observed.pods.get(&ordinal) else { return Ok(()) };
    let name = pod.name_any();
    let preconditions = Preconditions { uid: pod.uid(), resource_version: None };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }.grace_period(0);
    let api = Api::<Pod>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    match api.delete(&name, &parameters).await {
        Ok(_) => {
            let why = match machine.state {
                MachineState::Gone => "is gone",
                _ => "is out of service, as its taint says",
            };
            let note = format!("{name} is removed without waiting: its machine {} {why}", machine.name);
            context.tell(resource, EventType::Warning, "PodForced", "Heal", note).await;
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the deletion of Pod {name}"), source }),
    }
}

/// Evicts or deletes a pod, but never another pod of the same name. Its volume stays, and the StatefulSet recreates the
/// pod.
async fn replace(
    resource: &MessageQueue,
    ordinal: u32,
    why: &str,
    observed: &Observed,
    context: &Context,
    done: &mut Done,
) -> Result<(), ReconcileError> {
    let Some(pod) = observed.pods.get(&ordinal) else { return Ok(()) };
    let name = pod.name_any();
    let api = Api::<Pod>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let drained = drained_machine(context, observed, ordinal).await?;
    let may_delete = drained.is_none();
    let is_shut = is_for_another(&resource.name_any(), observed);
    let is_charged = is_charged(&resource.name_any(), observed, ordinal, Timestamp::now());
    let taken = match may_delete && (is_shut || is_charged) {
        true => delete(&api, pod).await.map(|()| None),
        false => evict(&api, pod, may_delete).await,
    };
    match taken {
        Ok(None) => {
            let note = format!("restarting {name} {why}");
            context.tell(resource, EventType::Normal, "RestartingBroker", "Restart", note).await;
        }
        Ok(Some(said)) => {
            // A ready pod waits for the disruption budget on any machine, so that is no reason to cancel a drain.
            let why = match drained.filter(|_| is_shut || !is_ready(pod)) {
                Some(machine) => why_kept_on(&machine),
                None => format!("no broker may be evicted now: {said}"),
            };
            done.restart_waits = Some(format!("{name} is to be restarted, and waits, as {why}"));
            return Ok(());
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
        Err(source) => return Err(ReconcileError::Write { what: format!("the deletion of Pod {name}"), source }),
    }
    done.restarted = Some(name);
    Ok(())
}
