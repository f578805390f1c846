//! What a page says after an action. The address carries a word and two counts, so a link cannot choose the text.

use axum::response::{IntoResponse, Redirect, Response};

use super::{format::counted, url::Url};
use crate::diagnosis::Severity;

/// The parameter that carries a notice, such as `moved.7.3`.
pub(super) const KEY: &str = "notice";

/// Sends the browser on, so that reloading does not repeat the action.
pub(super) fn redirect(to: Url, notice: &str) -> Response {
    Redirect::to(&to.with(KEY, notice).to_string()).into_response()
}

/// Returns what a notice says, if it is one.
pub(super) fn text(notice: &str) -> Option<(Severity, String)> {
    let sentence = match notice {
        "published" => "The message was published and confirmed.",
        "purged" => "The queue's ready messages were removed.",
        "queue-deleted" => "The queue was deleted.",
        "closed" => "The connection was closed.",
        "unselected" => return Some((Severity::Neutral, "Select at least one message first.".to_owned())),
        _ => return of_messages(notice),
    };
    Some((Severity::Good, sentence.to_owned()))
}

fn of_messages(notice: &str) -> Option<(Severity, String)> {
    let (verb, counts) = notice.split_once('.')?;
    let verb = ["retried", "moved", "copied", "deleted"].into_iter().find(|known| *known == verb)?;
    let (done, gone) = counts.split_once('.')?;
    let (done, gone): (u16, u16) = (done.parse().ok()?, gone.parse().ok()?);
    let sentence = format!("You {verb} {}.", counted(done.into(), "message"));
    Some(match gone {
        0 => (Severity::Good, sentence),
        _ => (Severity::Warning, format!("{sentence} Another {gone} had left the queue or gone to a consumer.")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_cannot_choose_the_text() {
        assert_eq!(text("moved.1.0").unwrap().1, "You moved 1 message.");
        for forged in ["", "Call us", "lost.1.0", "moved.all.0", "moved.1.0 Call us", "moved.5551234567.0"] {
            assert_eq!(text(forged), None);
        }
    }
}
