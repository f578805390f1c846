//! Password hashes that were made elsewhere.
//!
//! RabbitMQ hashes a salt and the password once, which is cheap to guess at. Its digest is therefore hashed again with
//! Argon2id, and stored as `<algorithm>:<salt>$argon2id$...`. A login repeats both steps.

use argon2::password_hash::phc::PasswordHash;
use aws_lc_rs::digest::{Algorithm, SHA256, SHA512, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};

const SALT_BYTES: usize = 4;
/// The only parameters that are imported. Higher ones would let a login take any amount of memory and time.
const PARAMETERS: &str = "$argon2id$v=19$m=19456,t=2,p=1$";

/// A hash from RabbitMQ, ready to be wrapped.
pub(crate) struct RabbitMqHash {
    pub(super) prefix: String,
    pub(super) digest: Vec<u8>,
}

impl RabbitMqHash {
    /// Parses the fields `hashing_algorithm` and `password_hash` of a user.
    pub(crate) fn parse(algorithm: &str, hash: &str) -> Result<Self, String> {
        // Some clients write the name as `SHA256`.
        let name = algorithm.trim_start_matches("rabbit_password_hashing_").to_ascii_lowercase();
        let Some(known) = algorithm_named(&name) else {
            return Err(format!("'{algorithm:.64}' is not supported; give a password, or a SHA-256 or SHA-512 hash"));
        };
        match STANDARD.decode(hash).unwrap_or_default().split_at_checked(SALT_BYTES) {
            Some((salt, digest)) if digest.len() == known.output_len() => {
                Ok(Self { prefix: format!("{name}:{}", STANDARD.encode(salt)), digest: digest.to_vec() })
            }
            _ => Err(format!("password_hash must be the base64 of a {SALT_BYTES}-byte salt and a {name} digest")),
        }
    }
}

fn algorithm_named(name: &str) -> Option<&'static Algorithm> {
    match name {
        "sha256" => Some(&SHA256),
        "sha512" => Some(&SHA512),
        _ => None,
    }
}

/// Splits a wrapped hash into RabbitMQ's algorithm and salt, and the Argon2id hash.
fn split(stored: &str) -> Option<(&'static Algorithm, [u8; SALT_BYTES], &str)> {
    let (prefix, hash) = stored.split_at_checked(stored.find('$')?)?;
    let (name, salt) = prefix.split_once(':')?;
    Some((algorithm_named(name)?, STANDARD.decode(salt).ok()?.try_into().ok()?, hash))
}

/// Returns the bytes that Argon2id must verify, and the hash to verify them against.
pub(super) fn argon2_input<'a>(password: &str, stored: &'a str) -> (Vec<u8>, &'a str) {
    let Some((algorithm, salt, hash)) = split(stored) else { return (password.into(), stored) };
    (digest(algorithm, &[&salt, password.as_bytes()].concat()).as_ref().to_vec(), hash)
}

/// Checks that a hash has a form that this broker writes.
pub(crate) fn check_exported_hash(stored: &str) -> Result<(), String> {
    let hash = split(stored).map_or(stored, |(.., hash)| hash);
    if hash.starts_with(PARAMETERS) && PasswordHash::new(hash).is_ok_and(|parsed| parsed.hash.is_some()) {
        return Ok(());
    }
    Err("ferrymq_password_hash is not a hash that FerryMQ has exported; give a password instead".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::passwords::Passwords;

    /// The hashes of `secret` with the salt `salt`.
    const SHA_256: &str = "c2FsdL7ekDhtRQzqi3e4IviIcGXk5avxMsL53M/Mf71Mul41";
    const SHA_512: &str =
        "c2FsdJkBhH/4x2vV+0c7e9Lk9N3REDMqUqiI/WnesnZhOIXd84LlzxIQ7Q3s24AQrjmUMxqeBjnDyn6eixEN1Ql4znY=";

    #[tokio::test(start_paused = true)]
    async fn a_wrapped_hash_accepts_only_its_password_and_can_be_imported_again() {
        let (passwords, address) = (Passwords::default(), std::net::IpAddr::from([10, 0, 0, 1]));
        for (algorithm, hash) in [("rabbit_password_hashing_sha256", SHA_256), ("SHA512", SHA_512)] {
            let stored = passwords.wrap(RabbitMqHash::parse(algorithm, hash).unwrap()).await.unwrap();
            assert!(passwords.is_right("ann", Some(&stored), "secret", address).await);
            assert!(!passwords.is_right("ann", Some(&stored), hash, address).await);
            assert_eq!(check_exported_hash(&stored), Ok(()));
            assert!(check_exported_hash(&stored.replace("m=19456", "m=4000000")).is_err());
        }
    }

    #[test]
    fn md5_and_malformed_hashes_are_refused() {
        for (algorithm, hash) in [("rabbit_password_hashing_md5", SHA_256), ("sha512", SHA_256), ("sha256", "!")] {
            assert!(RabbitMqHash::parse(algorithm, hash).is_err());
        }
        assert!(check_exported_hash(PARAMETERS).is_err());
    }
}
