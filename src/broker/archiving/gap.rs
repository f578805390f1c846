//! A gap is noted in the archive while the base is made that ends it: that says so only when it is finished, after hours maybe.

use std::pin::pin;

use ferrymq_archive::GapNote;
use tokio::time::sleep;

use super::{base::PAUSE, contact::Contact};

/// Notes a gap, and waits for its base. The note is tried again meanwhile: the archive is away as a rule when a gap begins. The
/// base goes on without it, and is what tells how it is with the archive.
pub(super) async fn note_during<T>(contact: &Contact, group: u32, note: GapNote, base: impl Future<Output = T>) -> T {
    // Once in any case: a base may fail sooner than this is written, and each time.
    if try_to_note(contact, group, note).await {
        return base.await;
    }
    let noted = async {
        loop {
            sleep(PAUSE).await;
            if try_to_note(contact, group, note).await {
                break;
            }
        }
    };
    let mut base = pin!(base);
    tokio::select! {
        biased;
        written = &mut base => return written,
        () = noted => {}
    }
    base.await
}

/// Returns whether the note is there. It waits for no bandwidth: the gap may have come for want of that.
async fn try_to_note(contact: &Contact, group: u32, note: GapNote) -> bool {
    let Ok(archive) = contact.archive().await else { return false };
    let put = archive.note_gap(group, &note).await;
    if let Err(error) = &put {
        tracing::debug!(shard = group, %error, "that the archive has a gap is not noted in it yet");
    }
    put.is_ok()
}
