//! The records that came with levels 9 and 10, and their sections in a snapshot: docs/decisions/0065-queue-rules-in-the-catalogue.md.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Catalogue, ExtendedBinding, OUTGROWN, TextKey, TopicAttributes, UserLimits, attributes::QueueRules,
    exchanges::ExchangeRules, hosts::HostRecord, policies::HostPolicies, texts,
};

/// The tag of the last section, which is a snapshot of the earlier records in one of the earlier versions.
const LAST_SECTION: u8 = 0;

/// The struct and its stored form. An empty section is left out, so a new tag changes no snapshot that does not need it.
macro_rules! sections {
    ($($(#[$doc:meta])* $tag:literal => $field:ident: $kind:ty,)*) => {
        #[derive(Default)]
        pub(crate) struct Extensions { $($(#[$doc])* pub(crate) $field: $kind,)* }

        impl Extensions {
            /// Appends the sections, and the tag of the last one.
            pub(crate) fn write(&self, mut out: Vec<u8>) -> Result<Vec<u8>, postcard::Error> {
                $(if self.$field != <$kind>::default() {
                    out.push($tag);
                    out = postcard::to_extend(&self.$field, out)?;
                })*
                out.push(LAST_SECTION);
                Ok(out)
            }

            /// Reads the sections, and returns the bytes of the last one with them.
            pub(crate) fn read(mut bytes: &[u8]) -> Result<(Self, &[u8]), String> {
                let mut all = Self::default();
                loop {
                    let (tag, rest) = bytes.split_first().ok_or("the catalogue's snapshot ends early")?;
                    match *tag {
                        LAST_SECTION => return Ok((all, rest)),
                        $($tag => (all.$field, bytes) = postcard::take_from_bytes(rest).map_err(|error| error.to_string())?,)*
                        _ => return Err(OUTGROWN.into()),
                    }
                }
            }
        }
    };
}

sections! {
    /// How often attributes or policies have changed.
    1 => changes: u64,
    /// By the queue's number.
    2 => queues: BTreeMap<u64, QueueRules>,
    /// By virtual host, then by name.
    3 => exchanges: BTreeMap<String, BTreeMap<String, ExchangeRules>>,
    /// By virtual host.
    4 => bindings: BTreeMap<String, BTreeSet<ExtendedBinding>>,
    /// By virtual host and name.
    5 => topics: BTreeMap<(String, String), TopicAttributes>,
    /// By virtual host.
    6 => policies: BTreeMap<String, HostPolicies>,
    7 => hosts: BTreeMap<String, HostRecord>,
    8 => users: BTreeMap<String, UserLimits>,
    /// By virtual host: the last queue number assigned before the host was added.
    9 => queues_before_host: BTreeMap<String, u64>,
    /// By user. This section and the next came with level 10.
    10 => tags: BTreeMap<String, Vec<String>>,
    11 => texts: BTreeMap<TextKey, String>,
}

impl Catalogue {
    /// Returns the JSON text that an object was declared with, if one is kept.
    pub fn text(&self, key: &TextKey) -> Option<&str> {
        self.extensions.texts.get(key).map(String::as_str)
    }

    /// Returns the names and the JSON texts of the global parameters.
    pub fn global_parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        // Their keys sort first.
        self.extensions.texts.iter().map_while(|(key, text)| match key {
            TextKey::Parameter(name) => Some((name.as_str(), text.as_str())),
            _ => None,
        })
    }

    /// Installs the sections of a snapshot, and builds the derived state.
    pub(crate) fn take_extensions(&mut self, mut extensions: Extensions) {
        let exchanges = std::mem::take(&mut extensions.exchanges);
        let bindings = std::mem::take(&mut extensions.bindings);
        self.named_bytes += extensions.queues.values().map(QueueRules::bytes).sum::<u64>();
        self.named_bytes += extensions.policies.values().map(HostPolicies::bytes).sum::<u64>();
        self.named_bytes += extensions.texts.values().map(|text| texts::bytes(text)).sum::<u64>();
        self.extensions = extensions;
        for (host, all) in exchanges {
            all.into_iter().for_each(|(name, rules)| self.add_exchange_rules(&host, &name, rules));
        }
        for (host, all) in bindings {
            all.into_iter().for_each(|binding| self.add_extended_binding(&host, binding));
        }
        self.index_policies();
        self.index_users();
    }
}
