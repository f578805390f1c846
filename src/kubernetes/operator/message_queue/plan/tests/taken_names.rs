//! The operator is to make the certificate for clients, and a Secret that it needs for that is not the cluster's.

use ferrymq_api::{Lives, Reason};
use ferrymq_tls::{Authority, Usage};
use k8s_openapi::ByteString;

use super::*;

fn key(secret: &str) -> (Kind, String) {
    (Kind::Secret, secret.to_owned())
}

/// A cluster of this spec, and beside it some Secrets of somebody else's authority and its certificate.
fn beside_theirs(spec: &str, secrets: &[&str]) -> Observed {
    let (now, lives) = (SystemTime::now(), Lives::default());
    let authority = Authority::make("shop", now, lives.authority).unwrap();
    let issued = authority.issue(&["orders.shop.svc".to_owned()], Usage::Server, now, lives.certificate).unwrap();
    let bytes = |text: &str| ByteString(text.into());
    let mut observed = written_by(spec, "ferrymq:1");
    for &name in secrets {
        let pem = if name == "orders-ca" { authority.pem() } else { &issued };
        let data = json!({"tls.crt": bytes(&pem.certificate), "tls.key": bytes(&pem.key),
            "ca.crt": bytes(&authority.pem().certificate)});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data});
        observed.objects.insert(key(name), serde_json::from_value(secret).unwrap());
    }
    observed
}

fn gate_of(spec: &str, observed: &Observed) -> Gate {
    next_of(spec, observed, "ferrymq:1").update.unwrap().gate
}

#[test]
fn brokers_keep_their_certificate_while_somebody_else_has_the_name_of_the_authority() {
    let mut observed = beside_theirs(GIVEN, &["orders-ca"]);
    assert_eq!(gate_of(GENERATED, &observed), Gate::Certificate);
    assert_eq!(next_of(GENERATED, &observed, "ferrymq:1").certificates.judged.reason, Reason::NameTaken);
    observed.objects.remove(&key("orders-ca"));
    assert_eq!(gate_of(GENERATED, &observed), Gate::Open);
    assert_eq!(gate_of(GENERATED, &beside_theirs(THREE, &["orders-ca"])), Gate::Open, "they have none to lose");
}

#[test]
fn secrets_that_have_lost_their_owner_hold_no_restart() {
    let newer = "{storage: {size: 1Gi}, image: 'ferrymq:2', tls: {}}";
    let made = written_by(GENERATED, "ferrymq:1");
    for before in [THREE, GIVEN, GENERATED] {
        let mut observed = written_by(before, "ferrymq:1");
        for name in ["orders-ca", "orders-tls"] {
            let mut copy = made.objects[&key(name)].clone();
            (copy.metadata.owner_references, copy.metadata.labels) = (None, None);
            observed.objects.insert(key(name), copy);
        }
        assert_eq!(gate_of(newer, &observed), Gate::Open, "{before}");
    }
}

#[test]
fn somebody_elses_certificate_gets_to_no_broker_and_its_authority_to_no_client() {
    for before in [THREE, GIVEN] {
        for secrets in [["orders-tls"].as_slice(), ["orders-tls", "orders-ca"].as_slice()] {
            let mut observed = beside_theirs(before, secrets);
            assert_eq!(gate_of(GENERATED, &observed), Gate::Certificate, "{before}, {secrets:?}");
            let plan = next_of(GENERATED, &observed, "ferrymq:1");
            let binding = written(GENERATED, &plan, &observed, Kind::Secret, "orders-default-user");
            assert_eq!(binding["data"]["ca.crt"], Value::Null);
            let judged = &plan.certificates.judged;
            assert!(judged.message.starts_with("Secret orders-tls is not"), "{}", judged.message);
            for name in secrets {
                observed.objects.remove(&key(name));
            }
            assert_eq!(gate_of(GENERATED, &observed), Gate::Open);
        }
    }
}

#[test]
fn a_certificate_that_brokers_show_already_stays_trusted_beside_the_new_authority() {
    let named = "{storage: {size: 1Gi}, tls: {mode: Secret, secretName: orders-tls}}";
    let observed = beside_theirs(named, &["orders-tls"]);
    let plan = next_of("{storage: {size: 1Gi}, image: 'ferrymq:2', tls: {}}", &observed, "ferrymq:1");
    assert_eq!(plan.update.unwrap().gate, Gate::Open);
    assert_eq!(plan.certificates.clients.unwrap().also_trusted.len(), 1);
}
