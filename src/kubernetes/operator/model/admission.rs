//! Admission that denies for a while, to the operator and to the controllers of Kubernetes alike.

use super::{objects::Refusal, world::World};

/// What a policy may be about.
const KINDS: [&str; 9] = [
    "configmaps",
    "networkpolicies",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "pods",
    "secrets",
    "serviceaccounts",
    "services",
    "statefulsets",
];

/// The longest that something is denied, in milliseconds.
const LONGEST: u64 = 300_000;

/// What is denied; nothing by default.
#[derive(Debug, Default)]
pub(super) struct Denial {
    kinds: Vec<&'static str>,
    /// A quota lets nothing be made; a webhook lets nothing be changed either.
    is_quota: bool,
    until: u64,
}

impl Denial {
    /// Nothing of this kind is made.
    pub(super) fn by_quota(kind: &'static str) -> Self {
        Self { kinds: vec![kind], is_quota: true, until: u64::MAX }
    }

    /// Nothing of this kind is made or changed.
    pub(super) fn by_webhook(kind: &'static str) -> Self {
        Self { is_quota: false, ..Self::by_quota(kind) }
    }

    /// Nothing is denied any more at this time.
    pub(super) fn is_over(&self, now: u64) -> bool {
        now >= self.until
    }
}

impl World {
    /// Somebody brings a policy, and takes it back later.
    pub(super) fn begin_to_deny(&mut self) {
        let kinds = KINDS.into_iter().filter(|_| self.chance.one_in(2)).collect();
        let until = self.now() + self.chance.below(LONGEST);
        self.denial = Denial { kinds, is_quota: self.chance.one_in(3), until };
        self.tell(format!("admission: {:?}", self.denial));
    }

    /// Whether an object may be made, or changed where it is there. Deletions, evictions and statuses are not asked about.
    pub(super) fn admit(&self, key: &str) -> Result<(), Refusal> {
        let (plural, name) = key.split_once('/').unwrap();
        let Denial { kinds, is_quota, until } = &self.denial;
        if self.now() >= *until || !kinds.contains(&plural) || (*is_quota && self.objects.get(key).is_some()) {
            return Ok(());
        }
        let why = match *is_quota {
            true => format!("{plural} \"{name}\" is forbidden: exceeded quota: small, requested: count/{plural}=1"),
            false => "admission webhook \"policy.example.com\" denied the request: not now".to_owned(),
        };
        Err(Refusal(403, why))
    }
}
