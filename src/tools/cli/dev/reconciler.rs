//! Reconciles the cluster with the file, step by step. It can be stopped at any point and restarted, because it records
//! what it needs later before it acts.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ferrymq_admin_api::{
    AdminError, CallError, Client, ClusterStatus, NodeStatus, Phase, Reason, TopicDeclaration, TopicView,
};
use ferrymq_api::CheckedTopic;
use tokio::task::JoinSet;

use super::{
    conditions::{self, Condition},
    data_directory::{DataDirectory, PlaceError},
    desired::Desired,
    formation::{self, Record, Step},
    topics::{self, Declared},
    users::Users,
    virtual_hosts::VirtualHosts,
};
use crate::told::told;

/// Forming waits for all members to be on disk.
const FORM_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay before a refused request is retried.
pub(super) const TRY_AGAIN: Duration = Duration::from_secs(2);

/// Plays the operator's part for one cluster.
pub(super) struct Reconciler {
    cluster: String,
    place: DataDirectory,
    /// The brokers' admin APIs, by ordinal.
    clients: Vec<Client>,
    default_mirrors: u8,
    record: Option<Record>,
    declared: Vec<Declared>,
    wanted: Vec<CheckedTopic>,
    users: Users,
    hosts: VirtualHosts,
    /// The last declaration attempt for each desired topic, by resource.
    outcomes: BTreeMap<String, Attempt>,
    /// Why the removal of a topic failed, by resource and name.
    going: BTreeMap<(String, String), AdminError>,
}

/// A declaration and its outcome.
struct Attempt {
    declaration: TopicDeclaration,
    at: Instant,
    outcome: Result<TopicView, AdminError>,
}

/// The state observed at the end of a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seen {
    /// The status of each broker that answers, by ordinal.
    pub(super) nodes: Vec<Option<NodeStatus>>,
    pub(super) conditions: Vec<Condition>,
}

impl Reconciler {
    /// Creates the reconciler for the cluster that is or will be recorded in `place`.
    ///
    /// # Errors
    ///
    /// [`PlaceError`] if a record exists but cannot be read.
    pub(super) fn new(
        cluster: String,
        place: DataDirectory,
        clients: Vec<Client>,
        default_mirrors: u8,
    ) -> Result<Self, PlaceError> {
        Ok(Self {
            record: place.read(Record::FILE)?,
            declared: place.read(topics::FILE)?.unwrap_or_default(),
            users: Users::new(&place)?,
            hosts: VirtualHosts::default(),
            cluster,
            place,
            clients,
            default_mirrors,
            wanted: Vec::new(),
            outcomes: BTreeMap::new(),
            going: BTreeMap::new(),
        })
    }

    /// Returns the recorded topics: the desired ones and those that await removal.
    pub(super) fn declared(&self) -> &[Declared] {
        &self.declared
    }

    /// Namespace and name of the resources of the users that are recorded.
    pub(super) fn declared_users(&self) -> Vec<&str> {
        self.users.declared()
    }

    /// Replaces the desired virtual hosts, topics and users.
    ///
    /// # Errors
    ///
    /// [`PlaceError`] if a record cannot be read or written. The virtual hosts and users may have been replaced by
    /// then.
    pub(super) fn want(&mut self, desired: &Desired) -> Result<(), PlaceError> {
        // A file in which they are invalid is refused as it is read.
        if let Ok(set) = &desired.cluster.virtual_hosts {
            self.hosts.want(&self.place, set)?;
        }
        self.users.want(&self.place, desired.users.clone())?;
        let wanted = desired.topics.clone();
        let declared = topics::recorded(&self.declared, &wanted);
        if declared != self.declared {
            self.place.write(topics::FILE, &declared)?;
        }
        self.declared = declared;
        self.outcomes.retain(|resource, _| wanted.iter().any(|topic| topic.full_name() == *resource));
        self.going.clear();
        self.wanted = wanted;
        Ok(())
    }

    /// Runs one reconciliation pass and returns the resulting state.
    ///
    /// # Errors
    ///
    /// [`PlaceError`] if a record that must precede an action cannot be written.
    pub(super) async fn pass(&mut self) -> Result<Seen, PlaceError> {
        let nodes = self.nodes().await;
        let (step, refused) = self.form(&nodes).await?;
        let serving = nodes
            .iter()
            .zip(&self.clients)
            .find(|(node, _)| node.as_ref().is_some_and(|node| node.phase == Phase::Serving))
            .map(|(_, client)| client.clone());
        let (mut status, mut unreachable) = (None, None);
        if let (Step::Formed, Some(client)) = (&step, serving) {
            self.hosts.pass(&client).await;
            match self.users.pass(&self.place, &client).await? {
                Ok(()) => match self.topics(&client).await? {
                    Ok(seen) => status = Some(seen),
                    Err(error) => unreachable = Some(told(&error)),
                },
                Err(error) => unreachable = Some(told(&error)),
            }
        }
        let cluster = conditions::Cluster {
            name: &self.cluster,
            step: &step,
            nodes: &nodes,
            status: status.as_ref(),
            refused: refused.as_deref(),
        };
        let mut conditions = cluster.conditions();
        conditions.extend(self.hosts.condition(&self.cluster));
        for topic in &self.wanted {
            let resource = topic.full_name();
            // An earlier outcome is stale if the cluster does not answer.
            let outcome = self.outcomes.get(&resource).filter(|_| status.is_some()).map(|attempt| &attempt.outcome);
            conditions.push(conditions::of_topic(&resource, outcome, unreachable.as_deref()));
        }
        for ((resource, _), refused) in &self.going {
            conditions.push(conditions::of_going_topic(resource, refused));
        }
        conditions.extend(self.users.conditions(status.is_some(), unreachable.as_deref()));
        Ok(Seen { nodes, conditions })
    }

    async fn nodes(&self) -> Vec<Option<NodeStatus>> {
        let mut asked = JoinSet::new();
        for (place, client) in self.clients.iter().cloned().enumerate() {
            asked.spawn(async move { (place, client.node().await.ok()) });
        }
        let mut nodes = vec![None; self.clients.len()];
        while let Some(answer) = asked.join_next().await {
            if let Ok((place, answer)) = answer
                && let Some(node) = nodes.get_mut(place)
            {
                *node = answer;
            }
        }
        nodes
    }

    /// Advances the formation. Returns the current step, and the reason if it was refused.
    async fn form(&mut self, nodes: &[Option<NodeStatus>]) -> Result<(Step, Option<String>), PlaceError> {
        loop {
            let step = formation::next(self.record.as_ref(), nodes, self.default_mirrors);
            match &step {
                Step::Record(record) => self.write_record(record.clone())?,
                Step::Agreed => self.formed()?,
                Step::Form => {
                    let (Some(client), Some(record)) = (self.clients.first(), &self.record) else {
                        return Ok((step, None));
                    };
                    let client = client.clone().with_timeout(FORM_TIMEOUT);
                    if let Err(error) = client.form(&record.formation()).await {
                        return Ok((step, Some(told(&error))));
                    }
                    self.formed()?;
                    return Ok((Step::Formed, None));
                }
                Step::Formed | Step::Wait | Step::DataLost | Step::SetAside(_) | Step::Foreign(_) => {
                    return Ok((step, None));
                }
            }
        }
    }

    fn formed(&mut self) -> Result<(), PlaceError> {
        match self.record.clone() {
            Some(record) => self.write_record(Record { formed: true, ..record }),
            None => Ok(()),
        }
    }

    fn write_record(&mut self, record: Record) -> Result<(), PlaceError> {
        self.place.write(Record::FILE, &record)?;
        self.record = Some(record);
        Ok(())
    }

    /// Removes and declares topics as needed, and returns the cluster's status.
    async fn topics(&mut self, client: &Client) -> Result<Result<ClusterStatus, CallError>, PlaceError> {
        let views = match client.topics().await {
            Ok(list) => list.topics,
            Err(error) => return Ok(Err(error)),
        };
        // Remove first, because a new topic may reuse the name of a removed one.
        self.remove(client).await?;
        let brokers = u8::try_from(self.clients.len()).unwrap_or(u8::MAX);
        for topic in &self.wanted {
            let mut declaration = topics::declaration(topic);
            // The file may ask for more brokers than the cluster was formed with. That is reported, and none will join.
            declaration.mirrors = declaration.mirrors.map(|mirrors| mirrors.min(brokers));
            let resource = topic.full_name();
            let view = views.iter().find(|view| view.declaration == declaration);
            if let Some(view) = view.filter(|view| view.in_sync) {
                let attempt = Attempt { declaration, at: Instant::now(), outcome: Ok(view.clone()) };
                self.outcomes.insert(resource, attempt);
                continue;
            }
            // A queue keeps the type that it is created with. A changed topic has no view either, so an added queue
            // waits too.
            if view.is_none() && self.hosts.awaits_queue_type(&topic.virtual_host) {
                self.outcomes.remove(&resource);
                continue;
            }
            let tried = self.outcomes.get(&resource).filter(|attempt| attempt.declaration == declaration);
            if tried.is_some_and(|attempt| attempt.at.elapsed() < TRY_AGAIN) {
                continue;
            }
            let outcome = client.declare_topic(&declaration).await.map_err(refusal);
            self.outcomes.insert(resource, Attempt { declaration, at: Instant::now(), outcome });
        }
        Ok(client.cluster().await)
    }

    async fn remove(&mut self, client: &Client) -> Result<(), PlaceError> {
        let wanted: Vec<_> = self.wanted.iter().map(Declared::of).collect();
        for gone in topics::gone(&self.declared, &wanted) {
            let key = (gone.resource.clone(), gone.name.clone());
            match client.remove_topic(&gone.removal()).await {
                Ok(()) => {
                    self.going.remove(&key);
                    self.declared.retain(|declared| !declared.is_same_topic(&gone));
                    self.place.write(topics::FILE, &self.declared)?;
                }
                Err(error) => {
                    self.going.insert(key, refusal(error));
                }
            }
        }
        Ok(())
    }
}

/// Why a call was refused, or could not be made.
pub(super) fn refusal(error: CallError) -> AdminError {
    match error {
        CallError::Refused(refused) => refused,
        other => AdminError::new(Reason::Unavailable, told(&other)),
    }
}
