//! Frames: a length, a kind, a number that an answer repeats, and bytes. And the hello that begins a connection.

use std::io;

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader, Write};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The maximum frame size. Snapshot chunks and entries are far smaller.
const MAX_FRAME_BYTES: usize = 80 << 20;
/// A larger frame takes over the buffer that it was read into. Batched appends (4 MiB plus headers) stay below this:
/// under load they arrive back to back, and the buffer would have to grow again for each.
const LARGE_FRAME_BYTES: usize = 5 << 20;
/// The room for one read between frames.
const READ_BYTES: usize = 64 << 10;
/// An incomplete frame gets room for at most this many times the bytes that have arrived. So a length alone allocates little,
/// and a batch of appends is seldom moved twice.
const GROWTH: usize = 64;
/// The maximum size of a hello. Nothing larger is read before the peer is identified.
const MAX_HELLO_BYTES: usize = 4096;
const MAGIC: u32 = 0x4C51_4D46;
const VERSION: u8 = 1;

/// Bytes before a frame's content.
pub(super) const HEAD_BYTES: usize = 13;

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// A request to a group's replica.
    Raft = 1,
    /// A call.
    Call = 2,
    /// The answer to either.
    Answer = 3,
    /// An error message in place of an answer.
    Refusal = 4,
    /// A one-way message.
    Notification = 5,
    /// Requests a pong. When sent to the dialler, it is only a keepalive.
    Ping = 6,
    /// Answers a ping. Its number is the connection time (`deadline.rs`), or 0 from an earlier build. When sent by the
    /// dialler, its number is the deadline of the following call: earlier builds ignore a pong, but would reject a new
    /// frame kind.
    Pong = 7,
}

impl Kind {
    fn of(number: u8) -> Result<Self, Malformed> {
        Ok(match number {
            1 => Self::Raft,
            2 => Self::Call,
            3 => Self::Answer,
            4 => Self::Refusal,
            5 => Self::Notification,
            6 => Self::Ping,
            7 => Self::Pong,
            value => return Err(Malformed::Unknown { field: "frame kind", value: value.into() }),
        })
    }
}

/// A frame that came in.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) number: u64,
    pub(super) content: Bytes,
}

/// Encodes a frame's header and the `beginning` of its content. Another `more` bytes of content follow.
pub(super) fn head(kind: Kind, number: u64, beginning: &[u8], more: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(HEAD_BYTES + beginning.len());
    out.write_u32(u32::try_from(beginning.len() + more + 9).unwrap_or(u32::MAX));
    out.write_u8(kind as u8);
    out.write_u64(number);
    out.extend_from_slice(beginning);
    out.freeze()
}

/// Makes room for the next read. A long frame has got its room from [`take`], and would be copied as a whole to get more.
pub(super) fn make_room(buffer: &mut BytesMut) {
    if buffer.len() < READ_BYTES {
        buffer.reserve(READ_BYTES);
    }
}

/// Removes and returns the first frame in `buffer`, if it is complete.
pub(super) fn take(buffer: &mut BytesMut) -> io::Result<Option<Frame>> {
    let Some(length) = buffer.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if !(9..=MAX_FRAME_BYTES).contains(&length) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a frame of {length} bytes")));
    }
    if buffer.len() < length + 4 {
        buffer.reserve((length + 4 - buffer.len()).min(GROWTH * buffer.len()));
        return Ok(None);
    }
    let mut reader = Reader::new(buffer.split_to(length + 4).split_off(4).freeze());
    if length > LARGE_FRAME_BYTES {
        // Otherwise the link would keep the large allocation forever, and so would each small frame sliced from it
        // later.
        *buffer = BytesMut::from(&buffer[..]);
    }
    let invalid = |error: Malformed| io::Error::new(io::ErrorKind::InvalidData, error);
    let kind = Kind::of(reader.u8("frame kind").map_err(invalid)?).map_err(invalid)?;
    let number = reader.u64("frame number").map_err(invalid)?;
    Ok(Some(Frame { kind, number, content: reader.rest() }))
}

/// Identifies the node at one end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Hello {
    /// The secret that both ends share.
    pub(crate) token: String,
    /// The cluster's id; empty if the node belongs to none.
    pub(crate) cluster_id: String,
    /// The node's number; 0 if it has none.
    pub(crate) node: u64,
    /// Its identity.
    pub(crate) uuid: String,
    /// The number of the node's latest start. It increases with each start.
    pub(crate) run: u64,
    /// The node that the dialler wants to reach; 0 if unknown.
    pub(crate) wanted: u64,
    /// The dialler's lane, counted from 1. It has one connection per lane at a time. 0 if the connection belongs to no
    /// lane.
    pub(crate) lane: u8,
    /// The highest level that the node supports; 0 if its version predates levels.
    pub(crate) level: u32,
}

pub(super) async fn write_hello(
    socket: &mut (impl AsyncWrite + Unpin),
    hello: &Result<Hello, String>,
) -> io::Result<()> {
    let mut out = BytesMut::new();
    out.write_u32(MAGIC);
    out.write_u8(VERSION);
    match hello {
        Ok(hello) => {
            out.write_u8(1);
            out.write_bytes(hello.token.as_bytes());
            out.write_bytes(hello.cluster_id.as_bytes());
            out.write_u64(hello.node);
            out.write_bytes(hello.uuid.as_bytes());
            out.write_u64(hello.run);
            out.write_u64(hello.wanted);
            out.write_u8(hello.lane);
            out.write_u32(hello.level);
        }
        Err(reason) => {
            out.write_u8(0);
            out.write_bytes(reason.as_bytes());
        }
    }
    let length = u32::try_from(out.len()).unwrap_or(u32::MAX);
    socket.write_all(&length.to_le_bytes()).await?;
    socket.write_all(&out).await?;
    socket.flush().await
}

pub(super) async fn read_hello(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
    let length = socket.read_u32_le().await? as usize;
    if length > MAX_HELLO_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "not a FerryMQ node"));
    }
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes).await?;
    parse_hello(bytes.into())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?
        .map_err(io::Error::other)
}

fn parse_hello(bytes: Bytes) -> Result<Result<Hello, String>, Malformed> {
    let mut from = Reader::new(bytes);
    let magic = from.u32("magic")?;
    let version = from.u8("version")?;
    if magic != MAGIC || version != VERSION {
        return Err(Malformed::Unknown { field: "link version", value: version.into() });
    }
    if from.u8("hello")? == 0 {
        return Ok(Err(from.text("reason")?.to_string()));
    }
    Ok(Ok(Hello {
        token: from.text("token")?.to_string(),
        cluster_id: from.text("cluster")?.to_string(),
        node: from.u64("node")?,
        uuid: from.text("uuid")?.to_string(),
        run: from.u64("run")?,
        wanted: from.u64("wanted")?,
        // Earlier versions leave these out.
        lane: if from.is_empty() { 0 } else { from.u8("lane")? },
        level: if from.is_empty() { 0 } else { from.u32("level")? },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_taken_when_all_of_it_is_there() {
        let mut whole = BytesMut::from(&head(Kind::Call, 7, &[], 3)[..]);
        whole.extend_from_slice(b"abc");
        let mut buffer = BytesMut::new();
        for byte in &whole[..whole.len() - 1] {
            buffer.extend_from_slice(&[*byte]);
            assert!(take(&mut buffer).unwrap().is_none());
        }
        buffer.extend_from_slice(b"c");
        let frame = take(&mut buffer).unwrap().unwrap();
        assert_eq!((frame.kind, frame.number, &frame.content[..]), (Kind::Call, 7, &b"abc"[..]));
    }

    #[test]
    fn a_frame_that_is_too_long_is_refused_before_it_is_read() {
        let mut buffer = BytesMut::from(&u32::MAX.to_le_bytes()[..]);
        assert!(take(&mut buffer).is_err());
    }

    #[test]
    fn a_frame_takes_no_memory_before_it_comes() {
        let claimed = u32::try_from(MAX_FRAME_BYTES).unwrap();
        let mut buffer = BytesMut::from(&claimed.to_le_bytes()[..]);
        assert!(take(&mut buffer).unwrap().is_none());
        assert!(buffer.capacity() < 1024);
    }

    #[test]
    fn the_buffer_of_a_long_frame_grows_once() {
        let frame = head(Kind::Raft, 1, &vec![0; 2 << 20], 0);
        let (mut buffer, mut capacities) = (BytesMut::new(), Vec::new());
        for part in frame.chunks(READ_BYTES) {
            assert!(take(&mut buffer).unwrap().is_none());
            make_room(&mut buffer);
            buffer.extend_from_slice(part);
            capacities.push(buffer.capacity());
        }
        capacities.dedup();
        assert_eq!(capacities, [READ_BYTES, frame.len()]);
    }

    #[test]
    fn only_a_large_frame_takes_its_buffer_with_it() {
        for (size, is_kept) in [(4 << 20, true), (16 << 20, false)] {
            let mut buffer = BytesMut::with_capacity(2 * size);
            buffer.extend_from_slice(&head(Kind::Raft, 1, &vec![0; size], 0));
            buffer.extend_from_slice(&head(Kind::Raft, 2, b"small", 0));
            assert_eq!(take(&mut buffer).unwrap().unwrap().content.len(), size);
            assert_eq!(buffer.capacity() > 1024, is_kept, "after {size} bytes");
            assert_eq!(&take(&mut buffer).unwrap().unwrap().content[..], b"small");
        }
    }

    #[tokio::test]
    async fn a_hello_is_read_as_it_was_written() {
        let hello = Hello { token: "t".into(), node: 3, wanted: 4, lane: 2, level: 7, ..Hello::default() };
        let mut bytes = Vec::new();
        write_hello(&mut bytes, &Ok(hello.clone())).await.unwrap();
        assert_eq!(read_hello(&mut &bytes[..]).await.unwrap(), hello);
        let of_earlier_version = Bytes::copy_from_slice(&bytes[4..bytes.len() - 5]);
        assert_eq!(parse_hello(of_earlier_version), Ok(Ok(Hello { lane: 0, level: 0, ..hello })));
        let mut refusal = Vec::new();
        write_hello(&mut refusal, &Err("no".into())).await.unwrap();
        assert_eq!(read_hello(&mut &refusal[..]).await.unwrap_err().to_string(), "no");
    }
}
