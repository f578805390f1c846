//! Notes a gap in the archive while its closing base is written. The base records the gap only when it is finished,
//! which may take hours.

use std::pin::pin;

use ferrymq_archive::GapNote;
use tokio::time::sleep;

use super::{archive_client::ArchiveClient, base::PAUSE};

/// Notes a gap and waits for its `base`. Retries the note meanwhile, because the archive is usually unreachable when a
/// gap starts. The base proceeds without the note, and only the base reports the archive's health.
pub(super) async fn note_during<T>(
    contact: &ArchiveClient,
    group: u32,
    note: GapNote,
    base: impl Future<Output = T>,
) -> T {
    // Always try once first, because the base may fail every time before the note is written.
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

/// Returns whether the note was stored. It bypasses the rate limit, because lack of bandwidth may have caused the gap.
async fn try_to_note(contact: &ArchiveClient, group: u32, note: GapNote) -> bool {
    let Ok(archive) = contact.archive().await else { return false };
    let put = archive.note_gap(group, &note).await;
    if let Err(error) = &put {
        tracing::debug!(shard = group, %error, "that the archive has a gap is not noted in it yet");
    }
    put.is_ok()
}
