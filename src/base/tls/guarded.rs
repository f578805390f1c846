//! Closes a connection that sends TLS records without application data.
//!
//! rustls limits consecutive key updates and consecutive empty records, but each kind resets the other's counter. A key
//! update costs key derivations and is invisible above TLS, and a single read can process thousands of them.
//!
//! So records are counted below TLS, and subtracted again above it if they carried plaintext. The unit is records, not
//! bytes: a record may hold a single byte, much padding or a long certificate chain, and if one byte paid for its
//! record, it would pay for a key update too.
//!
//! The bytes between one plaintext and the next are counted too. At any time, rustls buffers up to 64 KiB of a
//! handshake message and keeps them until the rest arrives. After the handshake, a legitimate one has five bytes.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

/// The maximum number of records without plaintext. A handshake has about five.
const MOST_BARREN: usize = 256;
/// The time after which the count may be reset. A quiet connection may update its keys on a timer.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
/// The number of plaintext bytes that make up for one record without plaintext.
const RECORD_WORTH: usize = 1024;
/// The maximum number of bytes between two plaintexts: the largest record, plus the 32 consecutive key updates that
/// rustls allows.
const MOST_BETWEEN: usize = 20 << 10;
/// The maximum read-ahead past the end of a record, because bytes read together with plaintext are not counted. rustls
/// starts with the same size.
const AHEAD: usize = 4096;

/// An accepted TLS connection. Reads fail if the client sends too many records or bytes without plaintext.
pub struct Guarded<T> {
    tls: TlsStream<Counted<T>>,
    /// An error that followed the last plaintext read. The next read returns it.
    failed: Option<io::Error>,
}

impl<T: AsyncRead + AsyncWrite + Unpin> Guarded<T> {
    /// Performs the handshake, whose records count too. Has no timeout.
    pub(crate) async fn accept(acceptor: &TlsAcceptor, socket: T) -> io::Result<Self> {
        let counted = Counted {
            socket,
            records: Records::default(),
            owed: 0,
            since: Instant::now(),
            between: 0,
            has_spoken: false,
        };
        Ok(Self { tls: acceptor.accept(counted).await?, failed: None })
    }

    /// Returns the underlying socket.
    pub fn socket(&self) -> &T {
        &self.tls.get_ref().0.socket
    }

    /// Reads from one record; rustls returns each record's plaintext separately. Returns the byte count, or 0 at the
    /// end of the stream.
    fn poll_record(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        let text = ready!(Pin::new(&mut self.tls).poll_fill_buf(cx))?;
        let count = text.len().min(buf.remaining());
        let worth = if count == text.len() { count + RECORD_WORTH } else { count };
        buf.put_slice(&text[..count]);
        if count > 0 {
            Pin::new(&mut self.tls).consume(count);
            let counted = self.tls.get_mut().0;
            counted.owed = counted.owed.saturating_sub(worth);
            counted.between = 0;
            counted.has_spoken = true;
        }
        Poll::Ready(Ok(count))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Guarded<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(error) = this.failed.take() {
            return Poll::Ready(Err(error));
        }
        let mut count = ready!(this.poll_record(cx, buf))?;
        // Read all that is available: one record per call would be slow.
        while count > 0 && buf.remaining() > 0 {
            let Poll::Ready(read) = this.poll_record(cx, buf) else { break };
            count = read.unwrap_or_else(|error| {
                this.failed = Some(error);
                0
            });
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Guarded<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}

/// A socket whose records are counted.
struct Counted<T> {
    socket: T,
    records: Records,
    /// [`RECORD_WORTH`] for each record that plaintext has not made up for.
    owed: usize,
    /// When `owed` was last reset.
    since: Instant,
    /// Bytes read since plaintext was last consumed.
    between: usize,
    /// Whether any plaintext was consumed. Until then the handshake may still be running, for which the caller sets a
    /// timeout.
    has_spoken: bool,
}

impl<T: AsyncRead + Unpin> AsyncRead for Counted<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // Check before the read, not after: rustls reads more only once all plaintext was consumed, and thus
        // subtracted.
        if this.owed > MOST_BARREN * RECORD_WORTH {
            if this.since.elapsed() < FORGOTTEN_AFTER {
                let why = "it sends hundreds of TLS records without data, such as updates of its keys";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
            }
            this.owed = 0;
            this.since = Instant::now();
        }
        let is_long = this.between > MOST_BETWEEN;
        if is_long && this.has_spoken {
            let why = "it sends more than 20 KiB of TLS without data, such as a long handshake message";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
        // Do not read past the end of a long handshake, so that rustls frees the buffer that it grew for it.
        let most = this.records.missing() + if is_long { 0 } else { AHEAD };
        let most = most.min(buf.remaining());
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(most));
        ready!(Pin::new(&mut this.socket).poll_read(cx, &mut part))?;
        let count = part.filled().len();
        this.owed += this.records.count(part.filled()) * RECORD_WORTH;
        this.between = this.between.saturating_add(count);
        buf.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Counted<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Tracks record boundaries. Each record has an unencrypted header that ends with the length (RFC 8446, section 5.1).
#[derive(Default)]
struct Records {
    header: [u8; 5],
    /// Header bytes received so far.
    seen: usize,
    /// Bytes until the next header.
    left: usize,
}

impl Records {
    /// Returns the bytes until the end of the current record, or else of the next header. Never 0.
    fn missing(&self) -> usize {
        if self.left > 0 { self.left } else { self.header.len() - self.seen }
    }

    /// Consumes the next `bytes` of the stream, and returns how many headers end in them.
    fn count(&mut self, mut bytes: &[u8]) -> usize {
        let mut count = 0;
        loop {
            let passed = self.left.min(bytes.len());
            self.left -= passed;
            let Some((byte, rest)) = bytes[passed..].split_first() else { return count };
            bytes = rest;
            self.header[self.seen] = *byte;
            self.seen += 1;
            if self.seen == self.header.len() {
                let [.., high, low] = self.header;
                self.left = usize::from(u16::from_be_bytes([high, low]));
                self.seen = 0;
                count += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use rustls::{
        ConnectionTrafficSecrets, ContentType, ProtocolVersion, SupportedCipherSuite,
        crypto::cipher::{OutboundChunks, OutboundPlainMessage},
    };
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;
    use crate::{Authority, ClientTlsConfig, Files, Identity, Side, Trust, Usage};

    type Client = tokio_rustls::client::TlsStream<DuplexStream>;

    /// With room between them for all that a test sends.
    async fn connected() -> (Client, Guarded<DuplexStream>) {
        let (name, now, hour) = ("orders.shop.svc", SystemTime::now(), Duration::from_secs(3600));
        let authority = Authority::make("orders", now, hour * 24).unwrap();
        let issued = authority.issue(&[name.to_owned()], Usage::BothEnds, now, hour).unwrap();
        let (certificate, key) = (issued.certificate.as_bytes().to_vec(), issued.key.as_bytes().to_vec());
        let identity = Identity::check(&Files { certificate, key, authorities: None }, now).unwrap();
        let side = ClientTlsConfig::make(&identity, &()).unwrap();
        let mut trust = Trust::new(authority.pem().certificate.as_bytes(), name).unwrap();
        trust.client.enable_secret_extraction = true;
        let (near, far) = duplex(4 << 20);
        let dialled = trust.connector().connect(trust.name.clone(), near);
        let (client, server) = tokio::join!(dialled, Guarded::accept(&side.acceptor, far));
        (client.unwrap(), server.unwrap())
    }

    /// So many times: updates of the keys, and a record with this text, after which rustls allows as many again.
    async fn send(client: &mut Client, times: usize, updates: usize, text: &[u8]) {
        for _ in 0..times {
            for _ in 0..updates {
                client.get_mut().1.refresh_traffic_keys().unwrap();
            }
            client.write_all(text).await.unwrap();
            client.flush().await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_updates_its_keys_without_pause_is_read_no_further() {
        for updates in [1, 30] {
            let (mut client, mut server) = connected().await;
            // What was said before buys nothing.
            send(&mut client, 1, 0, &vec![7; 1 << 20]).await;
            send(&mut client, 4 * MOST_BARREN / updates, updates, b"!").await;
            client.shutdown().await.unwrap();
            let error = server.read_to_end(&mut Vec::new()).await.unwrap_err();
            assert!(error.to_string().contains("records without data"), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn records_of_one_byte_are_all_read_and_as_many_at_a_time_as_are_there() {
        let (mut client, mut server) = connected().await;
        send(&mut client, 5000, 0, b"!").await;
        client.shutdown().await.unwrap();
        tokio::task::yield_now().await;
        assert_eq!(server.read(&mut [0; 100]).await.unwrap(), 100);
        assert_eq!(server.read_to_end(&mut Vec::new()).await.unwrap(), 4900);
    }

    #[tokio::test(start_paused = true)]
    async fn keys_may_be_updated_again_and_again_as_data_or_time_goes_by() {
        let (mut client, mut server) = connected().await;
        send(&mut client, 2 * MOST_BARREN, 1, &[7; RECORD_WORTH]).await;
        server.read_exact(&mut vec![0; 2 * MOST_BARREN * RECORD_WORTH]).await.unwrap();
        for _ in 0..4 {
            send(&mut client, 10, 20, b"!").await;
            server.read_exact(&mut [0; 10]).await.unwrap();
            tokio::time::advance(FORGOTTEN_AFTER).await;
        }
    }

    /// Sends a byte of data, then so many records of 15 KiB of a handshake message that has more, and goes.
    async fn leave_unfinished(client: Client, records: usize) {
        let (mut socket, tls) = client.into_inner();
        let Some(SupportedCipherSuite::Tls13(suite)) = tls.negotiated_cipher_suite() else { panic!("not TLS 1.3") };
        let (first, secrets) = tls.dangerous_extract_secrets().unwrap().tx;
        let mut encrypter = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv }
            | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
            | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => suite.aead_alg.encrypter(key, iv),
            _ => panic!("an unknown cipher"),
        };
        let mut piece = vec![0_u8; 15 << 10];
        piece[..4].copy_from_slice(&[24, 0, 0xff, 0]);
        let mut texts = vec![(ContentType::ApplicationData, &b"!"[..])];
        texts.resize(1 + records, (ContentType::Handshake, &piece[..]));
        for (number, (typ, text)) in (first..).zip(texts) {
            let plain =
                OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload: OutboundChunks::Single(text) };
            let record = encrypter.encrypt(plain, number).unwrap().encode();
            socket.write_all(&record).await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_sends_a_long_handshake_message_behind_data_is_read_no_further() {
        for (records, is_ended) in [(1, false), (2, true), (4, true)] {
            let (client, mut server) = connected().await;
            leave_unfinished(client, records).await;
            let error = server.read_to_end(&mut Vec::new()).await.unwrap_err();
            assert_eq!(error.to_string().contains("long handshake message"), is_ended, "{records}: {error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_largest_records_are_read_behind_as_many_updates_of_keys_as_there_may_be() {
        let (mut client, mut server) = connected().await;
        send(&mut client, 6, 30, &vec![7; 16 << 10]).await;
        server.read_exact(&mut vec![0; 6 * (16 << 10)]).await.unwrap();
    }

    #[test]
    fn records_are_counted_wherever_reads_end() {
        let bytes = [&[23_u8, 3, 3, 1, 2][..], &[0; 258], &[23, 3, 3, 0, 0], &[23, 3, 3, 0, 1, 9]].concat();
        for at_a_time in 1..=bytes.len() {
            let mut records = Records::default();
            assert_eq!(bytes.chunks(at_a_time).map(|read| records.count(read)).sum::<usize>(), 3);
            assert_eq!((records.seen, records.left), (0, 0));
        }
    }
}
