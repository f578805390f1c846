//! Dispatches frames to their handlers.

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::yield_now,
    time::Instant,
};

use crate::{
    channel::{ChannelState, Incoming},
    codec::{ContentHeader, DecodeError, Frame, FrameKind, Method},
    connection::Connection,
    fault::{Code, Exception, Stop},
    methods::{
        basic_ack, basic_cancel, basic_consume, basic_get, basic_publish, basic_qos, basic_recover, channel_class,
        confirm_select, connection_class, exchange_bind, exchange_declare, exchange_delete, queue_bind, queue_declare,
        queue_delete, queue_purge, tx_class,
    },
};

pub(crate) const PUBLISH: (u16, u16) = (60, 40);
/// The task yields after this many methods. A few bytes can cost a scan of all the connection's channels, and the
/// runtime counts only reads and writes, so it would let megabytes of them through at a time.
const METHODS_IN_A_ROW: u32 = 128;

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Serves the client until the connection ends.
    pub(crate) async fn serve(&mut self) -> Stop {
        loop {
            let served = match self.serve_frames().await {
                Ok(()) if self.is_shutting_down() => return self.shut_down_gracefully().await,
                Ok(()) => self.read_on().await,
                failed => failed,
            };
            let served = match served {
                // Earlier requests have finished or timed out by now.
                Err(Stop::ClosedByClient) if !self.has_waiting() => self.close().await,
                served => served,
            };
            if let Err(stop) = served {
                return stop;
            }
        }
    }

    /// Ends a connection that the client has closed. First waits until it is decided which auto-delete queues are
    /// deleted with its consumers, so that a queue redeclared after the answer is not deleted.
    async fn close(&mut self) -> Result<(), Stop> {
        channel_class::close_all(self).await?;
        if !self.has_waiting() {
            return Err(Stop::ClosedByClient);
        }
        self.end_soon(Stop::ClosedByClient);
        Ok(())
    }

    /// Waits for more work, after making sure that nothing pins the input buffer.
    async fn read_on(&mut self) -> Result<(), Stop> {
        if let Some(number) = self.channels.begun.take() {
            basic_publish::keep_properties(self, number).await?;
        }
        // Only now, because kept properties take over their frame's reservation.
        self.pay_for_frame().await?;
        self.read_in_turn().await
    }

    /// Does all available work, starting with answered requests and the frames queued behind them.
    pub(crate) async fn serve_frames(&mut self) -> Result<(), Stop> {
        loop {
            let (number, done) = if let Some((number, then)) = self.requests.next_answer() {
                self.channels.goes_on(number);
                (number, then(self))
            } else if let Some(frame) = self.channels.next_behind() {
                (frame.channel, self.on_frame(frame).await)
            } else if !self.admit_frame() {
                return Ok(());
            } else if let Some(frame) = self.wire.next_frame(self.peer.frame_max)? {
                let Some(frame) = self.channels.put_behind(frame) else { continue };
                (frame.channel, self.on_frame(frame).await)
            } else {
                return Ok(());
            };
            match done {
                Err(Stop::Exception(exception)) if number != 0 && exception.ends_channel_only() => {
                    channel_class::close_with(self, number, exception).await?;
                }
                // Finish the earlier requests first.
                Err(Stop::ClosedByClient) if self.has_waiting() => self.end_soon(Stop::ClosedByClient),
                done => done?,
            }
            if self.is_flooded() {
                self.drain().await?;
            }
            if self.methods_in_a_row >= METHODS_IN_A_ROW {
                self.methods_in_a_row = 0;
                yield_now().await;
                // The client may have sent data while it was not being read.
                self.wire.last_read = Instant::now();
            }
        }
    }

    async fn on_frame(&mut self, frame: Frame) -> Result<(), Stop> {
        match (frame.kind, frame.channel) {
            (FrameKind::Heartbeat, 0) => Ok(()),
            (FrameKind::Method, 0) => {
                let method = Method::decode(&frame.payload)?;
                let numbers = method.numbers();
                connection_class::run(self, &method).map_err(|stop| stop.at(numbers))
            }
            (_, 0) | (FrameKind::Heartbeat, _) => {
                let sentence = format!("a {:?} frame does not belong on channel {}", frame.kind, frame.channel);
                Err(Exception::new(Code::UnexpectedFrame, sentence).into())
            }
            (FrameKind::Method, number) => {
                let method = Method::decode(&frame.payload)?;
                self.method = method.numbers();
                self.methods_in_a_row += u32::from(!is_of_message(&method));
                self.on_method(number, method).await.map_err(|stop| stop.at(self.method))
            }
            (kind, number) => {
                self.method = PUBLISH;
                self.on_content(kind, number, frame).await.map_err(|stop| stop.at(PUBLISH))
            }
        }
    }

    async fn on_method(&mut self, number: u16, method: Method) -> Result<(), Stop> {
        match (self.channels.state(number), &method) {
            (ChannelState::Open(channel), _) => expect_no_content(channel.incoming.as_ref())?,
            (ChannelState::Free, Method::ChannelOpen(_)) => return Ok(channel_class::open(self, number)?),
            (ChannelState::Closing, Method::ChannelCloseOk(_)) => {
                self.channels.put(number, ChannelState::Free);
                return Ok(());
            }
            // Both ends closed the channel at the same time.
            (ChannelState::Closing, Method::ChannelClose(_)) => {
                self.send(number, crate::codec::ChannelCloseOk {});
                return Ok(());
            }
            // Refused below, as in RabbitMQ. The specification says to ignore it, but then the client would wait
            // forever.
            (ChannelState::Closing, Method::ChannelOpen(_)) => {}
            (ChannelState::Closing, _) => return Ok(()),
            // The answer to a close that the client's own close had overtaken.
            (ChannelState::Free, Method::ChannelCloseOk(_)) => return Ok(()),
            (ChannelState::Free, _) => return Err(Exception::new(Code::ChannelError, "expected 'channel.open'").into()),
        }
        match method {
            Method::BasicPublish(publish) => Ok(basic_publish::begin(self, number, publish)?),
            Method::BasicAck(ack) => Ok(basic_ack::ack(self, number, &ack)?),
            Method::BasicNack(nack) => Ok(basic_ack::nack(self, number, &nack)?),
            Method::BasicReject(reject) => Ok(basic_ack::reject(self, number, &reject)?),
            Method::BasicGet(get) => basic_get::run(self, number, get).await,
            Method::BasicQos(qos) => basic_qos::run(self, number, qos).await,
            Method::BasicConsume(consume) => basic_consume::run(self, number, consume).await,
            Method::BasicCancel(cancel) => basic_cancel::run(self, number, cancel).await,
            Method::BasicRecover(recover) => Ok(basic_recover::run(self, number, recover.requeue, true)?),
            Method::BasicRecoverAsync(recover) => Ok(basic_recover::run(self, number, recover.requeue, false)?),
            Method::ConfirmSelect(select) => Ok(confirm_select::run(self, number, &select)?),
            Method::ExchangeDeclare(declare) => exchange_declare::run(self, number, declare).await,
            Method::ExchangeDelete(delete) => exchange_delete::run(self, number, delete).await,
            Method::ExchangeBind(bind) => exchange_bind::bind(self, number, bind).await,
            Method::ExchangeUnbind(unbind) => exchange_bind::unbind(self, number, unbind).await,
            Method::TxSelect(_) => Ok(tx_class::select(self, number)?),
            Method::TxCommit(_) => tx_class::commit(self, number).await,
            Method::TxRollback(_) => Ok(tx_class::roll_back(self, number)?),
            Method::QueueDeclare(declare) => queue_declare::run(self, number, declare).await,
            Method::QueueBind(bind) => queue_bind::bind(self, number, bind).await,
            Method::QueueUnbind(unbind) => queue_bind::unbind(self, number, unbind).await,
            Method::QueuePurge(purge) => queue_purge::run(self, number, purge).await,
            Method::QueueDelete(delete) => queue_delete::run(self, number, delete).await,
            Method::ChannelFlow(flow) => Ok(channel_class::flow(self, number, &flow)?),
            Method::ChannelClose(_) => channel_class::close(self, number).await,
            Method::ChannelOpen(_) => Err(Exception::new(Code::ChannelError, "second 'channel.open' seen").into()),
            // The answer to the broker's `basic.cancel`, although that requests none.
            Method::BasicCancelOk(_) | Method::ChannelFlowOk(_) => Ok(()),
            other => {
                let sentence = format!("a client may not send '{}' on channel {number}", other.name());
                Err(Exception::new(Code::CommandInvalid, sentence).into())
            }
        }
    }

    async fn on_content(&mut self, kind: FrameKind, number: u16, frame: Frame) -> Result<(), Stop> {
        match self.channels.state(number) {
            ChannelState::Open(_) => {}
            ChannelState::Closing => return Ok(()),
            ChannelState::Free => return Err(Exception::new(Code::ChannelError, "expected 'channel.open'").into()),
        }
        match kind {
            FrameKind::Header => match ContentHeader::decode(&frame.payload) {
                Ok(header) => basic_publish::header(self, number, header).await,
                Err(error @ DecodeError::NoContent(_)) => {
                    Err(Exception::new(Code::UnexpectedFrame, error.to_string()).into())
                }
                Err(error) => Err(error.into()),
            },
            _ => basic_publish::body(self, number, frame.payload).await,
        }
    }
}

/// Whether a method publishes or settles. These are cheap, and cheaper still in batches.
fn is_of_message(method: &Method) -> bool {
    matches!(method, Method::BasicPublish(_) | Method::BasicAck(_) | Method::BasicNack(_) | Method::BasicReject(_))
}

/// A method may not come between another one and its content.
fn expect_no_content(incoming: Option<&Incoming>) -> Result<(), Exception> {
    let sentence = match incoming {
        None => return Ok(()),
        Some(Incoming { content: None, .. }) => {
            "expected content header for class 60, got non content header frame instead"
        }
        Some(_) => "expected content body, got non content body frame instead",
    };
    Err(Exception::new(Code::UnexpectedFrame, sentence))
}
