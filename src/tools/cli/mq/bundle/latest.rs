//! Keeps the tail of a log and the latest events. With a limit, Kubernetes returns the beginning of both.

use std::{cmp::Reverse, collections::VecDeque, io, pin::pin};

use futures::{AsyncRead, AsyncReadExt};
use k8s_openapi::{api::core::v1::Event, jiff::Timestamp};

/// Returns at most the last `most` bytes of `text`, and the number of bytes omitted.
pub(super) async fn end_of(text: impl AsyncRead, most: usize) -> io::Result<(String, usize)> {
    let mut text = pin!(text);
    let mut end = VecDeque::<u8>::new();
    let mut piece = vec![0_u8; 64 << 10];
    let mut all = 0_usize;
    loop {
        let count = text.read(&mut piece).await?;
        if count == 0 {
            break;
        }
        all = all.saturating_add(count);
        end.extend(piece.iter().take(count));
        let surplus = end.len().saturating_sub(most);
        end.drain(..surplus);
    }
    // Drop a partial first line, because a fragment of a secret would not be redacted.
    if all > most {
        while end.pop_front().is_some_and(|byte| byte != b'\n') {}
    }
    let left_out = all.saturating_sub(end.len());
    Ok((String::from_utf8_lossy(end.make_contiguous()).into_owned(), left_out))
}

/// Keeps the latest `most` events, newest first. Returns how many were dropped.
pub(super) fn keep_latest(events: &mut Vec<Event>, most: usize) -> usize {
    let surplus = events.len().saturating_sub(most);
    events.sort_by_key(|event| Reverse(last_seen(event)));
    events.truncate(most);
    surplus
}

/// Which field holds an event's time depends on who wrote the event.
fn last_seen(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref()).map(|time| time.0);
    let last = event.last_timestamp.as_ref().map(|time| time.0);
    series.max(last).max(event.metadata.creation_timestamp.as_ref().map(|time| time.0))
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn of_a_long_log_the_last_whole_lines_are_kept() {
        let log = format!("{}the end\n", "all is well\n".repeat(10_000));
        assert_eq!(end_of(log.as_bytes(), 25).await.unwrap(), ("all is well\nthe end\n".to_owned(), log.len() - 20));
        assert_eq!(end_of(log.as_bytes(), log.len()).await.unwrap(), (log.clone(), 0));
    }

    #[test]
    fn of_many_events_those_are_kept_that_were_seen_last() {
        let made =
            |name: &str, time: &str| json!({"name": name, "creationTimestamp": format!("2026-11-22T{time}:00Z")});
        let events = json!([
            {"metadata": made("a", "11:00"), "involvedObject": {}},
            {"metadata": made("b", "10:00"), "involvedObject": {}, "lastTimestamp": "2026-11-22T12:00:00Z"},
            {"metadata": made("c", "11:30"), "involvedObject": {}},
        ]);
        let mut events: Vec<Event> = serde_json::from_value(events).unwrap();
        assert_eq!(keep_latest(&mut events, 2), 1);
        assert_eq!(events.iter().map(|event| event.name_any()).collect::<Vec<_>>(), ["b", "c"]);
    }
}
