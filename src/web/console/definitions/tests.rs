use std::sync::Mutex;

use ferrymq_overseer::{Answer, Change, Error, Password, Policy, Result};

use super::{
    Document, Entry,
    import::{self, ImportTarget, Problems, Reference},
    object, read, write,
};

/// Has only the virtual host `/`, and refuses exchange types of plugins.
#[derive(Default)]
struct Recorder(Mutex<Vec<Change>>);

impl ImportTarget for Recorder {
    fn validate(&self, change: &Change) -> Result<()> {
        match change {
            Change::DeclareExchange(it) if it.kind.starts_with("x-") => Err(Error::Invalid("unknown type".into())),
            _ => Ok(()),
        }
    }

    fn has<'a>(&'a self, reference: &'a Reference) -> Answer<'a, bool> {
        Box::pin(async move { Ok(*reference == Reference::VirtualHost("/".into())) })
    }

    fn store<'a>(&'a self, change: &'a Change) -> Answer<'a, ()> {
        self.0.lock().unwrap().push(change.clone());
        Box::pin(async { Ok(()) })
    }
}

fn imported(text: &str, vhost: Option<&str>, skip: bool) -> (Result<Problems>, Vec<Change>) {
    let (recorder, document) = (Recorder::default(), Document::parse(text.as_bytes(), vhost).unwrap());
    let result = futures::executor::block_on(import::run(&recorder, &document, skip));
    (result, recorder.0.into_inner().unwrap())
}

#[test]
fn a_file_is_applied_in_the_order_of_its_dependencies() {
    let file = r#"{"rabbit_version":"3.8.9","policies":null,
        "bindings":[{"vhost":"v","source":"amq.topic","destination":"q","destination_type":"queue","arguments":[]}],
        "queues":[{"vhost":"v","name":"q","durable":"true","type":"classic"}],
        "users":[{"name":"u","password_hash":"","tags":"monitoring, x","limits":{"max-channels":-1}}],
        "vhosts":[{"name":"v","limits":[],"metadata":{"default_queue_type":"quorum"}}]}"#;
    let (result, changes) = imported(file, None, false);
    assert_eq!(result.unwrap().count, 0);
    let [
        Change::PutVirtualHost { .. },
        Change::PutUser { password: Password::Keep, tags, .. },
        Change::SetUserLimit { value: None, .. },
        Change::DeclareQueue(queue),
        Change::Bind(_),
    ] = changes.as_slice()
    else {
        panic!("{changes:?}")
    };
    assert_eq!(tags.join(" "), "monitoring x");
    assert!(queue.durable && queue.arguments["x-queue-type"] == "classic");
}

#[test]
fn what_is_unsupported_refuses_the_file_or_is_skipped_with_its_bindings() {
    let file = r#"{"parameters":[{"component":"shovel","name":"s","value":{"src-uri":"amqp://u:secret@h"}}],
        "exchanges":[{"name":"e","type":"x-random"}],"queues":[{"name":"q"}],
        "bindings":[{"source":"e","destination":"q","destination_type":"queue"}]}"#;
    let (result, changes) = imported(file, Some("/"), false);
    let why = result.unwrap_err().to_string();
    assert!(changes.is_empty() && why.contains("parameters[0] 's'") && !why.contains("secret"), "{why}");
    let (result, changes) = imported(file, Some("/"), true);
    assert_eq!((result.unwrap().count, changes.len()), (3, 1));
}

#[test]
fn a_malformed_or_contradictory_file_changes_nothing() {
    for (second, skip) in [(r#"{"name":7}"#, true), (r#"{"name":"q","durable":true}"#, false)] {
        let (result, changes) = imported(&format!(r#"{{"queues":[{{"name":"q"}},{second}]}}"#), Some("/"), skip);
        assert!(result.unwrap_err().to_string().contains("queues[1]") && changes.is_empty());
    }
}

#[test]
fn a_virtual_host_gets_no_users_and_no_reserved_names() {
    let file = r#"{"users":[{"name":"u"}],"exchanges":[{"name":"amq.rabbitmq.log"}],
        "queues":[{"name":"amq.gen-1"},{"name":"q","vhost":"other"}],
        "bindings":[{"source":"amq.topic","destination":"amq.gen-1","destination_type":"queue"}]}"#;
    let (_, changes) = imported(file, Some("/"), false);
    assert!(matches!(changes.as_slice(), [Change::DeclareQueue(queue)] if queue.vhost == "/"), "{changes:?}");
}

#[test]
fn an_operator_policy_goes_there_and_back_as_a_parameter() {
    let policy =
        Policy { vhost: "/".into(), operator: true, apply_to: "queues".into(), priority: 3, ..Policy::default() };
    let file = object! { "parameters": write::parameters(&[], std::slice::from_ref(&policy)) };
    assert_eq!(imported(&file.to_string(), None, false).1, vec![Change::PutPolicy(policy)]);
}

#[test]
fn a_user_has_one_password() {
    let user = |fields: &str| read::user(&Entry::parse(format!(r#"{{"name":"u",{fields}}}"#).as_bytes()).unwrap());
    assert!(matches!(user(r#""password_hash":"""#), Ok(Change::PutUser { password: Password::Clear, .. })));
    assert!(matches!(user(r#""password_hash":"REDACTED""#), Ok(Change::PutUser { password: Password::Keep, .. })));
    let exported = user(r#""password_hash":"","ferrymq_password_hash":"h""#);
    assert!(matches!(exported, Ok(Change::PutUser { password: Password::Stored(_), .. })));
    assert!(user(r#""password_hash":"h","password":"p""#).is_err());
}

#[test]
fn many_small_values_are_refused_before_they_are_parsed() {
    let many = "0,".repeat(250_000);
    let file = format!(r#"{{"queues":[{many}0]}}"#);
    assert!(Entry::parse(file.as_bytes()).is_err() && Document::parse(file.as_bytes(), None).is_err());
    assert!(Entry::parse(format!(r#"{{"payload":"\"{many}"}}"#).as_bytes()).is_ok());
}

#[test]
fn a_string_is_never_parsed_as_json_again() {
    for dollar in ["$".to_owned(), format!(r"\u{:04x}", b'$')] {
        let text = format!(r#"{{"a":{{"{dollar}serde_json::private::RawValue":"[[1]]"}}}}"#);
        assert!(Entry::parse(text.as_bytes()).is_err_and(|why| why.to_string().contains("must not begin")), "{text}");
    }
}
