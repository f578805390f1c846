//! Searches an archive for the data from which a new cluster is restored.

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use super::{ArchiveOpener, Backups, Found, SourceError, find_in};
use crate::lifecycle::{FormError, RestoreOrder};

/// Delay before a failed search is retried. The archive may have been repaired.
const AGAIN: Duration = Duration::from_secs(5);
/// How long a result stays valid: the source cluster may archive more, and prune, while this one waits for its brokers.
/// It counts from the end of the search, which may itself take longer, and is well above the operator's retry interval.
const GOOD_FOR: Duration = Duration::from_secs(120);

/// A search.
pub(crate) struct Search {
    order: RestoreOrder,
    is_running: bool,
    /// The last result, and when the search ended or a part of the result was last written.
    ended: Option<(Instant, Result<Found, Arc<SourceError>>)>,
}

impl Search {
    /// Returns the search for `order`, reusing the existing one if it matches.
    fn of<'a>(search: &'a mut Option<Self>, order: &RestoreOrder) -> &'a mut Self {
        if search.as_ref().is_some_and(|known| known.order != *order) {
            *search = None;
        }
        search.get_or_insert_with(|| Self { order: order.clone(), is_running: false, ended: None })
    }
}

impl Backups {
    /// Returns the data to restore from. It does not wait for the archive, so the caller must poll. An error is
    /// repeated until a search succeeds or fails differently.
    pub(crate) fn find_source(self: &Arc<Self>, order: &RestoreOrder) -> Result<Found, FormError> {
        let archive = self.local.settings.restore_from.clone().ok_or(FormError::NoSource)?;
        let mut search = self.search.lock().unwrap_or_else(PoisonError::into_inner);
        let search = Search::of(&mut search, order);
        search.ended.take_if(|(at, found)| found.is_ok() && at.elapsed() >= GOOD_FOR);
        let is_due = match &search.ended {
            None => true,
            Some((_, Ok(_))) => false,
            Some((at, Err(_))) => at.elapsed() >= AGAIN,
        };
        if is_due && !search.is_running {
            search.is_running = true;
            self.search(archive, order.clone());
        }
        match &search.ended {
            None => Err(FormError::NotYet("the archive is being read".into())),
            Some((_, Ok(found))) => Ok(found.clone()),
            Some((_, Err(error))) => Err(FormError::Restore(error.clone())),
        }
    }

    /// Extends the result's validity after a part of its catalogue was written. A new search may find a different
    /// catalogue and restart at its first part, so a large one might never be finished.
    pub(crate) fn keep_source(&self) {
        let mut search = self.search.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Search { ended: Some((at, Ok(_))), .. }) = search.as_mut() {
            *at = Instant::now();
        }
    }

    /// Frees the result, which holds a whole catalogue, once any node has formed the cluster, whether or not the caller
    /// asks again.
    pub(crate) fn forget_source_if_formed(&self) {
        if matches!(self.catalogue.read(|catalogue| catalogue.is_formed()), Ok(true)) {
            *self.search.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    fn search(self: &Arc<Self>, archive: ArchiveOpener, order: RestoreOrder) {
        let this = Arc::downgrade(self);
        self.local.spawn(async move {
            let found = find_in(&archive, &order.target, order.allow_partial).await.map_err(Arc::new);
            let Some(this) = this.upgrade() else { return };
            let mut search = this.search.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(search) = search.as_mut().filter(|known| known.order == order) {
                (search.is_running, search.ended) = (false, Some((Instant::now(), found)));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ferrymq_catalogue::Restoration;
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        archiving::RestoreTarget,
        identity::Membership,
        lifecycle::{FirstNode, Formation},
        node::{
            Parts,
            fixture::{catalogue_of, form_with_queue, lead_catalogue, node_with, settings, until},
        },
        settings::Settings,
    };

    const ORDER: RestoreOrder = RestoreOrder { target: RestoreTarget::Latest, allow_partial: false };

    /// A node that found a catalogue so long ago, which takes several commands. Its archive cannot be opened any more.
    async fn having_found(ago: Duration) -> Arc<Parts> {
        let restore_from = Some(ArchiveOpener::new(|| Err("it is away".to_owned())));
        let node = node_with(Settings { restore_from, ..settings(&SimulatedDisk::new(1)) }).await;
        let restoration = Restoration {
            cluster: "shop/orders/1".into(),
            what: "all that is archived".into(),
            allow_partial: false,
            shards: 0,
            left: BTreeMap::new(),
            missing: Vec::new(),
            problems: BTreeMap::new(),
        };
        // Of a format that is known, and damaged.
        let saved = [vec![1_u8], vec![u8::MAX; 1 << 20]].concat();
        let found = Found { saved: saved.into(), first_node: 1, restoration, made_of: None };
        let ended = Some((Instant::now() - ago, Ok(found)));
        *node.backups.search.lock().unwrap() = Some(Search { order: ORDER, is_running: false, ended });
        node
    }

    #[tokio::test]
    async fn what_was_found_long_ago_is_not_used_and_the_archive_is_read_again() {
        let node = having_found(GOOD_FOR / 2).await;
        assert!(node.backups.find_source(&ORDER).is_ok());

        let node = having_found(GOOD_FOR).await;
        assert!(matches!(node.backups.find_source(&ORDER), Err(FormError::NotYet(_))));
        until(|| matches!(node.backups.find_source(&ORDER), Err(FormError::Restore(_)))).await;
    }

    #[tokio::test]
    async fn what_was_found_stays_good_while_its_parts_are_written() {
        let node = having_found(GOOD_FOR / 2).await;
        node.local
            .set_membership(Membership { cluster_id: "test".into(), node: 1, peers: vec![(1, 0)] })
            .await
            .unwrap();
        catalogue_of(&node).await;
        lead_catalogue(&node).await;
        let nodes = vec![FirstNode { ordinal: 0, uuid: node.local.identity().uuid, zone: None }];
        let formation =
            Formation { cluster_id: "test".into(), nodes, default_mirrors: 1, users: Vec::new(), restore: Some(ORDER) };
        let asked = Instant::now();
        // Its parts are taken, though they make no catalogue.
        let formed = node.lifecycle.form(formation).await;
        let since =
            node.backups.search.lock().unwrap().as_ref().and_then(|search| search.ended.as_ref()).map(|(at, _)| *at);
        assert!(since >= Some(asked), "{formed:?}");
    }

    #[tokio::test]
    async fn what_was_found_is_let_go_of_once_the_cluster_is_formed() {
        let node = having_found(Duration::ZERO).await;
        catalogue_of(&node).await;
        node.backups.forget_source_if_formed();
        assert!(node.backups.find_source(&ORDER).is_ok());
        form_with_queue(&node, None);
        node.local.spawn(node.lifecycle.clone().keep_tables_small());
        until(|| node.backups.search.lock().unwrap().is_none()).await;
    }
}
