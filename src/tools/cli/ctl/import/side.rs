//! The addresses and credentials for RabbitMQ and FerryMQ.

use std::{fmt, net::Ipv6Addr, path::Path};

use lapin::uri::{AMQPScheme, AMQPUri};

use super::{ImportError, arguments::Hidden};

/// The heartbeat interval in seconds. A broker that is silent for twice as long counts as lost.
const HEARTBEAT: u16 = 20;
/// Milliseconds that opening a connection may take.
const CONNECT: u64 = 10_000;
/// The port of RabbitMQ's management API.
const MANAGEMENT: u16 = 15_672;
/// The host that the client library substitutes for a missing host or an IPv6 address.
const LOCALHOST: &str = "localhost";

/// One of the two brokers of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The source.
    RabbitMq,
    /// The destination.
    FerryMq,
}

impl Side {
    /// Returns the name of its command-line option.
    fn option(self) -> &'static str {
        match self {
            Self::RabbitMq => "from",
            Self::FerryMq => "to",
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RabbitMq => "RabbitMQ",
            Self::FerryMq => "FerryMQ",
        })
    }
}

/// The address and credentials for a broker. It is printed without the password.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) side: Side,
    pub(super) uri: AMQPUri,
}

impl Endpoint {
    /// Parses the address `typed`. The password comes from the file, else from the environment, else from the address.
    ///
    /// # Errors
    ///
    /// Fails if the address is invalid, has no host or asks for TLS, or if the file cannot be read.
    pub(super) fn new(side: Side, typed: &Hidden, password_file: Option<&Path>) -> Result<Self, ImportError> {
        let option = side.option();
        let mut uri: AMQPUri = typed.0.parse().map_err(|_| ImportError::Address { option })?;
        if uri.scheme == AMQPScheme::AMQPS {
            return Err(ImportError::Tls { option });
        }
        if uri.authority.host == LOCALHOST {
            uri.authority.host = meant_host(&typed.0).ok_or(ImportError::Address { option })?;
        }
        if uri.vhost.is_empty() {
            "/".clone_into(&mut uri.vhost);
        }
        if let Some(path) = password_file {
            let text = std::fs::read_to_string(path).map_err(|source| ImportError::Password {
                option,
                path: path.to_owned(),
                source,
            })?;
            text.trim_end_matches(['\r', '\n']).clone_into(&mut uri.authority.userinfo.password);
        } else if let Ok(password) = std::env::var(format!("FERRYMQ_IMPORT_{}_PASSWORD", option.to_uppercase())) {
            uri.authority.userinfo.password = password;
        }
        uri.query.heartbeat = Some(HEARTBEAT);
        uri.query.connection_timeout = Some(CONNECT);
        Ok(Self { side, uri })
    }

    /// Host and port.
    pub(super) fn host(&self) -> String {
        self.host_with(self.uri.authority.port)
    }

    fn host_with(&self, port: u16) -> String {
        let host = &self.uri.authority.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    pub(super) fn virtual_host(&self) -> &str {
        &self.uri.vhost
    }

    pub(super) fn user(&self) -> &str {
        &self.uri.authority.userinfo.username
    }

    pub(super) fn password(&self) -> &str {
        &self.uri.authority.userinfo.password
    }

    /// Returns the default URL of its management API.
    pub(super) fn management(&self) -> String {
        format!("http://{}", self.host_with(MANAGEMENT))
    }
}

/// Returns the real host of an address that the client library parses as [`LOCALHOST`], without brackets, as needed to
/// connect.
fn meant_host(typed: &str) -> Option<String> {
    let authority = typed.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let place = authority.rsplit_once('@').map_or(authority, |(_, place)| place);
    match place.strip_prefix('[') {
        Some(literal) => Some(literal.split_once(']')?.0.parse::<Ipv6Addr>().ok()?.to_string()),
        None => place.starts_with(LOCALHOST).then(|| LOCALHOST.to_owned()),
    }
}

/// Without user and password.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}, virtual host '{}'", self.side, self.host(), self.virtual_host())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(typed: &str) -> Result<Endpoint, ImportError> {
        Endpoint::new(Side::RabbitMq, &typed.parse().unwrap(), None)
    }

    #[test]
    fn an_address_is_shown_without_its_password() {
        let endpoint = endpoint("amqp://mover:secret@rabbit:5671/shop").unwrap();
        assert_eq!(endpoint.to_string(), "RabbitMQ at rabbit:5671, virtual host 'shop'");
        assert_eq!((endpoint.user(), endpoint.password()), ("mover", "secret"));
        assert_eq!(endpoint.management(), "http://rabbit:15672");
    }

    #[test]
    fn the_host_is_the_one_that_was_typed_also_where_it_is_a_number() {
        for (typed, connected, shown, port) in [
            ("amqp://guest@[fd00::7]:5673/%2F", "fd00::7", "[fd00::7]", 5673),
            ("amqp://[FD00:0::7]", "fd00::7", "[fd00::7]", 5672),
            ("amqp://mover:a@[::2]@[::1]/b@[::3]", "::1", "[::1]", 5672),
            ("amqp://guest@10.0.0.7:5673/%2F", "10.0.0.7", "10.0.0.7", 5673),
            ("amqp://mover:[::1]@localhost:5673", "localhost", "localhost", 5673),
        ] {
            let endpoint = endpoint(typed).unwrap();
            assert_eq!(endpoint.uri.authority.host, connected);
            assert_eq!(endpoint.host(), format!("{shown}:{port}"));
            assert_eq!(endpoint.management(), format!("http://{shown}:15672"));
        }
    }

    #[test]
    fn an_address_without_a_host_is_refused() {
        for typed in ["amqp://", "amqp:///%2F", "amqp:/localhost", "amqp://mover@/%2F", "amqp://:5672"] {
            assert!(matches!(endpoint(typed), Err(ImportError::Address { .. })), "{typed}");
        }
    }

    #[test]
    fn no_virtual_host_is_the_one_that_is_always_there() {
        for typed in ["amqp://rabbit", "amqp://rabbit/", "amqp://rabbit/%2F"] {
            assert_eq!(endpoint(typed).unwrap().virtual_host(), "/");
        }
    }

    #[test]
    fn what_is_no_address_is_refused_without_repeating_it() {
        for typed in ["secret", "http://mover:secret@rabbit", "amqps://mover:secret@rabbit"] {
            let Err(error) = endpoint(typed) else { panic!("{typed} was taken") };
            assert!(error.to_string().contains("--from") && !error.to_string().contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_password_is_taken_from_its_file_without_the_end_of_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "se cret\n").unwrap();
        let typed = "amqp://mover@rabbit".parse().unwrap();
        let endpoint = Endpoint::new(Side::FerryMq, &typed, Some(file.path())).unwrap();
        assert_eq!(endpoint.password(), "se cret");
    }
}
