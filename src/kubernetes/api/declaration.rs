//! Checked topics and users as the admin API takes them, for the operator and for `ferrymq dev`.

use ferrymq_admin_api::{
    Adoption, Owner, Permission, QueueInTopic, TopicBinding, TopicDeclaration, TopicLog, UserDeclaration,
};

use crate::{AdoptionPolicy, CheckedTopic, CheckedUser, PermissionSpec};

impl CheckedTopic {
    /// Returns what the brokers are told, with its resource as the owner.
    #[must_use]
    pub fn declaration(&self) -> TopicDeclaration {
        TopicDeclaration {
            virtual_host: self.virtual_host.clone(),
            name: self.name.clone(),
            owner: Owner { name: self.full_name(), uid: self.uid.clone() },
            adoption: match self.adoption {
                AdoptionPolicy::AdoptIfCompatible => Adoption::AdoptIfCompatible,
                AdoptionPolicy::Refuse => Adoption::Refuse,
            },
            exchange_type: self.exchange_type.as_str().to_owned(),
            mirrors: self.mirrors,
            bindings: self
                .bindings
                .iter()
                .map(|(source, key)| TopicBinding { source: source.clone(), routing_key: key.clone() })
                .collect(),
            queues: self
                .queues
                .iter()
                .map(|queue| QueueInTopic {
                    name: queue.name.clone(),
                    routing_keys: queue.routing_keys.clone(),
                    attributes: queue.attributes.clone(),
                })
                .collect(),
            log: self.log.map(|log| TopicLog {
                partitions: log.partitions,
                max_age_milliseconds: log.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
                max_bytes: log.bytes,
            }),
            moving: Vec::new(),
        }
    }
}

impl CheckedUser {
    /// Returns what the brokers are told, with its resource as the owner.
    #[must_use]
    pub fn declaration(&self, password: &str, password_version: &str) -> UserDeclaration {
        let permission = |permission: &PermissionSpec| Permission {
            virtual_host: permission.virtual_host.clone(),
            configure: permission.configure.clone(),
            write: permission.write.clone(),
            read: permission.read.clone(),
        };
        UserDeclaration {
            name: self.name.clone(),
            owner: Owner { name: self.full_name(), uid: self.uid.clone() },
            password: password.to_owned(),
            password_version: password_version.to_owned(),
            permissions: self.permissions.iter().map(permission).collect(),
            restrictions: self.restrictions.clone(),
            tags: self.tags.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
