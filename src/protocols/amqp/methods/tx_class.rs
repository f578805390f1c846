//! The class `tx`: section 1.9. The broker hears nothing of a transaction before its commit.

use ferrymq_core::{Committed, Refusal, Session, Settlement, Transaction};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::Channel,
    codec::{TxCommitOk, TxRollbackOk, TxSelectOk},
    connection::Connection,
    counts::MessageCounter,
    fault::{Code, Exception, Stop},
    methods::basic_publish,
    transaction::OpenTransaction,
};

/// A rollback sorts all unsettled deliveries of its channel. This many deliveries count as one method towards the next
/// yield.
const DELIVERIES_A_METHOD: usize = 256;

/// `tx.select`
pub(crate) fn select<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Exception> {
    let channel = connection.channel(number)?;
    if channel.confirms.is_some() {
        return Err(Exception::precondition("cannot switch from confirm to tx mode"));
    }
    channel.transaction.get_or_insert_default();
    connection.send(number, TxSelectOk {});
    Ok(())
}

/// `tx.rollback`: what was acknowledged is unsettled again, and is not requeued.
pub(crate) fn roll_back<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Exception> {
    let channel = connection.channel(number)?;
    take(channel)?;
    channel.unsettled.roll_back();
    let work = u16::try_from(channel.unsettled.len() / DELIVERIES_A_METHOD).unwrap_or(u16::MAX);
    connection.methods_in_a_row += u32::from(work);
    connection.send(number, TxRollbackOk {});
    Ok(())
}

/// `tx.commit`
pub(crate) async fn commit<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Stop> {
    let channel = connection.channel(number)?;
    let OpenTransaction { publishes, mandatory, memory, .. } = take(channel)?;
    let mut settlements = channel.unsettled.begin_commit();
    let acknowledged = settlements.iter().filter(|(_, settlement)| *settlement == Settlement::Accept).count();
    // Until the answer: a client that gives up meanwhile was kept waiting by the broker.
    channel.unsettled.is_excused = true;
    // Settlements of log deliveries do not change the log. They only return credit to its consumers.
    for (id, settlement) in settlements.extract_if(.., |(id, _)| id.reader.is_some()) {
        connection.settle_later(settlement, |ids| ids.push(id));
    }
    let has_publishes = !publishes.is_empty();
    let answer = move |connection: &mut Connection<'_, S, T>, committed: Result<Committed, Refusal>| {
        let channel = connection.channel(number)?;
        channel.publishing = false;
        let settled = channel.unsettled.end_commit();
        // A worker tries again for as long as a queue is full, which must not use up the attempts of all that it has prefetched.
        // Other refusals count against the deliveries of the transaction alone, if it has any.
        channel.unsettled.is_excused =
            committed.as_ref().is_err_and(|refusal| settled > 0 || matches!(refusal, Refusal::Precondition { .. }));
        let Committed { unroutable } = committed.map_err(not_committed)?;
        let mut dropped = unroutable.len();
        for (_, message) in mandatory.into_iter().filter(|(position, _)| unroutable.binary_search(position).is_ok()) {
            basic_publish::return_unroutable(connection, number, message);
            dropped -= 1;
        }
        connection.peer.counted.add(MessageCounter::Dropped, dropped);
        connection.peer.counted.add(MessageCounter::Acknowledged, acknowledged);
        drop(memory);
        connection.send(number, TxCommitOk {});
        connection.settled(number, settled);
        connection.deliver_held(number);
        Ok(())
    };
    if !has_publishes && settlements.is_empty() {
        return answer(connection, Ok(Committed::default()));
    }
    connection.ask(number, connection.session.commit(Transaction { publishes, settlements }), answer).await?;
    if has_publishes && connection.channels.is_busy(number) {
        connection.channel(number)?.publishing = true;
        connection.notify_of_alarm();
    }
    Ok(())
}

/// Returns the open transaction, and begins the next.
fn take(channel: &mut Channel) -> Result<OpenTransaction, Exception> {
    let open = channel.transaction.as_deref_mut();
    open.map(std::mem::take).ok_or_else(|| Exception::precondition("channel is not transactional"))
}

/// Clients treat a closed channel as a rollback, so an unknown outcome closes the connection.
fn not_committed(refusal: Refusal) -> Exception {
    match refusal {
        Refusal::Unavailable { reason } => {
            let sentence = format!("the commit is not confirmed: {reason}");
            Exception::new(Code::InternalError, sentence)
        }
        refusal => refusal.into(),
    }
}
