//! Bounds concurrent requests, and the memory of their bodies.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::StreamExt;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::rejection::Rejection;

/// One request may run for each so many bytes of the broker's memory. An answer can take some megabytes.
const MEMORY_PER_REQUEST: usize = 32 << 20;
/// How long a request waits for its turn.
const WAIT_LIMIT: Duration = Duration::from_secs(15);
/// A body is in memory as it came, parsed, and as what is made of it.
const COPIES: usize = 3;
/// So many bytes of each request are outside the budget, so that large requests cannot keep small ones out.
const FREE_BYTES: usize = 64 << 10;

/// The limits that all signed-in users of a broker share.
pub(super) struct Limits {
    requests: Arc<Semaphore>,
    /// One user gets only a part of the requests, so that its slow ones cannot stop all others.
    of_one_user: usize,
    users: Mutex<HashMap<Arc<str>, Arc<Semaphore>>>,
    budget: usize,
    reserved: AtomicUsize,
}

impl Limits {
    /// Returns the limits of a broker that may use `memory` bytes.
    pub(super) fn new(memory: u64) -> Self {
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        let requests = (memory / MEMORY_PER_REQUEST).clamp(8, 64);
        Self {
            requests: Arc::new(Semaphore::new(requests)),
            of_one_user: requests * 3 / 4,
            users: Mutex::default(),
            budget: (memory / 3).max(16 << 20),
            reserved: AtomicUsize::new(0),
        }
    }

    /// Waits for a request's [`turns`]. The permits must be held until its answer is sent.
    pub(super) async fn admit(&self, user: &Arc<str>, turns: u32) -> Result<[OwnedSemaphorePermit; 2], Rejection> {
        let own = {
            let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
            users.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            users.entry(user.clone()).or_insert_with(|| Arc::new(Semaphore::new(self.of_one_user))).clone()
        };
        let both = async {
            Some([
                own.acquire_many_owned(turns).await.ok()?,
                self.requests.clone().acquire_many_owned(turns).await.ok()?,
            ])
        };
        timeout(WAIT_LIMIT, both).await.ok().flatten().ok_or_else(Rejection::busy)
    }

    /// Reads a body of up to `limit` bytes. Memory is reserved as they arrive, so a mere announcement takes none.
    pub(super) async fn read(&self, body: Body, limit: usize) -> Result<(Bytes, Reservation<'_>), Rejection> {
        let too_large =
            || Rejection::too_large(format!("The request has more than {limit} bytes; send less at a time."));
        if body.size_hint().lower() > limit as u64 {
            return Err(too_large());
        }
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        let mut memory = Reservation { limits: self, bytes: 0 };
        while let Some(chunk) = chunks.next().await {
            let chunk =
                chunk.map_err(|_| Rejection::bad_request("The request's body is incomplete; send it again."))?;
            if bytes.len() + chunk.len() > limit {
                return Err(too_large());
            }
            memory.grow(chunk.len() * COPIES)?;
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.into(), memory))
    }
}

/// Returns for how many requests one counts. An answer with whole messages holds up to 20 MiB of them. A higher count
/// would not fit into what one user leaves to the others.
pub(super) fn turns(path: &[String]) -> u32 {
    match path.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["api", "queues", _, _, "get"] | ["messages", "export"] | ["message", "body"] => 2,
        _ => 1,
    }
}

/// A request's part of the memory budget. It is given back on drop.
pub(super) struct Reservation<'a> {
    limits: &'a Limits,
    bytes: usize,
}

impl Reservation<'_> {
    /// Reserves more. It does not wait, because requests that each hold a part would wait for each other.
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Rejection> {
        let before = self.charged();
        self.bytes += bytes;
        let more = self.charged() - before;
        let reserved = self.limits.reserved.fetch_add(more, Ordering::Relaxed) + more;
        if self.charged() > self.limits.budget {
            return Err(Rejection::too_large(format!(
                "The request needs more than the {} MiB that this broker has for requests; send it in parts, or give \
                 the broker more memory.",
                self.limits.budget >> 20
            )));
        }
        if more > 0 && reserved > self.limits.budget { Err(Rejection::busy()) } else { Ok(()) }
    }

    fn charged(&self) -> usize {
        self.bytes.saturating_sub(FREE_BYTES)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.limits.reserved.fetch_sub(self.charged(), Ordering::Relaxed);
    }
}

/// Estimates the memory of the objects and arrays that JSON is parsed to. Tiny objects take a hundred times their text.
pub(super) fn parsed_bytes(json: &[u8]) -> usize {
    let (mut total, mut in_string, mut bytes) = (0, false, json.iter().peekable());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' if in_string => _ = bytes.next(),
            _ if in_string => {}
            // These are a node of a map, the smallest vector, and a value in a vector that is half full.
            b'{' if bytes.peek() != Some(&&b'}') => total += 640,
            b'[' => total += 128,
            b',' => total += 64,
            _ => {}
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bodies_share_a_budget_and_small_ones_always_fit() {
        let limits = Limits::new(0);
        let read = |bytes: usize| limits.read(Body::from(vec![0_u8; bytes]), 4 << 20);
        assert_eq!(read(5 << 20).await.err().unwrap().status.as_u16(), 413);
        let (_, mut first) = read(4 << 20).await.unwrap();
        assert_eq!(read(4 << 20).await.err().unwrap().status.as_u16(), 503);
        assert_eq!(first.grow(8 << 20).unwrap_err().status.as_u16(), 413);
        assert!(read(1000).await.is_ok());
        drop(first);
        assert_eq!(limits.reserved.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn one_user_cannot_take_every_turn() {
        let (limits, mut held) = (Limits::new(0), Vec::new());
        while let Ok(permits) = limits.admit(&Arc::from("ann"), 1).await {
            held.push(permits);
        }
        assert_eq!(held.len(), 6);
        assert!(limits.admit(&Arc::from("bob"), 2).await.is_ok());
    }

    #[test]
    fn structure_costs_memory_unless_it_is_in_a_string() {
        assert_eq!(parsed_bytes(br#"[{"a":"\"{[,\\"},{}]"#), 128 + 640 + 64);
    }
}
