//! The wire between an import and RabbitMQ, which can be cut, change what RabbitMQ counts, or speak in the import's name.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

/// Types of frames.
const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
/// The last byte of each.
const END: u8 = 0xce;

/// The type of a frame, and its payload.
pub(crate) type Frame = (u8, Vec<u8>);

/// Passes on what comes at a port of its own. Its threads end with the tests.
pub(crate) struct Wire {
    port: u16,
    open: Arc<Mutex<Vec<TcpStream>>>,
}

impl Wire {
    /// To the host and port of this address.
    pub(crate) fn to(uri: &str) -> Self {
        Self::breaking(uri, u64::MAX)
    }

    /// The same; each connection breaks when so many bytes have come back by it.
    pub(crate) fn breaking(uri: &str, bytes: u64) -> Self {
        Self::answering(uri, move |far, near| pass(far, near, bytes))
    }

    /// The same; the first `counts` counts of `paid` on each connection are those of a quorum queue without a leader.
    pub(crate) fn leaderless(uri: &str, counts: u64) -> Self {
        Self::answering(uri, move |far, near| pass_without_counts(far, near, counts))
    }

    /// The same; messages that were handed out before come late, behind the second count that follows them.
    pub(crate) fn lagging(uri: &str) -> Self {
        Self::answering(uri, pass_redelivered_late)
    }

    /// The same; once, before the second slice of a queue is asked for, these frames are sent on the channel that reads it.
    pub(crate) fn interjecting(uri: &str, frames: Vec<Frame>) -> Self {
        Self::interjecting_before(uri, "ferrymq-import-2", frames)
    }

    /// The same; once, before a queue or a consumer of this name is first named, these frames are sent on that channel.
    pub(crate) fn interjecting_before(uri: &str, name: &'static str, frames: Vec<Frame>) -> Self {
        let is_due = Arc::new(AtomicBool::new(true));
        Self::passing(uri, move |near, far| {
            pass_with(near, far, name, frames.clone(), is_due.clone());
            pass(far, near, u64::MAX);
        })
    }

    /// The same; the first acknowledgement of each connection gives its messages back instead.
    pub(crate) fn taking_back(uri: &str) -> Self {
        Self::passing(uri, |near, far| {
            pass_without_first_ack(near, far);
            pass(far, near, u64::MAX);
        })
    }

    fn answering(uri: &str, pass_back: impl Fn(&TcpStream, &TcpStream) + Send + 'static) -> Self {
        Self::passing(uri, move |near, far| {
            pass(near, far, u64::MAX);
            pass_back(far, near);
        })
    }

    fn passing(uri: &str, pass_both_ways: impl Fn(&TcpStream, &TcpStream) + Send + 'static) -> Self {
        let target = host(uri).to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let wire = Self { port: listener.local_addr().unwrap().port(), open: Arc::default() };
        let open = wire.open.clone();
        thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let far = TcpStream::connect(&target).unwrap();
                pass_both_ways(&near, &far);
                open.lock().unwrap().extend([near, far]);
            }
        });
        wire
    }

    /// The same address, by this wire.
    pub(crate) fn uri(&self, uri: &str) -> String {
        uri.replace(host(uri), &format!("127.0.0.1:{}", self.port))
    }

    /// Cuts all connections that are open.
    pub(crate) fn cut(&self) {
        let cut: Vec<_> = self.open.lock().unwrap().drain(..).collect();
        assert!(!cut.is_empty(), "nobody is connected");
        for end in cut {
            // It may have closed by itself.
            let _ = end.shutdown(Shutdown::Both);
        }
    }
}

/// `basic.nack`, which puts the first so many deliveries back into their queue.
pub(crate) fn requeue(deliveries: u64) -> Vec<Frame> {
    let mut nack = vec![0_u8, 60, 0, 120];
    nack.extend(deliveries.to_be_bytes());
    // Multiple, and requeue.
    nack.push(0b11);
    vec![(METHOD, nack)]
}

/// `queue.declare` of a durable queue, which is not answered.
pub(crate) fn declare(queue: &str, auto_delete: bool) -> Vec<Frame> {
    let mut declare = vec![0, 50, 0, 10, 0, 0, u8::try_from(queue.len()).unwrap()];
    declare.extend(queue.bytes());
    // No-wait, auto-delete, exclusive, durable, passive; and no arguments.
    declare.extend([if auto_delete { 0b11010 } else { 0b10010 }, 0, 0, 0, 0]);
    vec![(METHOD, declare)]
}

/// `basic.publish` by the default exchange, of a message without properties and body.
pub(crate) fn publish(queue: &str) -> Vec<Frame> {
    let mut publish = vec![0, 60, 0, 40, 0, 0, 0, u8::try_from(queue.len()).unwrap()];
    publish.extend(queue.bytes());
    publish.push(0);
    // Behind the class: weight, size of the body, and which properties there are.
    let mut header = vec![0, 60];
    header.resize(14, 0);
    vec![(METHOD, publish), (HEADER, header)]
}

/// The same, with a `correlation-id` that is not UTF-8.
pub(crate) fn publish_binary(queue: &str) -> Vec<Frame> {
    let mut frames = publish(queue);
    let (_, header) = frames.last_mut().unwrap();
    header.truncate(12);
    // Which properties there are, and that one.
    header.extend([0b100, 0, 2, 0xff, 0xfe]);
    frames
}

fn host(uri: &str) -> &str {
    let (_, after) = uri.split_once('@').unwrap();
    after.split('/').next().unwrap()
}

/// Passes on what comes from one end to the other, until either closes or it was so many bytes.
fn pass(from: &TcpStream, to: &TcpStream, bytes: u64) {
    let (mut from, mut to) = (from.try_clone().unwrap().take(bytes), to.try_clone().unwrap());
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Passes on frames; so many `queue.declare-ok` of `paid` say that it has no messages and no consumers.
fn pass_without_counts(from: &TcpStream, to: &TcpStream, mut counts: u64) {
    const DECLARED: &[u8] = b"\x00\x32\x00\x0b\x04paid";
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        while let Some((head, mut rest)) = read_frame(&mut from) {
            if counts > 0 && head[0] == METHOD && rest.starts_with(DECLARED) {
                rest[DECLARED.len()..DECLARED.len() + 8].fill(0);
                counts -= 1;
            }
            if to.write_all(&[head.as_slice(), rest.as_slice()].concat()).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Passes on frames; those of deliveries that are marked `redelivered` wait for two `queue.declare-ok`.
fn pass_redelivered_late(from: &TcpStream, to: &TcpStream) {
    const DELIVER: &[u8] = &[0, 60, 0, 60];
    const DECLARED: &[u8] = &[0, 50, 0, 11];
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        let (mut held, mut is_late, mut counts) = (Vec::<u8>::new(), false, 0);
        while let Some((head, rest)) = read_frame(&mut from) {
            let mut bytes = [head.as_slice(), rest.as_slice()].concat();
            let is_delivery = head[0] == METHOD && rest.starts_with(DELIVER);
            if is_delivery {
                // Behind the consumer's tag and that of the delivery.
                is_late = rest[5 + usize::from(rest[4]) + 8] != 0;
            }
            if is_late && (is_delivery || matches!(head[0], HEADER | BODY)) {
                held.append(&mut bytes);
            } else if !held.is_empty() && head[0] == METHOD && rest.starts_with(DECLARED) {
                counts += 1;
                if counts == 2 {
                    bytes.append(&mut held);
                    counts = 0;
                }
            }
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Passes on what a client sends; where that is due, `frames` go before the first method that has this `name`.
fn pass_with(from: &TcpStream, to: &TcpStream, name: &str, frames: Vec<Frame>, is_due: Arc<AtomicBool>) {
    let mut named = vec![u8::try_from(name.len()).unwrap()];
    named.extend(name.bytes());
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        // The protocol's header, which is no frame.
        let _ = io::copy(&mut (&from).take(8), &mut to);
        while let Some((head, rest)) = read_frame(&mut from) {
            let mut bytes: Vec<u8> = Vec::new();
            if rest.windows(named.len()).any(|part| part == named.as_slice()) && is_due.swap(false, Ordering::Relaxed) {
                for (kind, payload) in &frames {
                    bytes.extend([*kind, head[1], head[2]]);
                    bytes.extend(u32::try_from(payload.len()).unwrap().to_be_bytes());
                    bytes.extend_from_slice(payload);
                    bytes.push(END);
                }
            }
            bytes.extend(head);
            bytes.extend(rest);
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Passes on what a client sends; its first `basic.ack` becomes a `basic.nack` that requeues, which is as long.
fn pass_without_first_ack(from: &TcpStream, to: &TcpStream) {
    const ACK: &[u8] = &[0, 60, 0, 80];
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        // The protocol's header, which is no frame.
        let _ = io::copy(&mut (&from).take(8), &mut to);
        let mut is_due = true;
        while let Some((head, mut rest)) = read_frame(&mut from) {
            if is_due && head[0] == METHOD && rest.starts_with(ACK) {
                is_due = false;
                // The method; and behind the tag: multiple, and requeue.
                (rest[3], rest[12]) = (120, 0b11);
            }
            if to.write_all(&[head.as_slice(), rest.as_slice()].concat()).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Type, channel and size of the next frame; and its payload, with the byte that ends it.
fn read_frame(from: &mut TcpStream) -> Option<([u8; 7], Vec<u8>)> {
    let mut head = [0_u8; 7];
    from.read_exact(&mut head).ok()?;
    let mut rest = vec![0_u8; u32::from_be_bytes([head[3], head[4], head[5], head[6]]) as usize + 1];
    from.read_exact(&mut rest).ok()?;
    Some((head, rest))
}
