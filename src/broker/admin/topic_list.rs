//! The list of all topics, which the operator follows.

use std::{num::NonZeroUsize, ops::Bound, time::Duration};

use ferrymq_catalogue::Catalogue;
use ferrymq_core::Refusal;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Admin, TopicRefusal, TopicView};

/// How long it takes at most until somebody who waits for a change is answered.
const TELL_WITHIN: Duration = Duration::from_secs(5);
/// How long after one look for changes the next one is.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// How long others have the catalogue between two comparisons. Its lock is not fair: who takes it again at once keeps it.
const LEFT_TO_OTHERS: Duration = Duration::from_millis(1);

/// All topics.
#[derive(Debug, Clone)]
pub struct TopicList {
    /// Another one after a topic was declared, removed, or changed by a protocol.
    pub version: String,
    /// As they are.
    pub topics: Vec<TopicView>,
    /// There are more after the last of them.
    pub more: bool,
}

/// A part of all topics, in the order of their virtual hosts and names.
#[derive(Debug, Clone, Default)]
pub struct TopicPage {
    /// Virtual host and name of the topic that it begins after; none: with the first one.
    pub after: Option<(String, String)>,
    /// The most topics of it; none: all.
    pub limit: Option<NonZeroUsize>,
}

impl Admin {
    pub(crate) async fn topic_list(&self, page: TopicPage) -> Result<TopicList, TopicRefusal> {
        // Who finds a topic with an earlier owner takes it over, and declares again what that one had.
        self.catalogue.catch_up_unless_cut_off().await?;
        self.compare_topics().await?;
        let begin = page.after.map_or(Bound::Unbounded, Bound::Excluded);
        let limit = page.limit.map_or(usize::MAX, NonZeroUsize::get);
        let (specs, more, version) = self.catalogue.read(|catalogue| {
            let mut rest = catalogue.records.topics.range((begin, Bound::Unbounded));
            let specs = rest.by_ref().take(limit).map(|(_, record)| record.spec.clone()).collect::<Vec<_>>();
            (specs, rest.next().is_some(), catalogue.topics_version())
        })?;
        Ok(TopicList { version: version_text(version), topics: self.topic_views(specs).await?, more })
    }

    /// A part of the topics as soon as the version of all is not this one any more.
    pub(crate) async fn topic_list_after(&self, version: &str, page: TopicPage) -> Result<TopicList, TopicRefusal> {
        let until = Instant::now() + TELL_WITHIN;
        let Some(open) = self.catalogue.replica.get() else { return self.topic_list(page).await };
        let mut applied = open.applied.clone();
        loop {
            applied.borrow_and_update();
            self.compare_topics().await?;
            let now = self.catalogue.read(Catalogue::topics_version)?;
            if version_text(now) != version || Instant::now() >= until {
                return self.topic_list(page).await;
            }
            // However much clients declare, topics are compared only twice a second.
            sleep(LOOK_AGAIN).await;
            let _ = timeout_at(until, applied.changed()).await;
        }
    }

    /// Compares the topics that have changed, a few at a time: all have after a start, or when an exchange goes that all are
    /// bound to.
    async fn compare_topics(&self) -> Result<(), Refusal> {
        let mut first = (String::new(), String::new());
        while let Some(next) = self.catalogue.read(|catalogue| catalogue.compare_topics_from(first))? {
            first = next;
            sleep(LEFT_TO_OTHERS).await;
        }
        Ok(())
    }
}

fn version_text(version: u64) -> String {
    format!("{version:016x}")
}
