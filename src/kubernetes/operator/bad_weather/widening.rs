//! One edit that lets more in by the NetworkPolicy, and fewer by a Service that is refused; or the other way round.

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    refusal, under,
};

const POLICY: &str = "networkpolicies/orders";

fn blocks(blocks: &[&str]) -> Value {
    blocks.iter().map(|cidr| json!({"ipBlock": {"cidr": cidr}})).collect()
}

fn ask_for(server: &ApiServer, from: &[&str], expose: &Value) {
    let listener = json!({"name": "amqp", "protocol": "amqp", "port": 5672, "from": blocks(from), "expose": expose});
    server.ask_for("listeners", json!([listener]));
}

/// Whom the policy lets come to the listener.
fn let_in(server: &ApiServer) -> Value {
    server.object(POLICY).unwrap()["spec"]["ingress"][0]["from"].clone()
}

fn refuse_service(server: &ApiServer) {
    server.set(Weather::RefusesOne("services/orders-ext-amqp", refusal(422, "it is to stay as it is")));
}

#[tokio::test(start_paused = true)]
async fn the_policy_lets_fewer_in_but_not_more_while_a_service_of_the_listener_is_refused() {
    let fewer = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.40.0.0/16"], "eachBroker": true});
    for expose in [Value::Null, json!({"type": "ClusterIP"}), fewer] {
        let server = ApiServer::new(Weather::Fine);
        let before = ["10.20.0.0/16", "10.30.0.0/16"];
        ask_for(&server, &before, &json!({"type": "LoadBalancer"}));
        under(&server, async {
            sleep(MINUTE).await;
            refuse_service(&server);
            ask_for(&server, &[], &expose);
            sleep(2 * MINUTE).await;
            assert_eq!(let_in(&server), blocks(&before), "everybody comes in from outside");
            assert!(!server.has("services/orders-ext0-amqp"), "it is opened under the policy of before");

            ask_for(&server, &["10.20.0.0/16"], &expose);
            sleep(2 * MINUTE).await;
            assert_eq!(let_in(&server), blocks(&["10.20.0.0/16"]));

            ask_for(&server, &[], &expose);
            server.set(Weather::Fine);
            sleep(3 * MINUTE).await;
            assert_eq!(let_in(&server), Value::Null, "it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_policy_is_not_taken_away_while_a_service_that_leads_in_from_outside_is_refused() {
    for expose in [Value::Null, json!({"type": "ClusterIP"})] {
        let server = ApiServer::new(Weather::Fine);
        ask_for(&server, &["10.20.0.0/16"], &json!({"type": "NodePort"}));
        under(&server, async {
            sleep(MINUTE).await;
            refuse_service(&server);
            ask_for(&server, &[], &expose);
            server.ask_for("networkPolicy", json!({"mode": "Disabled"}));
            sleep(2 * MINUTE).await;
            assert!(server.has(POLICY), "everybody comes in from outside");
            server.set(Weather::Fine);
            sleep(3 * MINUTE).await;
            assert!(!server.has(POLICY), "it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_replaced_at_once_while_a_service_that_lets_the_same_in_is_refused() {
    let server = ApiServer::new(Weather::Fine);
    ask_for(&server, &["10.20.0.0/16"], &json!({"type": "LoadBalancer"}));
    under(&server, async {
        sleep(MINUTE).await;
        refuse_service(&server);
        ask_for(&server, &["10.50.0.0/16"], &json!({"type": "LoadBalancer", "annotations": {"tier": "gold"}}));
        sleep(2 * MINUTE).await;
        assert_eq!(let_in(&server), blocks(&["10.50.0.0/16"]));
    })
    .await;
}

fn balancer(ranges: &[&str]) -> Value {
    json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges})
}

/// The type and the ranges of the listener's Service, as a spec asks for them.
fn exposed(server: &ApiServer) -> Value {
    let mut spec = server.object("services/orders-ext-amqp").unwrap()["spec"].clone();
    spec.as_object_mut().unwrap().retain(|field, _| ["type", "loadBalancerSourceRanges"].contains(&field.as_str()));
    spec
}

#[tokio::test(start_paused = true)]
async fn a_service_lets_fewer_in_but_not_more_while_the_policy_is_refused() {
    let (before, fewer) = (balancer(&["10.20.0.0/16", "10.30.0.0/16"]), balancer(&["10.20.0.0/16"]));
    for expose in [json!({"type": "LoadBalancer"}), json!({"type": "NodePort"}), balancer(&["10.0.0.0/8"])] {
        let server = ApiServer::new(Weather::Fine);
        ask_for(&server, &[], &before);
        under(&server, async {
            sleep(MINUTE).await;
            server.set(Weather::RefusesOne(POLICY, refusal(422, "spec.ingress: Invalid value")));
            ask_for(&server, &["10.20.0.0/16"], &expose);
            sleep(2 * MINUTE).await;
            assert_eq!(exposed(&server), before, "more come in from outside");

            ask_for(&server, &["10.20.0.0/16"], &fewer);
            sleep(2 * MINUTE).await;
            assert_eq!(exposed(&server), fewer);

            ask_for(&server, &["10.20.0.0/16"], &expose);
            server.set(Weather::Fine);
            sleep(3 * MINUTE).await;
            assert_eq!(exposed(&server), expose, "it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn annotations_of_a_service_wait_for_a_refused_policy_that_is_to_shut_somebody_out() {
    let (both, one) = (vec!["10.20.0.0/16", "10.30.0.0/16"], vec!["10.20.0.0/16"]);
    let annotated = |scheme: &str| json!({"type": "LoadBalancer", "annotations": {"scheme": scheme}});
    let scheme = |server: &ApiServer| {
        server.object("services/orders-ext-amqp").unwrap()["metadata"]["annotations"]["scheme"].clone()
    };
    for (before, from, expose, meanwhile) in [
        (&both, &one, json!({"type": "LoadBalancer"}), "internal"),
        (&both, &one, annotated("public"), "internal"),
        (&one, &both, annotated("public"), "public"),
    ] {
        let server = ApiServer::new(Weather::Fine);
        ask_for(&server, before, &annotated("internal"));
        under(&server, async {
            sleep(MINUTE).await;
            server.set(Weather::RefusesOne(POLICY, refusal(422, "spec.ingress: Invalid value")));
            ask_for(&server, from, &expose);
            sleep(2 * MINUTE).await;
            assert_eq!(scheme(&server), json!(meanwhile), "{from:?}, {expose}");
            server.set(Weather::Fine);
            sleep(3 * MINUTE).await;
            assert_eq!(scheme(&server), expose["annotations"]["scheme"], "it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_policy_and_a_service_that_are_both_to_let_others_in_do_not_wait_for_each_other() {
    for expose in [balancer(&["10.30.0.0/16"]), json!({"type": "NodePort"})] {
        let server = ApiServer::new(Weather::Fine);
        ask_for(&server, &["10.40.0.0/16"], &balancer(&["10.20.0.0/16"]));
        under(&server, async {
            sleep(MINUTE).await;
            ask_for(&server, &["10.50.0.0/16"], &expose);
            sleep(3 * MINUTE).await;
            assert_eq!(exposed(&server), expose);
            assert_eq!(let_in(&server), blocks(&["10.50.0.0/16"]));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn everybody_waits_for_any_change_of_a_service_and_a_new_peer_for_its_class() {
    let class = json!({"type": "LoadBalancer", "loadBalancerClass": "example.com/internal"});
    let annotated = json!({"type": "LoadBalancer", "annotations": {"example.com/scheme": "internal"}});
    for (from, expose, mode) in [
        (vec![], &class, "Managed"),
        (vec![], &annotated, "Managed"),
        (vec![], &annotated, "Disabled"),
        (vec!["10.0.0.0/8"], &class, "Managed"),
    ] {
        let server = ApiServer::new(Weather::Fine);
        let before = ["10.20.0.0/16"];
        ask_for(&server, &before, &json!({"type": "LoadBalancer"}));
        under(&server, async {
            sleep(MINUTE).await;
            refuse_service(&server);
            ask_for(&server, &from, expose);
            server.ask_for("networkPolicy", json!({"mode": mode}));
            sleep(2 * MINUTE).await;
            assert_eq!(let_in(&server), blocks(&before), "{mode}, {expose}: more come in from outside");
            server.set(Weather::Fine);
            sleep(3 * MINUTE).await;
            assert!(!server.has(POLICY) || let_in(&server) != blocks(&before), "it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_that_only_lets_more_in_does_not_wait_for_the_policy_that_waits_for_it() {
    let class = json!({"type": "LoadBalancer", "loadBalancerClass": "example.com/internal"});
    for (from, expose) in [(vec![], json!({"type": "LoadBalancer"})), (vec!["10.0.0.0/8"], class)] {
        let server = ApiServer::new(Weather::Fine);
        let before = ["10.40.0.0/16"];
        ask_for(&server, &before, &balancer(&["10.20.0.0/16"]));
        under(&server, async {
            sleep(MINUTE).await;
            ask_for(&server, &from, &expose);
            sleep(3 * MINUTE).await;
            assert_eq!(exposed(&server), json!({"type": "LoadBalancer"}));
            assert_ne!(let_in(&server), blocks(&before));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn fewer_are_let_in_but_not_more_while_the_config_map_is_refused() {
    let (both, one) = (["10.20.0.0/16", "10.30.0.0/16"], ["10.20.0.0/16"]);
    let server = ApiServer::new(Weather::Fine);
    ask_for(&server, &both, &balancer(&both));
    under(&server, async {
        sleep(MINUTE).await;
        server.set(Weather::RefusesOne("configmaps/orders-config", refusal(422, "it is immutable")));
        ask_for(&server, &one, &balancer(&one));
        sleep(2 * MINUTE).await;
        assert_eq!((let_in(&server), exposed(&server)), (blocks(&one), balancer(&one)), "nobody is shut out");

        ask_for(&server, &[], &json!({"type": "NodePort"}));
        sleep(2 * MINUTE).await;
        assert_eq!((let_in(&server), exposed(&server)), (blocks(&one), balancer(&one)), "it is ahead of the record");

        server.set(Weather::Fine);
        sleep(3 * MINUTE).await;
        let opened = (Value::Null, json!({"type": "NodePort"}));
        assert_eq!((let_in(&server), exposed(&server)), opened, "it goes on by itself");
    })
    .await;
}
