//! An open connection: its state and its event loop.
//!
//! One task serves a connection. A channel's requests run in arrival order: while one is pending ([`Connection::ask`]),
//! later frames for that channel queue behind it, and the other channels continue. Background work runs while the task
//! waits ([`Connection::read`]): events become frames, frames are written, heartbeats are sent. So an unavailable queue
//! does not block access to other queues.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use ferrymq_core::{DeliveryId, Event, EventReceiver, Session, Settlement, Share, Work};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, Sleep, sleep, sleep_until, timeout_at},
};

use crate::{
    Settings,
    alarm::Alarm,
    announced::Announced,
    channel::{Channel, ChannelState, Channels},
    clog::Clog,
    codec::Method,
    fault::{Code, Exception, Stop},
    heartbeat::Waiting,
    pace::Pace,
    patience::{Patience, unfinished},
    pauses::Resumed,
    peer::Peer,
    requests::Requests,
    shutdown,
    stalls::Stalls,
    timeouts::Timeouts,
    unread::Unread,
    unsettled::Settling,
    wire::Wire,
};

/// How long a client's last requests continue after it has disconnected. All requests with a timeout have ended by
/// then. A publish could wait for as long as a disk is full, but others need what the client holds.
const LAST_REQUESTS: Duration = Duration::from_secs(20);
/// How often to check for a disconnect while reading is paused.
const WATCH: Duration = Duration::from_secs(5);
/// Events taken at a time.
const EVENTS: usize = 64;

/// A continuation that runs on the connection once a request is answered.
pub(crate) type Then<'a, S, T> = Box<dyn FnOnce(&mut Connection<'a, S, T>) -> Result<(), Stop> + Send + 'a>;

/// A future that completes when the broker should disconnect its clients.
pub(crate) type Shutdown = Pin<Box<dyn Future<Output = ()> + Send>>;

/// An open connection.
pub(crate) struct Connection<'a, S, T: 'a> {
    /// Borrowed from the caller, so that a request can be pending while the other fields are in use.
    pub(crate) session: &'a S,
    pub(crate) wire: Wire<T>,
    pub(crate) peer: Peer,
    pub(crate) settings: Arc<Settings>,
    pub(crate) channels: Channels,
    /// The memory of incomplete or not yet published bodies, over all channels.
    pub(crate) incoming: Share,
    pub(crate) announced: Announced,
    pub(crate) clog: Clog,
    pub(crate) unread: Unread,
    /// The memory of unsettled deliveries, if there are many.
    pub(crate) kept: Share,
    /// The number of methods handled since the task last yielded, not counting publishes and settlements.
    pub(crate) methods_in_a_row: u32,
    /// Rate-limits this connection's changes of shared prefetches.
    pub(crate) prefetch_pace: Pace,
    pub(crate) resumed: Resumed,
    pub(crate) stalls: Stalls<'a>,
    pub(crate) timeouts: Timeouts,
    /// The channels that have confirms to send.
    pub(crate) with_news: Vec<u16>,
    pub(crate) alarm: Alarm,
    /// The class ID and method ID of the method being handled.
    pub(crate) method: (u16, u16),
    pub(crate) requests: Requests<'a, Then<'a, S, T>>,
    /// The reason to end the connection with, once no request is pending.
    pub(crate) ended: Option<Stop>,
    /// The deadline at which it ends regardless.
    ends_at: Option<Pin<Box<Sleep>>>,
    /// The timer of the next disconnect check while reading is paused.
    watch: Option<Pin<Box<Sleep>>>,
    settling: Settling,
    events: Option<EventReceiver>,
    taken_events: Vec<Event>,
    pub(crate) heartbeat: Option<Pin<Box<Sleep>>>,
    pub(crate) patience: Patience,
    shutdown: Option<Shutdown>,
    /// Set when the broker shuts down. The client is disconnected when it fires.
    shutdown_deadline: Option<Pin<Box<Sleep>>>,
}

impl<'a, S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'a, S, T> {
    pub(crate) fn new(
        session: &'a S,
        wire: Wire<T>,
        peer: Peer,
        settings: Arc<Settings>,
        events: EventReceiver,
        shutdown: Shutdown,
    ) -> Self {
        let incoming = peer.memory.share(Work::Publishing);
        let [unread, kept] = [Work::Reading; 2].map(|work| peer.memory.share(work));
        let clog = Clog::new(&peer, settings.memory.most());
        let heartbeat = peer.heartbeat.map(|interval| Box::pin(sleep_until(Instant::now() + interval / 2)));
        Self {
            session,
            wire,
            peer,
            settings,
            channels: Channels::default(),
            incoming,
            announced: Announced::Nothing,
            clog,
            unread: Unread::new(unread),
            kept,
            methods_in_a_row: 0,
            prefetch_pace: Pace::default(),
            resumed: Resumed::default(),
            stalls: Stalls::default(),
            timeouts: Timeouts::default(),
            with_news: Vec::new(),
            alarm: Alarm::default(),
            method: (0, 0),
            requests: Requests::default(),
            ended: None,
            ends_at: None,
            watch: None,
            settling: Settling { how: Settlement::Accept, ids: Vec::new() },
            events: Some(events),
            taken_events: Vec::new(),
            heartbeat,
            patience: Patience::default(),
            shutdown: Some(shutdown),
            shutdown_deadline: None,
        }
    }

    /// Answers on a channel.
    pub(crate) fn send(&mut self, channel: u16, method: impl Into<Method>) {
        self.wire.output.method(channel, method);
    }

    /// Returns the open channel `number`. Callers were dispatched by that number, so it is open.
    pub(crate) fn channel(&mut self, number: u16) -> Result<&mut Channel, Exception> {
        self.channels.get(number).ok_or_else(|| Exception::new(Code::ChannelError, "expected 'channel.open'"))
    }

    /// Adds deliveries to the batch that will be settled soon.
    pub(crate) fn settle_later(&mut self, settlement: Settlement, add: impl FnOnce(&mut Vec<DeliveryId>)) {
        if self.settling.how != settlement {
            self.settle_now();
            self.settling.how = settlement;
        }
        add(&mut self.settling.ids);
    }

    /// Flushes the batched settlements. Required before any request that could observe them.
    pub(crate) fn settle_now(&mut self) {
        let session = self.session;
        self.settling.tell(|ids, how| session.settle(ids, how));
    }

    /// Passes on pending rejections before a consumer is cancelled: its queue may go with it, and would not dead-letter them.
    pub(crate) fn settle_rejections(&mut self) {
        if matches!(self.settling.how, Settlement::Discard | Settlement::Fail) {
            self.settle_now();
        }
    }

    /// Runs `request` for channel `number`, and calls `then` with the answer, either at once or when it arrives.
    pub(crate) fn ask<R: Send + 'a>(
        &mut self,
        number: u16,
        request: impl Future<Output = R> + Send + 'a,
        then: impl FnOnce(&mut Self, R) -> Result<(), Stop> + Send + 'a,
    ) -> impl Future<Output = Result<(), Stop>> {
        // Box it before a future captures it. Otherwise every connection, even an idle one, would have space for the
        // largest request.
        self.ask_boxed(number, Box::pin(request), then, None)
    }

    /// Like `ask`. If `given_up` is set and the client disconnects, the request is dropped and `given_up` runs instead.
    pub(crate) async fn ask_boxed<R: Send + 'a>(
        &mut self,
        number: u16,
        mut request: Pin<Box<impl Future<Output = R> + Send + 'a>>,
        then: impl FnOnce(&mut Self, R) -> Result<(), Stop> + Send + 'a,
        mut given_up: Option<Then<'a, S, T>>,
    ) -> Result<(), Stop> {
        self.settle_now();
        if let Some(instead) = given_up.take_if(|_| self.has_gone()) {
            return instead(self);
        }
        if let Poll::Ready(answer) = poll_fn(|cx| Poll::Ready(request.as_mut().poll(cx))).await {
            return then(self, answer);
        }
        let method = self.method;
        let answered = async move {
            let answer = request.await;
            let then: Then<'a, S, T> =
                Box::new(move |connection| then(connection, answer).map_err(|stop| stop.at(method)));
            then
        };
        self.requests.push(number, Box::pin(answered), given_up);
        self.channels.waits(number);
        Ok(())
    }

    /// Ends the connection once the earlier requests are done.
    pub(crate) fn end_soon(&mut self, stop: Stop) {
        self.channels.open().for_each(|channel| channel.is_abandoned = true);
        self.ended = Some(stop);
        self.ends_at = Some(Box::pin(sleep_until(Instant::now() + LAST_REQUESTS)));
    }

    /// Whether the client has disconnected. A client that awaits the answer to its `connection.close` has not.
    pub(crate) fn has_gone(&self) -> bool {
        matches!(self.ended, Some(Stop::Gone | Stop::Socket(_))) || self.wire.has_gone()
    }

    /// Whether a request is pending.
    pub(crate) fn has_waiting(&self) -> bool {
        self.requests.has_waiting()
    }

    /// Whether the broker blocks the client's publishes. Nothing else can last for as long as a disk is full.
    pub(crate) fn is_held_back(&self) -> bool {
        let publishes =
            |number| matches!(self.channels.state(number), ChannelState::Open(channel) if channel.publishing);
        self.alarm.short || self.requests.waits_on(publishes)
    }

    /// Whether pending requests and queued frames hold so much that no more frames are taken.
    pub(crate) fn is_clogged(&self) -> bool {
        self.ended.is_some() || self.clog.is_full(self.channels.behind_bytes(), self.incoming.taken())
    }

    /// Whether reading is paused because the client's earlier input is still waiting.
    pub(crate) fn is_deaf(&self) -> bool {
        self.alarm.short || self.is_clogged() || self.is_put_off()
    }

    fn is_put_off(&self) -> bool {
        matches!(self.announced, Announced::PutOff)
    }

    /// Polls the pending requests, and returns whether any answers are available.
    fn poll_answers(&mut self, cx: &mut Context<'_>) -> bool {
        // Requests only make progress here, so a disconnect needs no wakeup.
        if self.requests.can_give_up() && self.has_gone() {
            self.requests.give_up();
        }
        if self.requests.poll(cx) {
            // The client may have sent data while it was not being read.
            self.wire.last_read = Instant::now();
        }
        self.requests.has_answers()
    }

    /// Whether the broker is shutting down.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutdown_deadline.is_some()
    }

    /// Waits for more work: client input, an answer, or the start of a shutdown.
    pub(crate) async fn read(&mut self) -> Result<(), Stop> {
        let was_shutting_down = self.is_shutting_down();
        poll_fn(|cx| {
            let waiting = if self.has_waiting() { Waiting::Broker } else { Waiting::Input };
            if let Poll::Ready(stop) = self.poll_background(cx, waiting) {
                return Poll::Ready(Err(stop));
            }
            self.poll_timeouts(cx);
            if self.poll_answers(cx) || (self.is_shutting_down() && !was_shutting_down) {
                return Poll::Ready(Ok(()));
            }
            let is_late = self.ends_at.as_mut().is_some_and(|at| at.as_mut().poll(cx).is_ready());
            let is_over = is_late || self.clog.must_go;
            if let Some(stop) = self.ended.take_if(|_| is_over || !self.requests.has_waiting()) {
                let drops_some = self.is_held_back() || self.channels.behind_bytes() > 0;
                let is_cut_short = drops_some && matches!(stop, Stop::ClosedByClient);
                return Poll::Ready(Err(if is_cut_short { Stop::CutShort } else { stop }));
            }
            if self.is_clogged() || self.is_put_off() {
                if let Some(exception) = self.keeps_up_alarm() {
                    return Poll::Ready(Err(exception.into()));
                }
                self.patience.was_deaf = true;
                return self.poll_gone(cx);
            }
            let read = self.wire.poll_read(cx);
            if read.is_ready() || !self.wire.is_broken() {
                // Reset the timer, or its remainder would shorten the next wait.
                self.watch = None;
            }
            match read {
                // Still process what the client sent before it disconnected.
                Poll::Ready(Err(stop)) if self.has_waiting() => {
                    self.end_soon(stop);
                    Poll::Ready(Ok(()))
                }
                Poll::Ready(Ok(())) => {
                    self.session.heard();
                    Poll::Ready(Ok(()))
                }
                // A broken socket is not guaranteed to ever report the end of the stream.
                Poll::Pending if self.wire.is_broken() => self.poll_gone(cx),
                other => other,
            }
        })
        .await
    }

    /// Periodically checks for a disconnect while reading is paused. After each check the memory reservation is
    /// retried, even for a connection that is about to end.
    fn poll_gone(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Stop>> {
        let watch = self.watch.get_or_insert_with(|| Box::pin(sleep(WATCH)));
        ready!(watch.as_mut().poll(cx));
        self.watch = None;
        if self.ended.is_none() && self.wire.has_gone() {
            // Pending requests and the frames queued behind them may still complete. The input buffer is not processed.
            self.end_soon(Stop::Gone);
        }
        Poll::Ready(Ok(()))
    }

    /// Waits until `bytes` more are reserved for the client's publishes. Reading is paused meanwhile.
    pub(crate) async fn make_room(&mut self, bytes: u64) -> Result<(), Stop> {
        if self.incoming.try_take(bytes) {
            return Ok(());
        }
        let mut incoming = std::mem::replace(&mut self.incoming, self.peer.memory.share(Work::Publishing));
        self.alarm.short = true;
        self.notify_of_alarm();
        {
            let mut taken = pin!(incoming.take(bytes));
            let mut watch = Box::pin(sleep(LAST_REQUESTS));
            poll_fn(|cx| {
                self.patience.was_deaf = true;
                if let Poll::Ready(stop) = self.poll_background(cx, Waiting::Broker) {
                    return Poll::Ready(Err(stop));
                }
                // Earlier requests keep running. Their answers are handled after this wait.
                self.poll_answers(cx);
                // Watch for a disconnect: the holder of the memory may wait for as long as a disk is full.
                while watch.as_mut().poll(cx).is_ready() {
                    if self.wire.has_gone() {
                        return Poll::Ready(Err(Stop::Gone));
                    }
                    watch.as_mut().reset(Instant::now() + WATCH);
                }
                taken.as_mut().poll(cx).map(Ok)
            })
            .await?;
        }
        self.incoming = incoming;
        self.alarm.short = false;
        self.notify_of_alarm();
        self.wire.last_read = Instant::now();
        Ok(())
    }

    /// Waits for more work. A client that exceeds the memory budget must finish in time if others are waiting for their
    /// turn.
    pub(crate) async fn read_in_turn(&mut self) -> Result<(), Stop> {
        let Some(until) = self.incoming.until() else { return self.read().await };
        if let Ok(read) = timeout_at(until, self.read()).await {
            return read;
        }
        self.on_turn_over(self.has_waiting())
    }

    /// Handles the expiry of a turn. It is extended if nobody waits for memory, or if the broker blocks the client.
    /// Other delays extend it only a few times, because a client can keep requests pending, or read their answers
    /// slowly, for as long as it likes.
    fn on_turn_over(&mut self, is_delayed: bool) -> Result<(), Stop> {
        let goes_on = !self.peer.memory.is_short() || self.is_held_back() || (is_delayed && self.incoming.reprieve());
        if !goes_on {
            return Err(unfinished().into());
        }
        self.incoming.prolong();
        Ok(())
    }

    /// Waits until the client has read its backlog of output. The timer of its turn to exceed the memory budget keeps
    /// running.
    pub(crate) async fn drain(&mut self) -> Result<(), Stop> {
        while let Some(until) = self.incoming.until() {
            if let Ok(drained) = timeout_at(until, self.until_drained()).await {
                return drained;
            }
            self.on_turn_over(true)?;
        }
        self.until_drained().await
    }

    async fn until_drained(&mut self) -> Result<(), Stop> {
        poll_fn(|cx| {
            self.patience.was_deaf = true;
            if let Poll::Ready(stop) = self.poll_background(cx, Waiting::Output) {
                return Poll::Ready(Err(stop));
            }
            // Earlier requests keep running, because others may wait for what they hold. Their answers are handled
            // after this wait.
            self.poll_answers(cx);
            if self.is_flooded() { Poll::Pending } else { Poll::Ready(Ok(())) }
        })
        .await?;
        self.wire.last_read = Instant::now();
        Ok(())
    }

    /// Does all work that needs no client input. Returns `Ready` only if the connection ends.
    fn poll_background(&mut self, cx: &mut Context<'_>, waiting: Waiting) -> Poll<Stop> {
        loop {
            if let Err(stop) = self.take_events(cx) {
                return Poll::Ready(stop);
            }
            self.report_confirms();
            self.settle_now();
            // This comes first, so that the register is never behind what the client has been told.
            self.channels.report();
            self.peer.counted.flush();
            if self.wire.write_or_discard(cx) {
                self.channels.open().for_each(|channel| channel.is_abandoned = true);
            }
            // If credit was returned, new deliveries may already be waiting.
            if !self.report_passed_on() {
                break;
            }
        }
        self.forget_written();
        self.peer.registration.report(self.wire.received, self.wire.sent(), self.alarm.told);
        self.timeouts.clock.advance(self.wire.last_written);
        if let Some(shutdown) = &mut self.shutdown
            && shutdown.as_mut().poll(cx).is_ready()
        {
            self.shutdown = None;
            self.shutdown_deadline = Some(shutdown::deadline());
        }
        if let Some(deadline) = &mut self.shutdown_deadline
            && deadline.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(shutdown::exception().into());
        }
        if let Poll::Ready(stop) = self.poll_patience(cx) {
            return Poll::Ready(stop);
        }
        self.poll_resumed(cx);
        self.poll_stalls(cx);
        self.poll_heartbeat(cx, waiting)
    }

    /// Takes events until there are none.
    fn take_events(&mut self, cx: &mut Context<'_>) -> Result<(), Stop> {
        let mut taken = std::mem::take(&mut self.taken_events);
        while let Some(events) = &mut self.events {
            match events.poll_recv_many(cx, &mut taken, EVENTS) {
                Poll::Pending => break,
                Poll::Ready(0) => self.events = None,
                Poll::Ready(_) => {}
            }
            for event in taken.drain(..) {
                self.on_event(event)?;
            }
        }
        self.taken_events = taken;
        Ok(())
    }
}
