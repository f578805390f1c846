//! A broker in memory: one node, nothing on disk, for the tests of what calls [`ferrymq_core::Broker`].
//!
//! It does what the port says, at once, unless a test holds it back: [`FakeBroker::hold_publishes`],
//! [`FakeBroker::hold_subscriptions`], [`FakeBroker::hold_cancels`], [`FakeBroker::hold_deliveries`],
//! [`FakeBroker::hold_confirms`], [`FakeBroker::hold_removals`].
//!
//! It keeps the rules of queues, the arguments of exchanges and bindings, and annotations for tests to look at, and does not
//! act upon them.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_core::{
    BindingDeclaration, Broker, Confirmation, Delivery, Event, EventSender, ExchangeDeclaration, Identity, Kind, Login,
    LoginRefused, QueueDeclaration, QueueName, Refusal, VirtualHostName,
};
use tokio::sync::watch;

use crate::{broker_session::FakeSession, broker_state::State};

/// The broker. Its clones are the same broker.
#[derive(Clone)]
pub struct FakeBroker {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    users: Mutex<HashMap<String, String>>,
    state: Mutex<State>,
    /// Publishes wait while it is true.
    pub(crate) publishes_held: watch::Sender<bool>,
    /// Subscriptions, though made, do not return while it is true.
    pub(crate) subscriptions_held: watch::Sender<bool>,
    /// Cancels, though done, do not return while it is true.
    pub(crate) cancels_held: watch::Sender<bool>,
    /// Purges, deletions and unbindings wait while it is true.
    pub(crate) removals_held: watch::Sender<bool>,
    /// How many publishes wait.
    pub(crate) publishes_waiting: watch::Sender<usize>,
}

impl Shared {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for FakeBroker {
    fn default() -> Self {
        Self::new()
    }
}

impl FakeBroker {
    /// With the user `guest` of password `guest`, the virtual host `/`, and the exchanges that every broker has.
    #[must_use]
    pub fn new() -> Self {
        let users = HashMap::from([("guest".to_owned(), "guest".to_owned())]);
        Self {
            shared: Arc::new(Shared {
                users: Mutex::new(users),
                state: Mutex::new(State::new()),
                publishes_held: watch::Sender::new(false),
                subscriptions_held: watch::Sender::new(false),
                cancels_held: watch::Sender::new(false),
                removals_held: watch::Sender::new(false),
                publishes_waiting: watch::Sender::new(0),
            }),
        }
    }

    /// From now on every publish waits, as under an alarm.
    pub fn hold_publishes(&self) {
        self.shared.publishes_held.send_replace(true);
    }

    /// Lets publishes go on.
    pub fn release_publishes(&self) {
        self.shared.publishes_held.send_replace(false);
    }

    /// From now on a subscription is made, but its caller is kept waiting: its deliveries come first.
    pub fn hold_subscriptions(&self) {
        self.shared.subscriptions_held.send_replace(true);
    }

    /// Lets subscriptions return.
    pub fn release_subscriptions(&self) {
        self.shared.subscriptions_held.send_replace(false);
    }

    /// From now on a consumer is cancelled, but the caller is kept waiting, as for an auto-delete queue without a leader.
    pub fn hold_cancels(&self) {
        self.shared.cancels_held.send_replace(true);
    }

    /// Lets cancels return.
    pub fn release_cancels(&self) {
        self.shared.cancels_held.send_replace(false);
    }

    /// From now on purges, deletions and unbindings wait before they do anything, as at a broker that is cut off.
    pub fn hold_removals(&self) {
        self.shared.removals_held.send_replace(true);
    }

    /// Lets them go on.
    pub fn release_removals(&self) {
        self.shared.removals_held.send_replace(false);
    }

    /// From now on deliveries are on their way, and do not arrive.
    pub fn hold_deliveries(&self) {
        self.shared.state().held_deliveries.get_or_insert_default();
    }

    /// Changes each delivery that is on its way.
    pub fn change_deliveries(&self, mut change: impl FnMut(&mut Delivery)) {
        let mut state = self.shared.state();
        for (_, event) in state.held_deliveries.iter_mut().flatten() {
            if let Event::Deliveries { deliveries, .. } = event {
                deliveries.iter_mut().for_each(&mut change);
            }
        }
    }

    /// Lets deliveries arrive.
    pub fn release_deliveries(&self) {
        self.shared.state().release_deliveries();
    }

    /// How many windows of consumers have memory.
    #[must_use]
    pub fn windows(&self) -> u64 {
        self.shared.state().windows.taken()
    }

    /// Waits until so many publishes wait.
    pub async fn publishes_are_waiting(&self, count: usize) {
        let mut waiting = self.shared.publishes_waiting.subscribe();
        // The sender lives as long as this.
        let _ = waiting.wait_for(|waiting| *waiting == count).await;
    }

    /// From now on confirms are kept back.
    pub fn hold_confirms(&self) {
        self.shared.state().held_confirms.get_or_insert_default();
    }

    /// Sends those confirms that were kept back and that `pick` takes by their places among them, in one event a
    /// channel; the others stay.
    pub fn release_confirms(&self, mut pick: impl FnMut(usize) -> Option<Confirmation>) {
        self.shared.state().release_confirms(&mut pick);
    }

    /// How many confirms are kept back.
    #[must_use]
    pub fn confirms_held(&self) -> usize {
        self.shared.state().held_confirms.as_ref().map_or(0, Vec::len)
    }

    /// Holds publishes, and tells every session why.
    pub fn block(&self, reason: &str) {
        self.hold_publishes();
        self.notify_sessions_of(|| Event::Blocked(reason.to_owned()));
    }

    /// Publishing goes on, which every session is told.
    pub fn unblock(&self) {
        self.release_publishes();
        self.notify_sessions_of(|| Event::Unblocked);
    }

    /// Tells every session to let its client go.
    pub fn close_all(&self, reason: &str) {
        self.notify_sessions_of(|| Event::Closing(reason.to_owned()));
    }

    fn notify_sessions_of(&self, event: impl Fn() -> Event) {
        for session in self.shared.state().sessions.values() {
            // A session that ends just now needs no events.
            let _ = session.send(event());
        }
    }

    /// From now on nobody has the right to write.
    pub fn forbid_publishes(&self) {
        self.shared.state().forbids_publishes = true;
    }

    /// Makes every publish to this queue be rejected, as where its mirrors are gone.
    pub fn reject_at(&self, queue: &QueueName) {
        self.shared.state().rejecting.insert(queue.clone());
    }

    /// Messages ready, and messages handed out and unsettled; none where there is no such queue.
    #[must_use]
    pub fn depth(&self, queue: &str) -> Option<(usize, usize)> {
        let state = self.shared.state();
        let (_, queue) = state.queues.iter().find(|(name, _)| name.as_str() == queue)?;
        Some((queue.ready.len(), queue.handed_out.len()))
    }

    /// From now on every commit is refused so.
    pub fn refuse_commits(&self, refusal: Refusal) {
        self.shared.state().commit_refusal = Some(refusal);
    }

    /// Refuses every further declaration of a queue.
    pub fn refuse_queues(&self, refusal: Refusal) {
        self.shared.state().queue_refusal = Some(refusal);
    }

    /// From now on a session may have so many channels.
    pub fn limit_channels(&self, limit: usize) {
        self.shared.state().channel_limit = limit;
    }

    /// Returns, for each delivery that has failed, the position of its message in its queue, counted from 0.
    #[must_use]
    pub fn failures(&self) -> Vec<u64> {
        self.shared.state().failures.clone()
    }

    /// Returns a queue as it was declared.
    #[must_use]
    pub fn queue(&self, name: &str) -> Option<QueueDeclaration> {
        self.shared
            .state()
            .queues
            .values()
            .map(|queue| &queue.declaration)
            .find(|queue| queue.name.as_str() == name)
            .cloned()
    }

    /// Returns an exchange as it was declared.
    #[must_use]
    pub fn exchange(&self, name: &str) -> Option<ExchangeDeclaration> {
        self.shared.state().exchanges.values().find(|exchange| exchange.name.as_str() == name).cloned()
    }

    /// Returns the bindings of all queues.
    #[must_use]
    pub fn bindings(&self) -> Vec<BindingDeclaration> {
        self.shared.state().bindings.clone()
    }

    /// Sessions that are open.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.shared.state().sessions.len()
    }

    /// Waits until this holds of the broker. It is asked again whenever anything changed.
    pub async fn until(&self, mut condition: impl FnMut(&Self) -> bool) {
        let mut changes = self.shared.state().changes.subscribe();
        while !condition(self) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

impl Broker for FakeBroker {
    type Session = FakeSession;

    async fn authenticate(&self, login: Login) -> Result<Identity, LoginRefused> {
        let users = self.shared.users.lock().unwrap_or_else(PoisonError::into_inner);
        let user = login.credentials.user;
        if users.get(&user) == Some(&login.credentials.password) {
            return Ok(Identity { user: user.into(), number: None, address: login.address });
        }
        Err(LoginRefused::Credentials { user })
    }

    async fn open(
        &self,
        _: &Identity,
        virtual_host: VirtualHostName,
        events: EventSender,
    ) -> Result<FakeSession, Refusal> {
        if virtual_host != VirtualHostName::root() {
            let name = virtual_host.to_string();
            return Err(Refusal::NotFound { kind: Kind::VirtualHost, virtual_host: name.clone(), name });
        }
        let number = self.shared.state().open(events);
        Ok(FakeSession { shared: Arc::clone(&self.shared), number, channels: 0.into() })
    }
}
