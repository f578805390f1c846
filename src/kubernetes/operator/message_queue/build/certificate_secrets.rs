//! The Secrets for an operator-generated CA and for a certificate that it signed. They have the keys of every
//! `kubernetes.io/tls` Secret, plus `ca.crt`.

use std::collections::BTreeMap;

use ferrymq_api::Cluster;
use ferrymq_tls::{CA_FILE, CERTIFICATE_FILE, Issued, KEY_FILE};
use k8s_openapi::{ByteString, api::core::v1::Secret};

use super::object_meta;
use crate::message_queue::certificates::Pair;

pub(crate) fn authority(cluster: &Cluster, name: String, pair: &Pair) -> Secret {
    secret(cluster, name, &pair.authority, &pair.trusted)
}

pub(crate) fn certificate(cluster: &Cluster, name: String, pair: &Pair) -> Secret {
    secret(cluster, name, &pair.certificate, &pair.trusted)
}

fn secret(cluster: &Cluster, name: String, issued: &Issued, trusted: &str) -> Secret {
    let data = BTreeMap::from([
        (CERTIFICATE_FILE, issued.certificate.clone()),
        (KEY_FILE, issued.key.clone()),
        (CA_FILE, trusted.to_owned()),
    ]);
    let bytes = |text: String| ByteString(text.into_bytes());
    Secret {
        metadata: object_meta(cluster, name),
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data.into_iter().map(|(key, text)| (key.to_owned(), bytes(text))).collect()),
        ..Secret::default()
    }
}
