//! A file of definitions, of RabbitMQ 3 or 4.

use std::{collections::BTreeSet, fmt};

use ferrymq_core::QueueType;
use ferrymq_overseer::{Change, Destination, Error, Result};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::{Entry, is_reserved, read, write};

/// The lists of a file. Each depends only on those before it.
const SECTIONS: [(&str, Section); 10] = [
    ("vhosts", Section::VirtualHosts),
    ("users", Section::Users),
    // They restrict what permissions allow, so an interrupted import must not leave a user without them.
    ("topic_permissions", Section::TopicPermissions),
    ("permissions", Section::Permissions),
    ("global_parameters", Section::GlobalParameters),
    ("parameters", Section::Parameters),
    ("policies", Section::Policies),
    ("exchanges", Section::Exchanges),
    ("queues", Section::Queues),
    ("bindings", Section::Bindings),
];
/// The most entries in a file. No real file of the allowed size has more.
const MAX_ENTRIES: usize = 250_000;
/// The longest entry, in bytes.
const MAX_ENTRY_BYTES: usize = 128 << 10;
/// The global parameters that describe the RabbitMQ which wrote the file.
const INTERNAL_PARAMETERS: [&str; 2] = ["internal_cluster_id", "imported_definition_hash_value"];

/// A list in a file, in the order of [`SECTIONS`]. Those from `Parameters` on belong to a virtual host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Section {
    VirtualHosts,
    Users,
    TopicPermissions,
    Permissions,
    GlobalParameters,
    Parameters,
    Policies,
    Exchanges,
    Queues,
    Bindings,
}

/// An entry that is not parsed yet.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub(super) section: Section,
    index: u32,
    text: &'a str,
}

impl Item<'_> {
    fn parse(&self) -> Result<Entry> {
        if self.text.len() > MAX_ENTRY_BYTES {
            return Err(Error::Invalid(format!("an entry may have at most {MAX_ENTRY_BYTES} bytes")));
        }
        Entry::parse(self.text.as_bytes())
    }
}

impl fmt::Display for Item<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = SECTIONS.iter().find(|(_, section)| *section == self.section).map_or("", |(key, _)| key);
        write!(f, "{key}[{}]", self.index)?;
        match self.parse().and_then(|entry| entry.required("name")) {
            Ok(name) => write!(f, " '{name:.255}'"),
            Err(_) => Ok(()),
        }
    }
}

/// What an entry asks for.
#[derive(PartialEq)]
pub(super) enum Meaning {
    /// These changes, in order. There are none for what RabbitMQ does not import either.
    Changes(Vec<Change>),
    /// Something that FerryMQ does not have.
    Unsupported(&'static str),
}

/// A file of definitions.
pub(crate) struct Document<'a> {
    /// Its entries, in the order of their dependencies.
    pub(super) items: Vec<Item<'a>>,
    /// The virtual host that gets all entries, whichever they name.
    vhost: Option<&'a str>,
    /// Those of its virtual hosts in which a queue without a type is a quorum queue.
    quorum_hosts: BTreeSet<String>,
}

impl<'a> Document<'a> {
    /// Cuts a file into entries. With `vhost`, it leaves out what belongs to the whole cluster, as RabbitMQ does.
    pub(crate) fn parse(text: &'a [u8], vhost: Option<&'a str>) -> Result<Self> {
        let mut json = serde_json::Deserializer::from_slice(text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text));
        let items = json.deserialize_map(FileVisitor).and_then(|items| json.end().map(|()| items));
        let mut items = items.map_err(|why| {
            Error::Invalid(format!("the body is not a JSON file of definitions: {:.300}", why.to_string()))
        })?;
        items.retain(|item| vhost.is_none() || item.section >= Section::Parameters);
        items.sort_by_key(|item| item.section);
        let hosts = items.iter().take_while(|item| item.section == Section::VirtualHosts);
        let quorum_hosts = hosts.filter_map(|item| match read::virtual_host(&item.parse().ok()?) {
            Ok(Change::PutVirtualHost { name, default_queue_type: Some(QueueType::Quorum), .. }) => Some(name),
            _ => None,
        });
        Ok(Self { quorum_hosts: quorum_hosts.collect(), items, vhost })
    }

    /// Parses an entry.
    pub(super) fn read(&self, item: &Item<'_>) -> Result<Meaning> {
        let mut entry = item.parse()?;
        if let Some(vhost) = self.vhost {
            entry.set("vhost", vhost);
        }
        let with_limits = |entry: &Entry, first: Change, set: read::SetLimit| -> Result<Vec<Change>> {
            let mut changes = read::limits(entry, "limits", &entry.required("name")?, set)?;
            changes.insert(0, first);
            Ok(changes)
        };
        Ok(Meaning::Changes(match item.section {
            Section::VirtualHosts => with_limits(&entry, read::virtual_host(&entry)?, read::host_limit)?,
            Section::Users => {
                // A tool that rewrites an export drops FerryMQ's hashes. Importing that must not lock everybody out.
                if entry.text("password_hash")? == Some("") {
                    entry.0.remove("password_hash");
                }
                with_limits(&entry, read::user(&entry)?, read::user_limit)?
            }
            Section::TopicPermissions => vec![read::topic_permission(&entry)?],
            Section::Permissions => vec![read::permission(&entry)?],
            Section::GlobalParameters if INTERNAL_PARAMETERS.contains(&&*entry.required("name")?) => Vec::new(),
            Section::GlobalParameters => vec![read::global_parameter(&entry)?],
            Section::Parameters => match read::unsupported_component(&entry.required("component")?) {
                Some(why) => return Ok(Meaning::Unsupported(why)),
                None => read::parameter(&entry)?,
            },
            Section::Policies => vec![read::policy(&entry, false)?],
            Section::Exchanges | Section::Queues if is_reserved(&entry.required("name")?) => Vec::new(),
            Section::Exchanges => vec![Change::DeclareExchange(read::exchange(&entry)?)],
            Section::Queues => {
                let mut queue = read::queue(&entry)?;
                if let Some(kind) = entry.text("type")?.filter(|kind| !kind.is_empty()) {
                    let default_is_quorum = self.quorum_hosts.contains(&queue.vhost);
                    write::pin_type(&mut queue, kind, default_is_quorum);
                }
                vec![Change::DeclareQueue(queue)]
            }
            Section::Bindings => {
                let binding = read::binding(&entry, read::destination(&entry)?)?;
                let to_reserved = matches!(&binding.destination, Destination::Queue(name) if is_reserved(name));
                if to_reserved || binding.source.is_empty() { Vec::new() } else { vec![Change::Bind(binding)] }
            }
        }))
    }
}

struct FileVisitor;

impl<'a> Visitor<'a> for FileVisitor {
    type Value = Vec<Item<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> std::result::Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(key) = map.next_key::<String>()? {
            match SECTIONS.iter().find(|(name, _)| *name == key) {
                Some(&(_, section)) => map.next_value_seed(SectionVisitor { section, items: &mut items })?,
                None => map.next_value().map(|IgnoredAny| ())?,
            }
        }
        Ok(items)
    }
}

struct SectionVisitor<'v, 'a> {
    section: Section,
    items: &'v mut Vec<Item<'a>>,
}

impl<'a> DeserializeSeed<'a> for SectionVisitor<'_, 'a> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, json: D) -> std::result::Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for SectionVisitor<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_unit<E>(self) -> std::result::Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut list: A) -> std::result::Result<(), A::Error> {
        let mut index = 0;
        while let Some(raw) = list.next_element::<&RawValue>()? {
            if self.items.len() == MAX_ENTRIES {
                return Err(de::Error::custom(format!("it has more than {MAX_ENTRIES} entries; split it")));
            }
            self.items.push(Item { section: self.section, index, text: raw.get() });
            index += 1;
        }
        Ok(())
    }
}
