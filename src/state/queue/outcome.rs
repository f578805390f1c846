//! A shard's reply to each request of an entry.

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader, Write};

use crate::{
    CommandResult, QueueId,
    command::queue_id,
    values::{read_value, write_value},
};

/// The outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect, now or earlier.
    Applied,
    /// It took effect, now or earlier, except for messages to these deleted queues. If the request is a retry, the
    /// messages may have been stored before their queue was deleted.
    Missed {
        /// The queues.
        queues: Vec<QueueId>,
    },
    /// It took effect, now or earlier, and some of its commands have results. Only commands of level 9 have any.
    Answered {
        /// The deleted queues, as in [`Outcome::Missed`]; usually none.
        missed: Vec<QueueId>,
        /// The results, which are the same for every retry of the request.
        results: Vec<CommandResult>,
    },
    /// It arrived too early: request `expected` must be applied first.
    OutOfOrder {
        /// The next sequence that the shard expects.
        expected: u64,
    },
    /// A later run of its node is known: it has no effect, now or later.
    Earlier {
        /// That run.
        than: u64,
    },
}

pub(crate) fn encode_outcomes(outcomes: &[Outcome]) -> Bytes {
    let mut out = BytesMut::with_capacity(outcomes.len() * 9);
    for outcome in outcomes {
        match outcome {
            Outcome::Applied => out.write_u8(0),
            Outcome::OutOfOrder { expected } => {
                out.write_u8(1);
                out.write_u64(*expected);
            }
            Outcome::Missed { queues } => {
                out.write_u8(2);
                out.write_u32(u32::try_from(queues.len()).unwrap_or(u32::MAX));
                queues.iter().for_each(|queue| out.write_u64(queue.get()));
            }
            Outcome::Earlier { than } => {
                out.write_u8(3);
                out.write_u64(*than);
            }
            Outcome::Answered { missed, results } => {
                out.write_u8(4);
                write_value(&(missed, results), &mut out);
            }
        }
    }
    out.freeze()
}

/// Decodes the reply from applying an entry into the outcomes of its requests, in order.
///
/// # Errors
///
/// [`Malformed`] if `reply` is not such a reply.
pub fn decode_outcomes(reply: Bytes) -> Result<Vec<Outcome>, Malformed> {
    let mut from = Reader::new(reply);
    let mut outcomes = Vec::new();
    while !from.is_empty() {
        outcomes.push(match from.u8("outcome")? {
            0 => Outcome::Applied,
            1 => Outcome::OutOfOrder { expected: from.u64("expected")? },
            2 => {
                let queues = (0..from.u32("queues")?).map(|_| queue_id(&mut from)).collect::<Result<_, _>>()?;
                Outcome::Missed { queues }
            }
            3 => Outcome::Earlier { than: from.u64("run")? },
            4 => read_value(&mut from, "results").map(|(missed, results)| Outcome::Answered { missed, results })?,
            value => return Err(Malformed::Unknown { field: "outcome", value: value.into() }),
        });
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_read_as_they_were_written() {
        let missed = Outcome::Missed { queues: vec![QueueId::MIN, QueueId::MAX] };
        let earlier = Outcome::Earlier { than: 9 };
        let outcomes = [Outcome::Applied, Outcome::OutOfOrder { expected: 7 }, missed, earlier, Outcome::Applied];
        assert_eq!(decode_outcomes(encode_outcomes(&outcomes)), Ok(outcomes.to_vec()));
    }
}
