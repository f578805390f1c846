//! Plans for what RabbitMQ lists.

use serde_json::json;

use super::*;

fn definitions(exchanges: &str, queues: &str, bindings: &str) -> Definitions {
    Definitions {
        exchanges: serde_json::from_str(exchanges).unwrap(),
        queues: serde_json::from_str(queues).unwrap(),
        bindings: serde_json::from_str(bindings).unwrap(),
        policies: Some(Vec::new()),
        operator_policies: Some(Vec::new()),
        ..Definitions::default()
    }
}

fn queue(more: &str) -> Plan {
    let queue = format!(r#"[{{"name":"q","durable":true,"auto_delete":false,"messages":7{more}}}]"#);
    plan(&definitions("[]", &queue, "[]"), &["q".to_owned()])
}

fn why(plan: &Plan) -> Vec<&str> {
    plan.left.iter().map(|left| &*left.why).collect()
}

#[test]
fn a_queue_is_made_with_what_is_there_and_what_is_not_is_said() {
    let plan = queue(r#","type":"quorum","arguments":{"x-max-priority":5,"x-message-ttl":6,"x-queue-version":2}"#);
    assert_eq!(json!(plan.queues[0].arguments), json!({"x-queue-type": "quorum", "x-message-ttl": 6}));
    assert_eq!(why(&plan), ["x-max-priority: 5 is not in FerryMQ; the queue is made without"]);
}

#[test]
fn an_untyped_classic_queue_stays_classic_where_its_virtual_host_defaults_to_quorum() {
    let mut all = definitions("[]", r#"[{"name":"q","type":"classic","durable":true,"auto_delete":false}]"#, "[]");
    assert!(plan(&all, &[]).queues[0].arguments.is_empty());
    all.default_queue_type = Some("quorum".to_owned());
    assert_eq!(plan(&all, &[]).queues[0].arguments["x-queue-type"], "classic");
}

#[test]
fn queues_that_belong_to_a_program_or_are_of_another_kind_stay_and_so_do_their_messages() {
    for (more, told) in [
        (r#","exclusive":true"#, "exclusive"),
        (r#","type":"rabbit_mqtt_qos0_queue""#, "its 7 messages stay in RabbitMQ"),
    ] {
        let plan = queue(more);
        assert!(plan.queues.is_empty() && why(&plan)[0].contains(told), "{plan:?}");
    }
    let automatic =
        r#"[{"name":"a","durable":true,"auto_delete":true},{"name":"amq.gen-1","durable":false,"auto_delete":false}]"#;
    let plan = plan(&definitions("[]", automatic, "[]"), &[]);
    assert!(plan.queues.is_empty() && plan.left.len() == 2, "{plan:?}");
}

#[test]
fn the_overflow_of_a_policy_precedes_the_argument_only_in_a_quorum_queue() {
    let both = r#""arguments":{"x-overflow":"drop-head"},"effective_policy_definition":{"overflow":"reject-publish"}"#;
    for (kind, overflow) in [("quorum", Overflow::RejectPublish), ("classic", Overflow::DropHead)] {
        assert_eq!(queue(&format!(r#","type":"{kind}",{both}"#)).queues[0].in_rabbitmq.overflow, Some(overflow));
    }
}

#[test]
fn a_quorum_queue_of_rabbitmq_3_is_reported_if_it_gets_a_delivery_limit() {
    for (may_predate_4, arguments, reports) in [(true, "", 1), (true, r#""x-delivery-limit":5"#, 0), (false, "", 0)] {
        let queue = format!(
            r#"[{{"name":"q","type":"quorum","durable":true,"auto_delete":false,"arguments":{{{arguments}}}}}]"#
        );
        let plan = plan(&Definitions { may_predate_4, ..definitions("[]", &queue, "[]") }, &[]);
        assert_eq!(plan.left.iter().filter(|left| left.kind == "rules").count(), reports, "{plan:?}");
    }
}

#[test]
fn a_quorum_queue_of_which_no_delivery_limit_is_told_has_the_usual_one() {
    for (more, limit) in [
        (r#","type":"quorum""#, Some(20)),
        (r#","type":"quorum","delivery_limit":"unlimited""#, None),
        (r#","type":"quorum","arguments":{"x-delivery-limit":-1}"#, None),
        (r#","type":"quorum","effective_policy_definition":{"delivery-limit":50}"#, Some(50)),
        (r#","type":"classic""#, None),
    ] {
        assert_eq!(queue(more).queues[0].delivery_limit, limit, "{more}");
    }
}

#[test]
fn what_policies_give_a_queue_is_worked_out_where_rabbitmq_does_not_say_it() {
    let mut all = definitions("[]", r#"[{"name":"q","durable":true,"auto_delete":false}]"#, "[]");
    let policy = |pattern, priority, definition| json!({"name": "p", "pattern": pattern, "priority": priority, "definition": definition});
    let policies = [
        policy("", 0, json!({"expires": 1})),
        policy("^q", 1, json!({"message-ttl": 5, "max-length": 9})),
        policy("^other", 2, json!({"expires": 1})),
    ];
    all.policies = serde_json::from_value(json!(policies)).unwrap();
    let cap = policy(".", 0, json!({"message-ttl": 7, "max-length": 7}));
    all.operator_policies = serde_json::from_value(json!([cap])).unwrap();
    all.apply_policies();
    let expected = Attributes { message_ttl: Some(5), max_length: Some(7), ..Attributes::default() };
    assert_eq!(plan(&all, &[]).queues[0].in_rabbitmq, expected);
}

fn exchanges(kind: &str, names: &[&str]) -> String {
    let one = |name| json!({"name": name, "type": kind, "durable": true, "auto_delete": false, "internal": false});
    names.iter().map(one).collect::<Value>().to_string()
}

#[test]
fn the_way_of_the_dead_letters_of_a_chosen_queue_is_made_or_known_to_be_broken() {
    let queues = r#"[
        {"name":"q","durable":true,"auto_delete":false,"arguments":{"x-dead-letter-exchange":"dead"}},
        {"name":"other","durable":true,"auto_delete":false},
        {"name":"spent","durable":true,"auto_delete":false}]"#;
    let bindings = r#"[{"source":"dead","destination":"spent","destination_type":"queue","routing_key":"1"}]"#;
    for (kind, is_broken) in [("fanout", false), ("x-consistent-hash", true)] {
        let plan = plan(&definitions(&exchanges(kind, &["dead"]), queues, bindings), &["q".to_owned()]);
        let made: Vec<_> = plan.queues.iter().map(|queue| (&*queue.name, queue.has_messages)).collect();
        assert_eq!(made, [("spent", false), ("q", true)]);
        assert_eq!((plan.queues[1].lacks_dead_letter_route, plan.bindings.is_empty()), (is_broken, is_broken));
    }
}

#[test]
fn bindings_between_exchanges_that_lead_to_a_chosen_queue_are_made() {
    let exchanges = &exchanges("topic", &["a", "b", "c", "beyond", "aside", "before"]);
    let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
    let bindings = r#"[
        {"source":"a","destination":"b","destination_type":"exchange","routing_key":"k"},
        {"source":"b","destination":"a","destination_type":"exchange","routing_key":"k"},
        {"source":"b","destination":"c","destination_type":"exchange","routing_key":"k"},
        {"source":"c","destination":"beyond","destination_type":"exchange","routing_key":"k"},
        {"source":"aside","destination":"c","destination_type":"queue","routing_key":"k"},
        {"source":"before","destination":"aside","destination_type":"exchange","routing_key":"k"},
        {"source":"c","destination":"q","destination_type":"queue","routing_key":"k"}]"#;
    let plan = plan(&definitions(exchanges, queues, bindings), &["q".to_owned()]);
    let made: Vec<_> = plan.bindings.iter().map(|it| (&*it.exchange, &*it.destination, it.to_exchange)).collect();
    assert_eq!(made, [("a", "b", true), ("b", "a", true), ("b", "c", true), ("c", "q", false)]);
    assert_eq!((plan.exchanges.len(), plan.left.len()), (3, 0));
}

#[test]
fn messages_that_wait_to_be_dead_lettered_stay_unless_their_queue_is_named() {
    let unnamed = |messages: u64, more: &str| {
        let queue = format!(r#"[{{"name":"q","durable":true,"auto_delete":false,"messages":{messages}{more}}}]"#);
        plan(&definitions("[]", &queue, "[]"), &[])
    };
    for (more, waits) in [
        (r#","arguments":{"x-message-ttl":5,"x-dead-letter-exchange":""}"#, true),
        (r#","effective_policy_definition":{"message-ttl":5,"dead-letter-exchange":"work"}"#, true),
        (r#","arguments":{"x-message-ttl":5},"effective_policy_definition":{"dead-letter-exchange":"work"}"#, true),
        (r#","arguments":{"x-message-ttl":5}"#, false),
        (r#","arguments":{"x-dead-letter-exchange":"dead"}"#, false),
    ] {
        let (all, empty, named) = (unnamed(7, more), unnamed(0, more), queue(more));
        assert_eq!((all.queues[0].has_messages, all.needs_another_run), (!waits, waits), "{more}");
        assert_eq!(why(&all).iter().any(|why| why.contains("with --queue 'q'")), waits, "{more}");
        assert!(!empty.needs_another_run && !named.needs_another_run && named.queues[0].has_messages, "{more}");
    }
}

#[test]
fn a_queue_that_was_made_and_has_messages_at_the_end_is_not_called_missed() {
    let mut plan = queue("");
    plan.miss("q", "it was not listed");
    assert_eq!(why(&plan), ["at the end it has messages in RabbitMQ, or cannot be counted"]);
    assert!(plan.needs_another_run);
}

#[test]
fn messages_that_wait_in_an_exchange_are_said_and_keep_a_move_from_being_done() {
    for (more, told, waits) in [
        (r#","messages_delayed":3"#, "asked: 3)", true),
        (r#","messages_delayed":0"#, "asked: 0)", false),
        ("", "asked: number not known)", false),
    ] {
        let exchanges = format!(
            r#"[{{"name":"later","type":"x-delayed-message","durable":true,"auto_delete":false,"internal":false{more}}}]"#
        );
        let plan = plan(&definitions(&exchanges, "[]", "[]"), &[]);
        assert!(why(&plan)[0].contains(told), "{plan:?}");
        assert_eq!(plan.needs_another_run, waits, "{more}");
    }
}

#[test]
fn a_queue_that_may_expire_before_its_turn_is_warned_of_and_moved() {
    for (more, expires) in [
        (r#","arguments":{"x-expires":60000}"#, true),
        (r#","effective_policy_definition":{"expires":60000}"#, true),
        (r#","arguments":{"x-message-ttl":60000}"#, false),
    ] {
        let plan = queue(more);
        assert_eq!(why(&plan).iter().any(|why| why.starts_with("it expires")), expires, "{more}");
        assert!(plan.queues[0].has_messages && !plan.needs_another_run, "{more}");
    }
}

#[test]
fn a_stream_is_made_without_its_messages() {
    let plan = queue(r#","type":"stream","arguments":{"x-queue-type":"stream","x-max-age":"7D"}"#);
    assert!(!plan.queues[0].has_messages && plan.queues[0].arguments.len() == 2);
    assert_eq!(why(&plan), ["a stream is made without its 7 messages"]);
}

#[test]
fn messages_that_rabbitmq_does_not_count_are_not_taken_for_none() {
    let queues = r#"[
        {"name":"empty","durable":true,"auto_delete":true,"messages":0},
        {"name":"uncounted","durable":true,"auto_delete":true},
        {"name":"log","type":"stream","durable":true,"auto_delete":false}]"#;
    let plan = plan(&definitions("[]", queues, "[]"), &[]);
    let told = why(&plan);
    assert!(told[0].ends_with("declares it anew"), "{told:?}");
    assert!(told[1].ends_with("; its messages (number not known) stay in RabbitMQ"), "{told:?}");
    assert_eq!(told[2], "a stream is made without its messages (number not known)");
}

#[test]
fn bindings_follow_their_exchange_and_their_queue() {
    let exchanges = r#"[
        {"name":"","type":"direct","durable":true,"auto_delete":false,"internal":false},
        {"name":"amq.topic","type":"topic","durable":true,"auto_delete":false,"internal":false},
        {"name":"amq.headers","type":"headers","durable":true,"auto_delete":false,"internal":false},
        {"name":"orders","type":"topic","durable":true,"auto_delete":false,"internal":false,"arguments":{"alternate-exchange":"lost"}},
        {"name":"by-hash","type":"x-consistent-hash","durable":true,"auto_delete":false,"internal":false}]"#;
    let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
    let binding = |source: &str, kind: &str| {
        format!(
            r#"{{"source":"{source}","destination":"q","destination_type":"{kind}","routing_key":"k","arguments":{{}}}}"#
        )
    };
    let bindings = [
        ("", "queue"),
        ("amq.topic", "queue"),
        ("amq.headers", "queue"),
        ("orders", "queue"),
        ("by-hash", "queue"),
        ("orders", "exchange"),
    ]
    .map(|(source, kind)| binding(source, kind))
    .join(",");
    let plan = plan(&definitions(exchanges, queues, &format!("[{bindings}]")), &[]);
    let made: Vec<_> = plan.bindings.iter().map(|binding| &*binding.exchange).collect();
    assert_eq!((made, plan.exchanges.len()), (vec!["amq.topic", "amq.headers", "orders"], 1));
    assert_eq!(plan.exchanges[0].arguments["alternate-exchange"], "lost");
    let left: Vec<_> = plan.left.iter().map(|left| (left.kind, &*left.name)).collect();
    assert_eq!(left, [("exchange", "by-hash"), ("binding", "by-hash -> q"),]);
}

#[test]
fn a_binding_whose_key_ferrymq_would_refuse_is_said_and_the_others_are_made() {
    let exchanges = r#"[{"name":"orders","type":"topic","durable":true,"auto_delete":false,"internal":false}]"#;
    let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
    let bindings = r#"[
        {"source":"orders","destination":"q","destination_type":"queue","routing_key":"paid\n"},
        {"source":"orders","destination":"q","destination_type":"queue","routing_key":"paid"}]"#;
    let plan = plan(&definitions(exchanges, queues, bindings), &["q".to_owned()]);
    let made: Vec<_> = plan.bindings.iter().map(|binding| &*binding.routing_key).collect();
    assert_eq!(made, ["paid"]);
    assert!(why(&plan)[0].starts_with(r#""paid\n" is no key in FerryMQ"#), "{plan:?}");
}

#[test]
fn a_queue_that_slipped_between_two_pages_of_the_list_is_said() {
    let bindings = r#"[
        {"source":"","destination":"listed","destination_type":"queue","routing_key":"listed"},
        {"source":"","destination":"amq.gen-1","destination_type":"queue","routing_key":"amq.gen-1"},
        {"source":"","destination":"slipped","destination_type":"queue","routing_key":"slipped"}]"#;
    let queues = r#"[{"name":"listed","durable":true,"auto_delete":false}]"#;
    let plan = plan(&definitions("[]", queues, bindings), &[]);
    let left: Vec<_> = plan.left.iter().filter(|left| left.kind == "queue").map(|left| &*left.name).collect();
    assert_eq!(left, ["slipped"]);
    assert!(plan.needs_another_run);
}
