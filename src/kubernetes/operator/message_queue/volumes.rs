//! Expands volumes: the operator raises the claims' requests, and their storage class does the rest while brokers keep
//! running. A claim that a StatefulSet creates before it is recreated (`outgrown.rs`) still has the template's size,
//! and is expanded in the same way.

use std::collections::BTreeSet;

use ferrymq_admin_api::{ClusterStatus, DiskUse, NodeView, Phase, ShardView};
use ferrymq_api::{Cluster, MessageQueue};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use serde_json::json;

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{act::Done, dereference::Observed},
    names::{self, ASKED_SIZE_ANNOTATION},
    quantity,
};

/// The disk usage, in percent, at which a disk is reported; with `autoGrow` its volume grows.
const FILLING_PERCENT: u64 = 80;

/// The maximum usage of a volume, in percent, after it takes its share of the current data.
const FITS_PERCENT: u64 = 80;

/// With less than this free a broker holds back publishers: two segments of its journal, which is more than a fifth of a small disk.
const RESERVED_BYTES: u64 = 128 << 20;

/// A disk with less free space than this is also reported, or grows, before publishers are held back.
const LEAST_FREE_BYTES: u64 = 2 * RESERVED_BYTES;

/// The space that the journal of a broker without messages can use: one segment, which is too little to clean, the
/// active one, and the next one.
const EMPTY_BYTES: u64 = 192 << 20;

/// On a disk of no more than this, publishers can be held back for good though every queue is empty.
const CRAMPED_BYTES: u64 = EMPTY_BYTES + RESERVED_BYTES;

/// The smallest volume that is sure to leave more than `CRAMPED_BYTES`. A file system takes up to 64 MiB of such a
/// small volume.
pub(super) const LEAST_SIZE_BYTES: u64 = 512 << 20;

/// The desired volume size: the spec's, or the size reached by automatic growth.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    /// The size as a Kubernetes quantity.
    pub(crate) text: String,
}

impl Size {
    fn of(bytes: u64) -> Self {
        const MEBI: u64 = 1 << 20;
        let mebi = bytes.div_ceil(MEBI);
        let text = if mebi.is_multiple_of(1024) { format!("{}Gi", mebi / 1024) } else { format!("{mebi}Mi") };
        Self { bytes: mebi.saturating_mul(MEBI), text }
    }

    /// Whether `bytes` exceeds this size rounded up to a whole MiB. A volume that grew automatically to a limit like
    /// `100G` is rounded that way.
    pub(super) fn is_exceeded_by(&self, bytes: u64) -> bool {
        bytes > Self::of(self.bytes).bytes
    }
}

/// Returns the currently desired volume size.
pub(crate) fn wanted(cluster: &Cluster, observed: &Observed) -> Size {
    let asked = Size { bytes: cluster.storage.bytes, text: cluster.storage.size.0.clone() };
    let Some(limit) = cluster.storage.grow_limit else { return asked };
    let largest = observed.claims.values().filter_map(requested).max().unwrap_or_default().min(limit);
    let now = asked.bytes.max(largest);
    // Do not grow again until the previous expansion has finished.
    let has_grown = |ordinal: &u32| observed.claims.get(ordinal).and_then(capacity).is_some_and(|has| has >= now);
    let full = filling(observed).map(|(ordinal, _)| ordinal).filter(has_grown);
    // Grow by half of the actual volume size: storage with a minimum size provides much more than was requested.
    let from = full.filter_map(|ordinal| volume_bytes(observed, ordinal)).max();
    let bytes = from.map_or(now, |from| rounded_up(from.saturating_add(from / 2)).min(limit));
    if bytes == asked.bytes { asked } else { Size::of(bytes) }
}

/// Rounds up to whole GiB, as clouds do. Less than 1 GiB is unchanged: if the storage cannot provide so little, the
/// claim shows that from the start.
fn rounded_up(bytes: u64) -> u64 {
    const GIBI: u64 = 1 << 30;
    if bytes < GIBI { bytes } else { bytes.div_ceil(GIBI).saturating_mul(GIBI) }
}

/// Returns a broker's disk usage, if the disk is dedicated to it. A disk much larger than its claim is shared, and its
/// usage says nothing about the broker. An expanded claim may report the requested size rather than what the storage
/// rounded it up to.
pub(crate) fn own_disk(observed: &Observed, ordinal: u32) -> Option<DiskUse> {
    let most = rounded_up(observed.claims.get(&ordinal).and_then(capacity)?);
    let disk = observed.node(ordinal)?.disk?;
    (disk.capacity_bytes <= most.saturating_add(most / 10)).then_some(disk)
}

/// Returns the volume size of a broker's dedicated disk: the claim's capacity, unless the disk shows that it was
/// rounded up.
fn volume_bytes(observed: &Observed, ordinal: u32) -> Option<u64> {
    let claimed = observed.claims.get(&ordinal).and_then(capacity)?;
    Some(if own_disk(observed, ordinal)?.capacity_bytes > claimed { rounded_up(claimed) } else { claimed })
}

/// Returns the total bytes used on the dedicated disks of `members`. A member that holds shards but whose usage is
/// unknown counts as the fullest: its mirrors need space wherever they go, and waiting for it would block the removal
/// of a dead broker.
pub(super) fn used_by(members: &BTreeSet<u32>, observed: &Observed) -> u64 {
    let (fullest, holders) = (most_used(members.iter().copied(), observed), holders(observed));
    let counted = |ordinal: u32| {
        if holders.contains(&ordinal) && !shows_its_share(observed, ordinal) {
            return fullest;
        }
        own_disk(observed, ordinal).map_or(0, |disk| disk.used_bytes)
    };
    members.iter().copied().map(counted).fold(0, u64::saturating_add)
}

/// Returns the highest usage, in bytes, that any of `brokers` reports for a dedicated disk.
pub(super) fn most_used(brokers: impl Iterator<Item = u32>, observed: &Observed) -> u64 {
    brokers.filter_map(|ordinal| own_disk(observed, ordinal)).map(|disk| disk.used_bytes).max().unwrap_or_default()
}

/// Whether no broker reports a usage from which the others' could be estimated. A dedicated disk is not required,
/// because nothing more is ever known about a shared one.
pub(super) fn is_use_unknown(observed: &Observed) -> bool {
    let holders = holders(observed);
    let counts = |ordinal: u32| holders.is_empty() || holders.contains(&ordinal);
    !observed.brokers.keys().any(|ordinal| counts(*ordinal) && shows_its_share(observed, *ordinal))
}

/// The members that hold shards or are assigned some.
fn holders(observed: &Observed) -> BTreeSet<u32> {
    let nodes = observed.view.iter().flat_map(|view| &view.nodes);
    nodes.filter(|node| node.replicas > 0).map(|node| node.ordinal).collect()
}

/// Whether a broker answers and is not waiting to be refilled.
fn shows_its_share(observed: &Observed, ordinal: u32) -> bool {
    match (observed.node(ordinal).map(|node| node.phase), &observed.view) {
        (None | Some(Phase::Unformed), _) => false,
        (Some(phase), None) => phase != Phase::Joining,
        (Some(_), Some(view)) => !view.nodes.iter().any(|node| node.ordinal == ordinal && lacks_mirror(node, view)),
    }
}

/// Whether a member lacks a queue shard assigned to it, according to the shard's leader. A shard that is moving to it
/// counts at its source.
fn lacks_mirror(node: &NodeView, view: &ClusterStatus) -> bool {
    let moves = |shard: &ShardView| {
        let mut others = view.nodes.iter().filter(|other| other.ordinal != node.ordinal);
        others.any(|other| shard.voters.contains(&other.id) && !shard.placed_on.contains(&other.id))
    };
    let mut led = view.shards.iter().filter(|shard| shard.id != 0 && shard.leader.is_some());
    led.any(|shard| shard.placed_on.contains(&node.id) && !shard.in_sync.contains(&node.id) && !moves(shard))
}

/// Returns the size of a broker's dedicated disk. For an unresponsive broker, assumes the smallest disk-to-claim ratio
/// among the others or, if it has no volume, the smallest disk.
pub(super) fn disk_bytes(observed: &Observed, ordinal: u32) -> Option<u64> {
    if observed.node(ordinal).is_some() {
        return own_disk(observed, ordinal).map(|disk| disk.capacity_bytes);
    }
    let claimed = |ordinal: u32| observed.claims.get(&ordinal).and_then(capacity).map(u128::from);
    let each = observed.brokers.keys().filter_map(|other| {
        let (disk, of_other) = (own_disk(observed, *other)?, claimed(*other)?);
        let scaled = u128::from(disk.capacity_bytes) * claimed(ordinal).unwrap_or(of_other);
        u64::try_from(scaled.checked_div(of_other)?).ok()
    });
    each.min()
}

/// Returns the usable bytes of a volume of `size`, assuming the same proportion of file system overhead as on the
/// existing volumes.
pub(crate) fn usable(size: &Size, observed: &Observed) -> u64 {
    let each = observed.claims.keys().filter_map(|ordinal| {
        let scaled = u128::from(size.bytes) * u128::from(own_disk(observed, *ordinal)?.capacity_bytes);
        u64::try_from(scaled.checked_div(u128::from(volume_bytes(observed, *ordinal)?))?).ok()
    });
    each.fold(size.bytes, u64::min)
}

/// How many bytes a disk of `capacity_bytes` may hold after volumes shrink or brokers are removed. Its broker must
/// still accept messages.
pub(super) fn room(capacity_bytes: u64) -> u64 {
    (capacity_bytes.saturating_mul(FITS_PERCENT) / 100).min(capacity_bytes.saturating_sub(RESERVED_BYTES))
}

/// Brokers whose disks are nearly full, or too small however little is on them.
pub(super) fn filling(observed: &Observed) -> impl Iterator<Item = (u32, DiskUse)> + '_ {
    let disks = observed.brokers.keys().filter_map(|ordinal| Some((*ordinal, own_disk(observed, *ordinal)?)));
    disks.filter(|(_, disk)| {
        disk.used_bytes.saturating_mul(100) >= disk.capacity_bytes.saturating_mul(FILLING_PERCENT)
            || has_little_free(disk)
            || is_cramped(disk)
    })
}

/// Brokers whose disks are much larger than their claims, yet about to cause backpressure. Their volumes are not
/// expanded, because that adds no space on a shared disk.
fn running_out(observed: &Observed) -> impl Iterator<Item = (u32, DiskUse)> + '_ {
    let sized = observed.claims.iter().filter(|(_, claim)| capacity(claim).is_some());
    let disks = sized.filter_map(|(ordinal, _)| Some((*ordinal, observed.node(*ordinal)?.disk?)));
    disks.filter(|(ordinal, disk)| has_little_free(disk) && own_disk(observed, *ordinal).is_none())
}

fn has_little_free(disk: &DiskUse) -> bool {
    disk.capacity_bytes.saturating_sub(disk.used_bytes) < LEAST_FREE_BYTES
}

fn is_cramped(disk: &DiskUse) -> bool {
    disk.capacity_bytes <= CRAMPED_BYTES
}

/// Returns a message, with advice, about a broker whose disk is too small to work. It uses the disk size rather than
/// the spec, because storage may provide more than requested.
fn cramped(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let (ordinal, disk) = filling(observed).find(|(_, disk)| is_cramped(disk))?;
    let field = if cluster.storage.grow_limit.is_some() { "storage.autoGrow.limit" } else { "storage.size" };
    Some(format!(
        "the volume of {} is too small: its file system leaves {} MiB, and with {} MiB or less publishers are held back though \
         every queue is empty; {field} must be {} or more",
        names::pod(&cluster.name, ordinal),
        disk.capacity_bytes >> 20,
        CRAMPED_BYTES >> 20,
        Size::of(LEAST_SIZE_BYTES).text
    ))
}

/// Why no cluster is formed on these volumes.
pub(super) fn no_room_to_form(cluster: &Cluster, observed: &Observed) -> Option<String> {
    cramped(cluster, observed).map(|cramped| format!("no cluster is formed, as {cramped}"))
}

/// The message that refuses to shrink volumes below the minimum size.
pub(super) fn below_least(size: &Size) -> String {
    format!(
        "volumes of {} can be too small, so that publishers are held back though every queue is empty; set storage.size to {} or more",
        size.text,
        Size::of(LEAST_SIZE_BYTES).text
    )
}

/// Returns a message, with advice, about brokers whose disks are nearly full.
pub(crate) fn fills(cluster: &Cluster, observed: &Observed) -> Option<String> {
    // Consuming messages does not help in this case.
    if let Some(cramped) = cramped(cluster, observed) {
        return Some(cramped);
    }
    let advice = match cluster.storage.grow_limit {
        _ if filling(observed).next().is_none() => {
            "its disk is larger than its claim and may be shared, so it does not grow by itself; make room there, or, \
             only where it is not shared, raise storage.size beyond what the disk has"
        }
        Some(_) => "raise storage.autoGrow.limit",
        None => "raise storage.size, or let volumes grow by themselves with storage.autoGrow",
    };
    how_full(cluster, observed).map(|full| format!("{full}: {advice}, or see what is not consumed"))
}

/// Returns a message without advice about nearly full disks, or else the message about a disk that is too small.
pub(super) fn how_full(cluster: &Cluster, observed: &Observed) -> Option<String> {
    if let Some(cramped) = cramped(cluster, observed) {
        return Some(cramped);
    }
    let full: Vec<String> = filling(observed)
        .chain(running_out(observed))
        .map(|(ordinal, DiskUse { used_bytes, capacity_bytes })| {
            let percent = used_bytes.saturating_mul(100) / capacity_bytes.max(1);
            format!("the volume of {} is {percent} % full", names::pod(&cluster.name, ordinal))
        })
        .collect();
    (!full.is_empty()).then(|| format!("{}; when it is full publishers are held back", full.join(", ")))
}

/// Brokers whose claims request too little. An unbound claim is expanded only once it is bound; until then Kubernetes
/// refuses, whatever its class allows.
pub(crate) fn too_small(wanted: &Size, observed: &Observed) -> Vec<u32> {
    smaller(wanted, observed, |claim| requested(claim).filter(|_| is_bound(claim)))
}

pub(crate) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Bound"))
}

/// Brokers whose volumes are too large in both request and capacity. A volume that was merely asked to grow is
/// unchanged. One provisioned larger than requested (clouds round to whole GiB, and a disk has a fixed size) would be
/// replaced by another like it. Which of these are replaced depends on who made the request: see `asked_size.rs`.
pub(crate) fn too_large(wanted: &Size, observed: &Observed) -> Vec<u32> {
    let is_more = |size: u64| wanted.is_exceeded_by(size);
    let is_large = |claim| requested(claim).is_some_and(is_more) && capacity(claim).is_none_or(is_more);
    let large = observed.claims.iter().filter(|(_, claim)| is_large(claim));
    large.map(|(ordinal, _)| *ordinal).collect()
}

/// Brokers whose claims ask for enough, and whose volumes do not have it yet.
pub(crate) fn growing(wanted: &Size, observed: &Observed) -> Vec<u32> {
    let waiting = too_small(wanted, observed);
    let mut growing = smaller(wanted, observed, capacity);
    growing.retain(|ordinal| !waiting.contains(ordinal));
    growing
}

fn smaller(wanted: &Size, observed: &Observed, size: impl Fn(&PersistentVolumeClaim) -> Option<u64>) -> Vec<u32> {
    let claims = observed.claims.iter().filter(|(_, claim)| claim.metadata.deletion_timestamp.is_none());
    let small = claims.filter(|(_, claim)| size(claim).is_some_and(|size| size < wanted.bytes));
    small.map(|(ordinal, _)| *ordinal).collect()
}

/// Returns the StatefulSet's claim template.
pub(super) fn template(observed: &Observed) -> Option<&PersistentVolumeClaim> {
    observed.stateful_set.as_ref()?.spec.as_ref()?.volume_claim_templates.as_ref()?.first()
}

pub(super) fn requested(claim: &PersistentVolumeClaim) -> Option<u64> {
    quantity::bytes(&claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?.0)
}

fn capacity(claim: &PersistentVolumeClaim) -> Option<u64> {
    quantity::bytes(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

/// Expands the claims that are too small. A refusal is recorded and retried with backoff, and blocks nothing else.
pub(crate) async fn grow(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    context: &Context,
    done: &mut Done,
) {
    #[cfg(test)]
    if crate::model::Flaw::VolumesStay.is_set() {
        return;
    }
    let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &cluster.namespace);
    let wanted = wanted(cluster, observed);
    let size = &wanted.text;
    for ordinal in too_small(&wanted, observed) {
        let Some(name) = observed.claims.get(&ordinal).map(ResourceExt::name_any) else { continue };
        let more = json!({"metadata": {"annotations": {ASKED_SIZE_ANNOTATION: size}},
            "spec": {"resources": {"requests": {"storage": size}}}});
        let telling = async {
            match claims.patch(&name, &PatchParams::default(), &Patch::Merge(&more)).await {
                Ok(_) => {
                    let note = format!("{name} grows to {size}; its broker runs on");
                    context.tell(resource, EventType::Normal, "GrowingVolume", "Grow", note).await;
                    Ok(())
                }
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
                Err(source) => Err(ReconcileError::Write { what: format!("PersistentVolumeClaim {name}"), source }),
            }
        };
        let what = format!("{}/{name} grows to {size}", cluster.namespace);
        match context.refusals.attempt(&what, telling).await {
            Ok(()) => {}
            Err(Some(trouble)) if trouble.stalls => {
                // The others may grow all the same: this one may have been made by hand, of another class or of none.
                done.growth_refused.get_or_insert_with(|| format!("{name} cannot grow to {size}: {}", trouble.message));
            }
            Err(trouble) => done.setback = trouble.or(done.setback.take()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{cluster, rolling};

    fn observed(sizes: [(&str, &str); 3]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        for (ordinal, (requested, capacity)) in (0..).zip(sizes) {
            let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}")},
                "spec": {"resources": {"requests": {"storage": requested}}},
                "status": {"phase": "Bound", "capacity": {"storage": capacity}}});
            observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
        }
        observed
    }

    fn with_disk(observed: &mut Observed, ordinal: u32, used: u64, capacity: u64) {
        let Some(Ok(node)) = observed.brokers.get_mut(&ordinal) else { panic!("there is no broker {ordinal}") };
        node.disk = Some(DiskUse { used_bytes: used << 20, capacity_bytes: capacity << 20 });
    }

    #[test]
    fn a_claim_is_told_once_and_waited_for_until_its_volume_has_grown() {
        let cluster = cluster("{storage: {size: 2Gi}}");
        let some = observed([("1Gi", "1Gi"), ("2Gi", "1Gi"), ("2048Mi", "2Gi")]);
        let size = wanted(&cluster, &some);
        assert_eq!((too_small(&size, &some), growing(&size, &some)), (vec![0], vec![1]));
        let done = observed([("2Gi", "2Gi"), ("3Gi", "3Gi"), ("2Gi", "2Gi")]);
        assert_eq!((too_small(&size, &done), growing(&size, &done)), (vec![], vec![]));
    }

    #[test]
    fn a_volume_with_a_fraction_of_a_byte_grows_and_shrinks_only_for_another_size() {
        let stored = "1288490188800m";
        let observed = observed([(stored, stored), (stored, "1288490189"), (stored, "2Gi")]);
        let changes = |storage: &str| {
            let size = wanted(&cluster(&format!("{{storage: {{{storage}}}}}")), &observed);
            [too_small(&size, &observed).len(), growing(&size, &observed).len(), too_large(&size, &observed).len()]
        };
        assert_eq!(changes("size: 1.2Gi"), [0, 0, 0]);
        assert_eq!(changes("size: 1.2Gi, autoGrow: {limit: 2Gi}"), [0, 0, 0]);
        assert_eq!(changes("size: 2Gi"), [3, 0, 0]);
        assert_eq!(changes("size: 1Gi"), [0, 0, 3]);
    }

    #[test]
    fn a_disk_that_fills_is_told_of_and_grows_where_it_may() {
        let mut observed = observed([("1Gi", "1Gi"); 3]);
        let (told, grows) =
            (cluster("{storage: {size: 1Gi}}"), cluster("{storage: {size: 1Gi, autoGrow: {limit: 2Gi}}}"));
        with_disk(&mut observed, 1, 740, 1000);
        assert_eq!((fills(&told, &observed), wanted(&grows, &observed).text), (None, "1Gi".to_owned()));
        with_disk(&mut observed, 1, 800, 1000);
        let sentence = fills(&told, &observed).unwrap();
        assert!(sentence.starts_with("the volume of orders-1 is 80 % full; "), "{sentence}");
        assert_eq!(wanted(&told, &observed).text, "1Gi");
        assert_eq!(wanted(&grows, &observed).text, "2Gi");
    }

    #[test]
    fn a_large_volume_grows_at_four_fifths_and_a_small_one_before_publishers_are_held_back() {
        for (size, capacity, used, grown) in [("2Gi", 2000, 1600, "3Gi"), ("512Mi", 448, 193, "768Mi")] {
            let cluster = cluster(&format!("{{storage: {{size: {size}, autoGrow: {{limit: 4Gi}}}}}}"));
            let mut observed = observed([(size, size); 3]);
            with_disk(&mut observed, 0, used - 1, capacity);
            assert_eq!(wanted(&cluster, &observed).text, size);
            with_disk(&mut observed, 0, used, capacity);
            assert_eq!(wanted(&cluster, &observed).text, grown);
        }
    }

    #[test]
    fn a_volume_grows_step_by_step_up_to_its_limit_and_never_back() {
        let cluster = cluster("{storage: {size: 1Gi, autoGrow: {limit: 2Gi}}}");
        let mut growing = observed([("1536Mi", "1Gi"); 3]);
        with_disk(&mut growing, 0, 900, 1000);
        assert_eq!(wanted(&cluster, &growing).text, "1536Mi");
        let mut grown = observed([("1536Mi", "1536Mi"); 3]);
        with_disk(&mut grown, 0, 100, 1500);
        assert_eq!(wanted(&cluster, &grown).text, "1536Mi");
        with_disk(&mut grown, 0, 1400, 1500);
        assert_eq!(wanted(&cluster, &grown).text, "2Gi");
        let mut at_the_limit = observed([("2Gi", "2Gi"); 3]);
        with_disk(&mut at_the_limit, 0, 1900, 2000);
        assert_eq!(wanted(&cluster, &at_the_limit).text, "2Gi");
        assert!(fills(&cluster, &at_the_limit).unwrap().contains("raise storage.autoGrow.limit"));
    }

    #[test]
    fn a_volume_grows_from_what_it_has_to_whole_gibibytes() {
        let cluster = cluster("{storage: {size: 1Gi, autoGrow: {limit: 20Gi}}}");
        for (asked, said, disk, grown) in [
            ("1Gi", "1Gi", 970, "2Gi"),
            ("3Gi", "3Gi", 2950, "5Gi"),
            ("1Gi", "10Gi", 9900, "15Gi"),
            ("1100Mi", "1100Mi", 1945, "3Gi"),
            ("1100Mi", "1100Mi", 1050, "2Gi"),
            ("1Gi", "50Gi", 50_000, "20Gi"),
            ("15Gi", "10Gi", 9900, "15Gi"),
        ] {
            let mut observed = observed([(asked, said); 3]);
            with_disk(&mut observed, 0, disk * 9 / 10, disk);
            assert_eq!(wanted(&cluster, &observed).text, grown, "{asked}, {said}, {disk}");
        }
    }

    #[test]
    fn a_disk_that_was_rounded_up_is_its_brokers_own_though_its_claim_says_what_was_asked_for() {
        let mut observed = observed([("1536Mi", "1536Mi"); 3]);
        with_disk(&mut observed, 0, 1600, 1900);
        let sentence = fills(&cluster("{storage: {size: 1536Mi}}"), &observed).unwrap();
        assert!(sentence.starts_with("the volume of orders-0 is 84 % full"), "{sentence}");
        assert_eq!(used_by(&BTreeSet::from([0]), &observed), 1600 << 20);
        assert_eq!(usable(&Size::of(1 << 30), &observed), 950 << 20);
    }

    #[test]
    fn volumes_that_grew_to_their_limit_are_not_replaced_when_that_becomes_their_size() {
        let mut full = observed([("80G", "80G"); 3]);
        with_disk(&mut full, 0, 70_000, 75_000);
        let limit = wanted(&cluster("{storage: {size: 80G, autoGrow: {limit: 100G}}}"), &full).text;
        let grown = observed([(limit.as_str(), "94Gi"); 3]);
        let changes = |storage: &str| {
            let size = wanted(&cluster(&format!("{{storage: {{{storage}}}}}")), &grown);
            [too_small(&size, &grown).len(), too_large(&size, &grown).len()]
        };
        assert_eq!(changes("size: 100G"), [0, 0]);
        assert_eq!(changes("size: 100G, autoGrow: {limit: 100G}"), [0, 0]);
        assert_eq!(changes("size: 95367Mi"), [0, 3]);
    }

    #[test]
    fn a_volume_on_which_publishers_can_wait_for_good_is_said_to_be_too_small_and_not_half_full() {
        let cluster = cluster("{storage: {size: 384Mi}}");
        let mut observed = observed([("384Mi", "384Mi"); 3]);
        for (used, capacity) in [(129, 230), (193, 320), (0, 320)] {
            with_disk(&mut observed, 1, used, capacity);
            let sentence = fills(&cluster, &observed).unwrap();
            assert!(sentence.starts_with("the volume of orders-1 is too small"), "{sentence}");
            assert!(sentence.ends_with("storage.size must be 512Mi or more"), "{sentence}");
            assert_eq!(how_full(&cluster, &observed), Some(sentence));
        }
        with_disk(&mut observed, 1, 193, 340);
        assert!(fills(&cluster, &observed).unwrap().starts_with("the volume of orders-1 is 56 % full"));
    }

    #[test]
    fn a_volume_that_is_too_small_grows_where_it_may_though_nothing_is_on_it() {
        let mut observed = observed([("320Mi", "320Mi"); 3]);
        with_disk(&mut observed, 0, 0, 300);
        assert_eq!(wanted(&cluster("{storage: {size: 320Mi, autoGrow: {limit: 1Gi}}}"), &observed).text, "480Mi");
    }

    #[test]
    fn a_disk_that_others_share_never_grows_and_is_told_of_only_before_publishers_are_held_back() {
        let cluster = cluster("{storage: {size: 1Gi, autoGrow: {limit: 4Gi}}}");
        let mut observed = observed([("1Gi", "1Gi"); 3]);
        with_disk(&mut observed, 1, 199_744, 200_000);
        assert_eq!(fills(&cluster, &observed), None);
        with_disk(&mut observed, 1, 199_745, 200_000);
        let sentence = fills(&cluster, &observed).unwrap();
        assert!(sentence.starts_with("the volume of orders-1 is 99 % full"), "{sentence}");
        assert!(sentence.contains("may be shared"), "{sentence}");
        assert_eq!(wanted(&cluster, &observed).text, "1Gi");
    }
}
