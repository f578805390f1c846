//! Who a client is, and what it may do.

use std::{
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use crate::NoPermit;

/// The credentials that a client logs in with.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Its user's name.
    pub user: String,
    /// That user's password.
    pub password: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// An attempt to log in.
#[derive(Debug, Clone)]
pub struct Login {
    /// The credentials that the client presented.
    pub credentials: Credentials,
    /// Where it connects from.
    pub address: IpAddr,
}

/// Returns the key for per-address limits: the address itself, or its /64 network for IPv6, because whoever has one
/// address in that network has them all.
#[must_use]
pub fn counted_as(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

/// A user whose password was checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub user: Arc<str>,
    /// For a declared user, distinguishes it from others with the same name: a deleted user may be recreated.
    pub number: Option<u64>,
    /// Where it connects from.
    pub address: IpAddr,
}

/// Why a login was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginRefused {
    /// Unknown user or wrong password. The error does not reveal which.
    #[error("user '{user}' - invalid credentials")]
    Credentials {
        /// The name that was given.
        user: String,
    },
    /// A user that may connect only from the broker's own machine.
    #[error("user '{user}' can only connect via localhost")]
    LoopbackOnly {
        /// The name that was given.
        user: String,
    },
    /// A connection limit is reached.
    #[error("this broker takes no more connections: {0}; close some, connect to another broker, or try again later")]
    NoPermit(#[from] NoPermit),
    /// The node cannot check credentials right now.
    #[error("this broker cannot check passwords yet: {reason}; try again, or connect to another broker")]
    Unavailable {
        /// Why.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_addresses_of_one_network_are_counted_as_one() {
        let counted = |address: &str| counted_as(address.parse().unwrap()).to_string();
        assert_eq!(counted("10.0.0.7"), "10.0.0.7");
        assert_eq!(counted("::ffff:10.0.0.7"), "10.0.0.7");
        assert_eq!(counted("2001:db8:1:2:3::4"), "2001:db8:1:2::");
    }
}
