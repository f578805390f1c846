//! A connection's pending requests (at most one per channel), and the answers that are not handled yet.

use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use ferrymq_core::is_mostly_empty;

/// The capacity that the lists retain. It is not accounted for, and a larger one would outlast the channels that needed
/// it.
const ROOM: usize = 32;

/// A pending request.
type Request<'a, A> = Pin<Box<dyn Future<Output = A> + Send + 'a>>;

/// Requests and answers, each with the number of its channel.
pub(crate) struct Requests<'a, A> {
    /// A request that may be abandoned carries the answer to use in that case.
    waiting: Vec<(u16, Request<'a, A>, Option<A>)>,
    answered: VecDeque<(u16, A)>,
}

impl<A> Default for Requests<'_, A> {
    fn default() -> Self {
        Self { waiting: Vec::new(), answered: VecDeque::new() }
    }
}

impl<'a, A> Requests<'a, A> {
    pub(crate) fn push(&mut self, number: u16, request: Request<'a, A>, given_up: Option<A>) {
        self.waiting.push((number, request, given_up));
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a request is pending on a channel for which `is_such` is true.
    pub(crate) fn waits_on(&self, is_such: impl Fn(u16) -> bool) -> bool {
        self.waiting.iter().any(|(number, ..)| is_such(*number))
    }

    /// Whether any pending request may be abandoned.
    pub(crate) fn can_give_up(&self) -> bool {
        self.waiting.iter().any(|(.., given_up)| given_up.is_some())
    }

    /// Drops all requests that may be abandoned. They count as answered.
    pub(crate) fn give_up(&mut self) {
        self.waiting.retain_mut(|(number, _, given_up)| {
            let Some(answer) = given_up.take() else { return true };
            self.answered.push_back((*number, answer));
            false
        });
    }

    /// Polls the pending requests. Returns whether any completed in this call.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let (mut at, before) = (0, self.answered.len());
        while let Some((number, request, _)) = self.waiting.get_mut(at) {
            match request.as_mut().poll(cx) {
                Poll::Pending => at += 1,
                Poll::Ready(answer) => {
                    self.answered.push_back((*number, answer));
                    drop(self.waiting.swap_remove(at));
                }
            }
        }
        self.answered.len() > before
    }

    pub(crate) fn has_answers(&self) -> bool {
        !self.answered.is_empty()
    }

    /// Takes the oldest answer.
    pub(crate) fn next_answer(&mut self) -> Option<(u16, A)> {
        let answer = self.answered.pop_front()?;
        if is_mostly_empty(self.waiting.len(), self.waiting.capacity()) {
            self.waiting.shrink_to(ROOM);
        }
        if is_mostly_empty(self.answered.len(), self.answered.capacity()) {
            self.answered.shrink_to(ROOM);
        }
        Some(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::ready, task::Waker};

    use super::*;

    #[test]
    fn no_room_is_kept_for_requests_that_waited_once() {
        let mut requests = Requests::<'_, u16>::default();
        for number in 1..=2047_u16 {
            requests.push(number, Box::pin(ready(number)), None);
        }
        assert!(requests.poll(&mut Context::from_waker(Waker::noop())));
        let answers = std::iter::from_fn(|| requests.next_answer());
        assert_eq!(answers.filter(|(number, answer)| number == answer).count(), 2047);
        assert!(requests.waiting.capacity() <= ROOM && requests.answered.capacity() <= ROOM);
    }
}
