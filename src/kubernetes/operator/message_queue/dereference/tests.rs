use serde_json::json;

use super::*;

#[test]
fn a_secret_that_is_gone_is_put_back_as_it_was_and_one_that_was_changed_is_not() {
    let before = crate::fixture::credentials();
    let credentials_of = |user: serde_json::Value| {
        let secret = |data: serde_json::Value| serde_json::from_value(json!({"metadata": {}, "data": data})).unwrap();
        let user = (!user.is_null()).then(|| secret(user));
        credentials(user, None, None, Some(before.clone()))
    };
    let put_back = credentials_of(json!(null));
    assert_eq!((&put_back.username, &put_back.password), (&before.username, &before.password));
    assert_eq!((&put_back.token, &put_back.version), (&before.token, &None));
    // "new" and "word"
    let changed = credentials_of(json!({"username": "bmV3", "password": "d29yZA=="}));
    assert_eq!((changed.username.as_str(), changed.password.as_str()), ("new", "word"));
    let renewed = credentials_of(json!({"username": "bmV3"}));
    assert_eq!(renewed.username, "new");
    assert_ne!(renewed.password, before.password, "a password of another user is no password of this one");
    assert_ne!(credentials_of(json!({"host": "eA=="})).password, before.password, "both were taken out");
}

#[test]
fn a_status_does_not_make_any_number_of_services_be_read() {
    let nodes: Vec<_> = (0..1_000).map(|node| json!({"name": format!("n{node}"), "state": "Absent"})).collect();
    let endpoint = |listener: u32| {
        let brokers = json!([{"name": "", "address": ""}]);
        json!({"name": format!("l{listener}"), "protocol": "amqp", "address": "", "brokers": brokers})
    };
    let endpoints: Vec<_> = (0..200).map(endpoint).collect();
    let mut resource = crate::fixture::resource("{storage: {size: 1Gi}}");
    resource.status = serde_json::from_value(json!({"nodes": nodes, "endpoints": endpoints})).unwrap();
    assert!(wanted(&resource, 0).len() < 10_000);
}
