//! The list of all topics, which the operator watches.

use std::{num::NonZeroUsize, ops::Bound, time::Duration};

use ferrymq_catalogue::Catalogue;
use ferrymq_core::Refusal;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Admin, TopicRefusal, TopicView};

/// The maximum duration of a long poll.
const TELL_WITHIN: Duration = Duration::from_secs(5);
/// The delay between two checks for changes.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// The pause between two comparisons, to let others use the catalogue. Its lock is not fair, so relocking at once would
/// starve them.
const LEFT_TO_OTHERS: Duration = Duration::from_millis(1);

/// All topics.
#[derive(Debug, Clone)]
pub struct TopicList {
    /// Changes when a topic is declared, removed, or changed through a protocol.
    pub version: String,
    /// The topics' current state.
    pub topics: Vec<TopicView>,
    /// More topics follow this page.
    pub more: bool,
}

/// A page of topics, ordered by virtual host and name.
#[derive(Debug, Clone, Default)]
pub struct TopicPage {
    /// The virtual host and name of the topic after which the page starts; `None` starts at the first.
    pub after: Option<(String, String)>,
    /// The maximum number of topics; `None` means all.
    pub limit: Option<NonZeroUsize>,
}

impl Admin {
    pub(crate) async fn topic_list(&self, page: TopicPage) -> Result<TopicList, TopicRefusal> {
        // A caller that sees a topic with an earlier owner takes it over, and repeats that owner's declaration.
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

    /// Returns a page of topics as soon as the list's version differs from `version`, or the long poll times out.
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

    /// Compares the changed topics, a few at a time. All count as changed after a start, or when an exchange that all
    /// are bound to is deleted.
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
