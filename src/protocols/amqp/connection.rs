//! An open connection: its state, and how it waits for many things at a time.
//!
//! One task serves a connection. The requests of a channel are carried out in the order in which they came: while one waits
//! ([`Connection::ask`]), what comes for its channel waits behind it, and the other channels go on. While nothing is left to do
//! ([`Connection::read`]), so does the background: events become frames, frames are written, heartbeats are sent. So a queue that
//! cannot be served just now keeps nobody from another one.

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

/// How long what a client asked last goes on once it has gone. All that is bounded in time has come to its end by then; a
/// publish may wait for as long as a disk is full, and what the client holds is wanted by others.
const LAST_REQUESTS: Duration = Duration::from_secs(20);
/// How often it is looked whether a client has gone that is not read from.
const WATCH: Duration = Duration::from_secs(5);
/// Events taken at a time.
const EVENTS: usize = 64;

/// What is done on a connection once a request was answered.
pub(crate) type Then<'a, S, T> = Box<dyn FnOnce(&mut Connection<'a, S, T>) -> Result<(), Stop> + Send + 'a>;

/// Future that is ready when the broker is to let its clients go.
pub(crate) type Shutdown = Pin<Box<dyn Future<Output = ()> + Send>>;

/// An open connection.
pub(crate) struct Connection<'a, S, T: 'a> {
    /// Borrowed from the caller, so that a request can wait while the rest of this is in use.
    pub(crate) session: &'a S,
    pub(crate) wire: Wire<T>,
    pub(crate) peer: Peer,
    pub(crate) settings: Arc<Settings>,
    pub(crate) channels: Channels,
    /// The memory of bodies that are not whole or not published yet, over all channels.
    pub(crate) incoming: Share,
    pub(crate) announced: Announced,
    pub(crate) clog: Clog,
    pub(crate) unread: Unread,
    /// The memory of deliveries that are not settled, where they are many.
    pub(crate) kept: Share,
    /// Methods that it has carried out since it last gave way to other tasks, but for those of single messages.
    pub(crate) methods_in_a_row: u32,
    /// Of its own changes of shared prefetches.
    pub(crate) prefetch_pace: Pace,
    pub(crate) resumed: Resumed,
    pub(crate) stalls: Stalls<'a>,
    pub(crate) timeouts: Timeouts,
    /// Channels whose clients are to be told of confirms.
    pub(crate) with_news: Vec<u16>,
    pub(crate) alarm: Alarm,
    /// The method that is carried out: class and number.
    pub(crate) method: (u16, u16),
    pub(crate) requests: Requests<'a, Then<'a, S, T>>,
    /// Why the connection ends, once nothing waits any more.
    pub(crate) ended: Option<Stop>,
    /// When it ends in any case.
    ends_at: Option<Pin<Box<Sleep>>>,
    /// When it is looked next whether the client has gone, where it is not read from.
    watch: Option<Pin<Box<Sleep>>>,
    settling: Settling,
    events: Option<EventReceiver>,
    taken_events: Vec<Event>,
    pub(crate) heartbeat: Option<Pin<Box<Sleep>>>,
    pub(crate) patience: Patience,
    shutdown: Option<Shutdown>,
    /// The broker stops; when this is ready, the client is let go.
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

    /// The channel, which is open: who calls this was sent there by its number.
    pub(crate) fn channel(&mut self, number: u16) -> Result<&mut Channel, Exception> {
        self.channels.get(number).ok_or_else(|| Exception::new(Code::ChannelError, "expected 'channel.open'"))
    }

    /// Settles soon, together with what else is settled meanwhile.
    pub(crate) fn settle_later(&mut self, settlement: Settlement, add: impl FnOnce(&mut Vec<DeliveryId>)) {
        if self.settling.how != settlement {
            self.settle_now();
            self.settling.how = settlement;
        }
        add(&mut self.settling.ids);
    }

    /// Settles what was put off. Needed before any request that could see the difference.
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

    /// Carries out a request of a channel, and then does what is to be done with its answer: now, or when it comes.
    pub(crate) fn ask<R: Send + 'a>(
        &mut self,
        number: u16,
        request: impl Future<Output = R> + Send + 'a,
        then: impl FnOnce(&mut Self, R) -> Result<(), Stop> + Send + 'a,
    ) -> impl Future<Output = Result<(), Stop>> {
        // Before a future has it: each connection, however idle, would have room for the largest request.
        self.ask_boxed(number, Box::pin(request), then, None)
    }

    /// The same. Where it has a `given_up`, the request goes no further once the client has gone, and that is done instead.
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

    /// The connection ends, once what was asked before is done.
    pub(crate) fn end_soon(&mut self, stop: Stop) {
        self.channels.open().for_each(|channel| channel.is_abandoned = true);
        self.ended = Some(stop);
        self.ends_at = Some(Box::pin(sleep_until(Instant::now() + LAST_REQUESTS)));
    }

    /// Whether the client has gone. One that waits for the answer to its `connection.close` has not.
    pub(crate) fn has_gone(&self) -> bool {
        matches!(self.ended, Some(Stop::Gone | Stop::Socket(_))) || self.wire.has_gone()
    }

    /// Whether a request waits.
    pub(crate) fn has_waiting(&self) -> bool {
        self.requests.has_waiting()
    }

    /// Whether the broker holds back what the client publishes. Nothing else may last for as long as a disk is full.
    pub(crate) fn is_held_back(&self) -> bool {
        let publishes =
            |number| matches!(self.channels.state(number), ChannelState::Open(channel) if channel.publishing);
        self.alarm.short || self.requests.waits_on(publishes)
    }

    /// Whether so much waits, in requests or behind them, that nothing more is taken.
    pub(crate) fn is_clogged(&self) -> bool {
        self.ended.is_some() || self.clog.is_full(self.channels.behind_bytes(), self.incoming.taken())
    }

    /// Whether the client is not read from, because what it sent before waits.
    pub(crate) fn is_deaf(&self) -> bool {
        self.alarm.short || self.is_clogged() || self.is_put_off()
    }

    fn is_put_off(&self) -> bool {
        matches!(self.announced, Announced::PutOff)
    }

    /// Looks which requests were answered; gives whether there are any.
    fn poll_answers(&mut self, cx: &mut Context<'_>) -> bool {
        // Requests get further only here, so nobody has to be woken when the client goes.
        if self.requests.can_give_up() && self.has_gone() {
            self.requests.give_up();
        }
        if self.requests.poll(cx) {
            // The client may have spoken, and not have been listened to.
            self.wire.last_read = Instant::now();
        }
        self.requests.has_answers()
    }

    /// Whether the broker stops.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutdown_deadline.is_some()
    }

    /// Waits for more to do: from the client, by an answer, or because the broker stops.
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
                // What is left of one wait would cut the next one short.
                self.watch = None;
            }
            match read {
                // What the client sent before it went is done all the same.
                Poll::Ready(Err(stop)) if self.has_waiting() => {
                    self.end_soon(stop);
                    Poll::Ready(Ok(()))
                }
                Poll::Ready(Ok(())) => {
                    self.session.heard();
                    Poll::Ready(Ok(()))
                }
                // Nothing says that such a socket ever comes to its end.
                Poll::Pending if self.wire.is_broken() => self.poll_gone(cx),
                other => other,
            }
        })
        .await
    }

    /// Looks every so often whether the client has gone, while it is not read from. Memory is looked for anew after that,
    /// also for a connection that ends soon.
    fn poll_gone(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Stop>> {
        let watch = self.watch.get_or_insert_with(|| Box::pin(sleep(WATCH)));
        ready!(watch.as_mut().poll(cx));
        self.watch = None;
        if self.ended.is_none() && self.wire.has_gone() {
            // Requests that wait, and the frames behind them, may still be done; what is in the input buffer is not taken.
            self.end_soon(Stop::Gone);
        }
        Poll::Ready(Ok(()))
    }

    /// Waits until there is memory for more of what the client publishes. It is not read from meanwhile.
    pub(crate) async fn make_room(&mut self, bytes: u64) -> Result<(), Stop> {
        if self.incoming.try_take(bytes) {
            return Ok(());
        }
        let mut incoming = std::mem::replace(&mut self.incoming, self.peer.memory.share(Work::Publishing));
        self.alarm.short = true;
        self.tell_alarm();
        {
            let mut taken = pin!(incoming.take(bytes));
            let mut watch = Box::pin(sleep(LAST_REQUESTS));
            poll_fn(|cx| {
                self.patience.was_deaf = true;
                if let Poll::Ready(stop) = self.poll_background(cx, Waiting::Broker) {
                    return Poll::Ready(Err(stop));
                }
                // What was asked before goes on, and is followed up after this.
                self.poll_answers(cx);
                // Whoever has the memory may wait for as long as a disk is full.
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
        self.tell_alarm();
        self.wire.last_read = Instant::now();
        Ok(())
    }

    /// Waits for more to do. A client that goes on beyond the budget of memory has to finish in time, where others wait for
    /// their turn.
    pub(crate) async fn read_in_turn(&mut self) -> Result<(), Stop> {
        let Some(until) = self.incoming.until() else { return self.read().await };
        if let Ok(read) = timeout_at(until, self.read()).await {
            return read;
        }
        self.on_turn_over(self.has_waiting())
    }

    /// The time of a turn is up. It goes on where nobody waits for it, or the client is held back. Other delays count only a
    /// few times: a client can have requests wait, or be slow to take their answers, for as long as it likes.
    fn on_turn_over(&mut self, is_delayed: bool) -> Result<(), Stop> {
        let goes_on = !self.peer.memory.is_short() || self.is_held_back() || (is_delayed && self.incoming.reprieve());
        if !goes_on {
            return Err(unfinished().into());
        }
        self.incoming.prolong();
        Ok(())
    }

    /// Waits until the client took what it was sent. Its turn beyond the budget of memory runs meanwhile.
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
            // What was asked before goes on, and is followed up after this: others may wait for what a request holds.
            self.poll_answers(cx);
            if self.is_flooded() { Poll::Pending } else { Poll::Ready(Ok(())) }
        })
        .await?;
        self.wire.last_read = Instant::now();
        Ok(())
    }

    /// Does all that can be done without the client's next request. Ready only where the connection ends.
    fn poll_background(&mut self, cx: &mut Context<'_>, waiting: Waiting) -> Poll<Stop> {
        loop {
            if let Err(stop) = self.take_events(cx) {
                return Poll::Ready(stop);
            }
            self.tell_confirms();
            self.settle_now();
            if self.wire.write_or_discard(cx) {
                self.channels.open().for_each(|channel| channel.is_abandoned = true);
            }
            // What comes for it may be there already.
            if !self.tell_passed_on() {
                break;
            }
        }
        self.forget_written();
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
