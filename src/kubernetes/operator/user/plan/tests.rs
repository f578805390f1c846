use ferrymq_admin_api::UserView;
use ferrymq_api::Reason;

use super::*;
use crate::{
    cluster_state::Formed,
    fixture::{cluster, formed, user},
    objects::{Kind, Object},
    user::links::UserLink,
};

const SPEC: &str = "{cluster: orders, permissions: [{read: '^orders'}]}";

fn password() -> Password {
    Password { text: "secret".to_owned(), version: "u/1".to_owned() }
}

/// A user of which all is there that Kubernetes has.
fn observed(spec: &str, view: Option<UserView>) -> Observed {
    let cluster = cluster("{storage: {size: 1Gi}}");
    Observed {
        cluster: formed(),
        binding: Some(binding::secret(&user(spec), &cluster, "secret", None)),
        checked: Some(cluster),
        living: vec!["uid-of-billing".to_owned()],
        password: Some(Ok(password())),
        link: Some(UserLink::to_nobody()),
        view,
        ..Observed::default()
    }
}

fn view(user: &CheckedUser) -> UserView {
    UserView { name: user.name.clone(), declared: Some(declaration(user, &password()).declared()) }
}

fn declared(plan: Plan) -> Declare {
    match plan {
        Plan::Declare(declare) => *declare,
        _ => panic!("it is not declared"),
    }
}

#[tokio::test]
async fn a_user_is_declared_and_then_left_alone() {
    let user = user(SPEC);
    let declare = declared(next(&user, &observed(SPEC, None)));
    assert_eq!((declare.why, declare.declaration.permissions.len()), (Why::New, 1));
    assert!(next(&user, &observed(SPEC, Some(view(&user)))) == Plan::Settled);
}

#[tokio::test]
async fn a_user_that_the_broker_has_needs_its_finalizer_whatever_is_in_the_way() {
    let user = user(SPEC);
    let needs = |observed: &Observed| next(&user, observed).needs_finalizer(&user, observed);
    let without_password = |view| Observed { password: Some(Err("it is gone".to_owned())), ..observed(SPEC, view) };
    assert!(needs(&observed(SPEC, None)));
    assert!(needs(&observed(SPEC, Some(view(&user)))));
    assert!(needs(&without_password(Some(view(&user)))));
    assert!(!needs(&without_password(None)));
    assert!(!needs(&Observed::default()));
}

#[tokio::test]
async fn a_secret_whose_mark_is_a_hash_of_its_password_is_written_once_more() {
    let user = user(SPEC);
    let mut observed = observed(SPEC, Some(view(&user)));
    let there = observed.binding.as_mut().unwrap();
    let mark = fingerprint(&serde_json::to_value(&*there).unwrap());
    there.annotations_mut().insert(WRITTEN_ANNOTATION.to_owned(), mark);
    let Plan::WriteBinding(secret) = next(&user, &observed) else { panic!("the mark stays") };
    let written = Object::new(Kind::Secret, secret.name_any(), &*secret).unwrap();
    observed.binding = Some(serde_json::from_value(written.value).unwrap());
    assert!(next(&user, &observed) == Plan::Settled);
}

#[tokio::test]
async fn another_password_and_other_permissions_are_told() {
    let user = user(SPEC);
    let mut changed = observed(SPEC, Some(view(&user)));
    changed.password = Some(Ok(Password { version: "u/2".to_owned(), ..password() }));
    assert_eq!(declared(next(&user, &changed)).why, Why::Password);
    let wider = crate::fixture::user("{cluster: orders, permissions: [{read: .*}]}");
    assert_eq!(declared(next(&wider, &observed(SPEC, Some(view(&user))))).why, Why::Permissions);
}

#[tokio::test]
async fn the_secret_comes_first_also_before_the_brokers_are_there() {
    let mut observed = observed(SPEC, None);
    (observed.binding, observed.password, observed.cluster) = (None, None, ClusterState::Unformed);
    let Plan::WriteBinding(secret) = next(&user(SPEC), &observed) else { panic!("no Secret is written") };
    assert_eq!(secret.name_any(), "orders-user-billing");
    let made = secret.data.as_ref().and_then(|data| data.get("password")).map(|password| password.0.len());
    assert_eq!(made, Some(MADE));
    observed.binding = Some(*secret);
    observed.password = Some(Ok(password()));
    observed.binding = Some(binding::secret(&user(SPEC), observed.checked.as_ref().unwrap(), "secret", None));
    assert!(matches!(next(&user(SPEC), &observed), Plan::ClusterNotReady(_)));
}

#[tokio::test]
async fn a_changed_password_is_in_the_secret_for_clients_too() {
    let user = user(SPEC);
    let mut changed = observed(SPEC, Some(view(&user)));
    changed.password = Some(Ok(Password { text: "other".to_owned(), version: "u/2".to_owned() }));
    let Plan::WriteBinding(secret) = next(&user, &changed) else { panic!("no Secret is written") };
    assert_eq!(secret.data.unwrap()["password"].0, b"other");
}

fn refused() -> Plan {
    Plan::BindingRefused(Trouble { reason: Reason::Refused, message: "it is immutable".to_owned(), stalls: true })
}

/// A user that the broker has, and whose password is another one by now.
fn with_another_password() -> Observed {
    let password = Password { text: "other".to_owned(), version: "u/2".to_owned() };
    Observed { password: Some(Ok(password)), ..observed(SPEC, Some(view(&user(SPEC)))) }
}

#[tokio::test]
async fn a_secret_for_clients_that_is_refused_keeps_no_old_password() {
    let narrower = user("{cluster: orders, passwordSecret: {name: billing}}");
    let mut changed = with_another_password();
    let Declare { declaration, then, .. } = declared(despite(&narrower, &changed, refused()));
    assert_eq!((declaration.password.as_str(), declaration.permissions.len()), ("other", 0));
    assert!(then == refused(), "it is called ready");
    assert!(despite(&user(SPEC), &observed(SPEC, Some(view(&user(SPEC)))), refused()) == refused());
    changed.cluster = ClusterState::Formed(Formed { brokers: 3, mirrors: None, paused: true });
    assert!(despite(&narrower, &changed, refused()) == refused(), "nothing is changed while it is paused");
}

const BROUGHT: &str = "{cluster: orders, passwordSecret: {name: billing}, permissions: [{read: '^orders'}]}";

/// The broker does as it is told. Gives the password.
fn carry_out(plan: Plan, observed: &mut Observed) -> String {
    let told = declared(plan).declaration;
    observed.view = Some(UserView { declared: Some(told.declared()), name: told.name });
    told.password
}

/// The API server takes the Secret for clients.
fn write(plan: Plan, observed: &mut Observed) {
    let Plan::WriteBinding(mut secret) = plan else { panic!("no Secret is written") };
    let before = observed.binding.as_ref().and_then(ResourceExt::resource_version).unwrap_or_default();
    secret.metadata.resource_version = Some(format!("{before}1"));
    observed.binding = Some(*secret);
}

/// What is read where the spec names no Secret.
fn read_made(observed: &mut Observed) {
    observed.password = observed.binding.as_ref().and_then(made_password).map(Ok);
}

#[tokio::test]
async fn a_password_that_was_replaced_does_not_come_back_from_the_secret_for_clients() {
    let (brings, brings_none) = (user(BROUGHT), user(SPEC));
    let mut observed = with_another_password();
    let brought = observed.password.clone();
    let mut replaced = vec!["secret".to_owned()];
    // The second time the Secret for clients has the mark of the first.
    for _ in 0..2 {
        observed.password.clone_from(&brought);
        assert_eq!(carry_out(despite(&brings, &observed, refused()), &mut observed), "other");
        assert!(despite(&brings, &observed, refused()) == refused(), "it is told again and again");

        read_made(&mut observed);
        assert!(despite(&brings_none, &observed, refused()) == refused(), "the replaced password is told");
        write(next(&brings_none, &observed), &mut observed);
        read_made(&mut observed);
        let made = carry_out(next(&brings_none, &observed), &mut observed);
        assert!(!replaced.contains(&made));
        assert!(next(&brings_none, &observed) == Plan::Settled);
        replaced.push(made);
    }
}

#[tokio::test]
async fn a_password_that_the_secret_for_clients_has_caught_up_with_stays_when_it_is_brought_no_more() {
    let brings = user(BROUGHT);
    let mut observed = with_another_password();
    carry_out(despite(&brings, &observed, refused()), &mut observed);
    write(next(&brings, &observed), &mut observed);
    carry_out(next(&brings, &observed), &mut observed);
    assert!(despite(&brings, &observed, refused()) == refused(), "the Secret has it, whatever else it lacks");
    read_made(&mut observed);
    assert_eq!(carry_out(next(&user(SPEC), &observed), &mut observed), "other");
}

#[tokio::test]
async fn a_cluster_that_cannot_be_keeps_no_old_password() {
    let changed = Observed { checked: None, ..with_another_password() };
    let Declare { declaration, then, .. } = declared(next(&user("{cluster: orders}"), &changed));
    assert_eq!((declaration.password.as_str(), declaration.permissions.len()), ("other", 0));
    assert!(matches!(then, Plan::ClusterNotReady(_)));
}

#[tokio::test]
async fn a_password_that_no_secret_of_the_user_has_is_never_told() {
    let narrower = user("{cluster: orders}");
    let unstored = Observed { binding: None, password: None, ..with_another_password() };
    let mut foreign = with_another_password();
    foreign.binding.as_mut().unwrap().metadata.owner_references = None;
    for mut observed in [unstored, foreign] {
        let Declare { declaration, .. } = declared(despite(&narrower, &observed, refused()));
        assert!(declaration.permissions.is_empty());
        assert_eq!(declaration.password_version, password().version, "the broker keeps the password that it has");
        observed.view = None;
        assert!(despite(&narrower, &observed, refused()) == refused());
    }
}

#[tokio::test]
async fn a_secret_of_somebody_else_is_left_alone() {
    let mut observed = observed(SPEC, None);
    if let Some(secret) = &mut observed.binding {
        secret.metadata.owner_references = None;
    }
    let Plan::NameTaken(sentence) = next(&user(SPEC), &observed) else { panic!("it is not taken") };
    assert!(sentence.contains("Secret orders-user-billing already"), "{sentence}");
}

#[tokio::test]
async fn a_name_has_one_owner() {
    let user = user(SPEC);
    let mut older = observed(SPEC, None);
    older.rival = Some("shop/first".to_owned());
    let Plan::Conflict(sentence) = next(&user, &older) else { panic!("no conflict") };
    assert!(sentence.contains("belongs to User shop/first"), "{sentence}");

    older.view = Some(view(&user));
    assert!(!matches!(next(&user, &older), Plan::Conflict(_)), "who has the name keeps it");

    let of_cluster = UserView { name: "billing".to_owned(), declared: None };
    let Plan::Conflict(sentence) = next(&user, &observed(SPEC, Some(of_cluster))) else { panic!("no conflict") };
    assert!(sentence.contains("belongs to cluster orders itself"), "{sentence}");

    let mut theirs = view(&user);
    if let Some(owner) = theirs.declared.as_mut().and_then(|declared| declared.owner.as_mut()) {
        owner.uid = "another".to_owned();
    }
    // One that is no more gives way; one that is there does not.
    let gone = declared(next(&user, &observed(SPEC, Some(theirs.clone()))));
    assert_eq!(gone.stale_owner.as_deref(), Some("another"));
    let mut living = observed(SPEC, Some(theirs));
    living.living.push("another".to_owned());
    assert!(matches!(next(&user, &living), Plan::Conflict(_)));
}

#[tokio::test]
async fn a_user_that_is_nobodys_is_taken_as_it_is_unless_it_was_left_between_two_owners() {
    let user = user(SPEC);
    // Retained, restored, and neither.
    for (version, stale_owner) in [("u/1", None), ("", None), ("between-owners/u/1", Some(""))] {
        let nobodys = UserDeclared {
            owner: None,
            password_version: version.to_owned(),
            permissions: Vec::new(),
            restrictions: Default::default(),
            tags: Vec::new(),
        };
        let view = UserView { declared: Some(nobodys), ..view(&user) };
        assert_eq!(declared(next(&user, &observed(SPEC, Some(view)))).stale_owner.as_deref(), stale_owner, "{version}");
    }
}

#[tokio::test]
async fn a_password_that_is_missing_stops_it_with_a_sentence() {
    let mut observed = observed(SPEC, None);
    observed.password = Some(Err("there is no Secret x".to_owned()));
    assert!(next(&user(SPEC), &observed) == Plan::PasswordMissing("there is no Secret x".to_owned()));
}

#[tokio::test]
async fn permissions_are_taken_away_also_while_the_password_is_missing() {
    let mut observed = observed(SPEC, Some(view(&user(SPEC))));
    observed.password = Some(Err("there is no Secret x".to_owned()));
    let missing = Plan::PasswordMissing("there is no Secret x".to_owned());
    assert!(next(&user(SPEC), &observed) == missing);
    let mut narrower = user("{cluster: orders}");
    let Declare { declaration, then, .. } = declared(next(&narrower, &observed));
    assert!(then == missing);
    assert!(declaration.permissions.is_empty());
    assert_eq!(declaration.password_version, password().version, "the broker keeps the password that it has");
    narrower.uid = "another".to_owned();
    assert!(next(&narrower, &observed) == missing, "nothing is taken over with the password of the one before");
}

#[tokio::test]
async fn what_is_added_to_the_permissions_waits_for_the_password_that_the_spec_names() {
    let before = "{cluster: orders, permissions: [{write: '^orders', read: '^orders'}]}";
    let changed = user(
        "{cluster: orders, passwordSecret: {name: next}, permissions: [{configure: '^orders', write: '.*', read: \
         '^orders-eu'}, {virtualHost: other, read: '^orders'}]}",
    );
    let mut observed = observed(before, Some(view(&user(before))));
    observed.password = Some(Err("there is no Secret next".to_owned()));
    let missing = Plan::PasswordMissing(format!("there is no Secret next; {}", withheld::SENTENCE));
    let Declare { declaration: told, then, .. } = declared(next(&changed, &observed));
    let meanwhile = user("{cluster: orders, permissions: [{write: '^orders', read: '^orders-eu'}]}");
    assert_eq!(told.permissions, declaration(&meanwhile, &password()).permissions);
    assert!(then == missing);
    carry_out(next(&changed, &observed), &mut observed);
    assert!(next(&changed, &observed) == missing, "it is told again and again");

    observed.password = Some(Ok(Password { text: "other".to_owned(), version: "next/1".to_owned() }));
    write(next(&changed, &observed), &mut observed);
    let told = declared(next(&changed, &observed)).declaration;
    assert_eq!(told.password, "other");
    assert_eq!(told.permissions, declaration(&changed, &password()).permissions);
}

const RESTRICTED: &str = "{cluster: orders, permissions: [{write: .*}], topicPermissions: [{exchange: b, write: ^eu}]}";

#[tokio::test]
async fn a_new_password_alone_lifts_no_restriction() {
    let (before, edited) = (user(RESTRICTED), user("{cluster: orders, permissions: [{write: .*}]}"));
    let observed = observed(RESTRICTED, Some(view(&before)));
    assert!(next(&before, &observed) == Plan::Settled);
    assert_eq!(declared(next(&edited, &observed)).why, Why::Permissions);
    let told = only_password(&edited, &observed, &edited.declaration("new", "u/2")).unwrap();
    assert_eq!(told.restrictions, before.restrictions);
    assert_eq!(as_permitted(&edited, &observed).unwrap().restrictions, before.restrictions);
}

#[tokio::test]
async fn while_the_password_is_missing_restrictions_are_added_and_not_lifted() {
    let mut observed = observed(RESTRICTED, Some(view(&user(RESTRICTED))));
    observed.password = Some(Err("there is no Secret".to_owned()));
    let edited = user(&RESTRICTED.replace("exchange: b", "exchange: a"));
    let told = declared(next(&edited, &observed)).declaration.restrictions.topic_permissions;
    assert_eq!(told.iter().map(|it| it.exchange.as_str()).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn a_user_waits_for_a_virtual_host_that_its_cluster_names() {
    let checked = Some(cluster("{storage: {size: 1Gi}, virtualHosts: [{name: shop}]}"));
    let observed = Observed { checked, ..Observed::default() };
    for (host, waits) in [("shop", true), ("shpo", false)] {
        let user = user(&format!("{{cluster: orders, permissions: [{{virtualHost: {host}}}]}}"));
        let outcome = awaiting_hosts(Plan::VirtualHostNotFound(String::new()), &user, &observed);
        assert_eq!(matches!(outcome, Plan::ClusterNotReady(_)), waits, "{host}");
    }
}

#[tokio::test]
async fn while_the_password_is_missing_tags_are_revoked_and_not_granted() {
    let spec = "{cluster: orders, tags: [monitoring, policymaker]}";
    let mut observed = observed(spec, Some(view(&user(spec))));
    observed.password = Some(Err("there is no Secret".to_owned()));
    let edited = user(&spec.replace("policymaker", "administrator"));
    assert_eq!(declared(next(&edited, &observed)).declaration.tags, ["monitoring"]);
    assert_eq!(as_permitted(&edited, &observed).unwrap().tags, ["monitoring", "policymaker"]);
}
