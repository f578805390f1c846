//! The only reads of a reconcile: the user's cluster, its Secrets, the other users, and what the broker has.

use ferrymq_admin_api::UserView;
use ferrymq_api::{CheckedUser, Cluster, MessageQueue, PasswordSecret, User};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};

use crate::{
    cluster_state::{self, ClusterState},
    context::Context,
    error::{ReconcileError, chain},
    links::{LinkError, secret_text},
    message_queue::{
        build::{AUTHORITIES_KEY, SECURE_URI_KEY},
        endpoints,
    },
    names::{self, USER_PASSWORD_LABEL},
    own_brokers::recorded_id,
    siblings,
    user::{holders::wants, links::UserLink},
};

/// The maximum length of a password in bytes.
const MOST_BYTES: usize = 255;

/// The observed state of a user and its surroundings.
#[derive(Default)]
pub(crate) struct Observed {
    /// Its cluster.
    pub(crate) cluster: ClusterState,
    /// The validated cluster, if it exists and is valid, with the listeners that are advertised to clients.
    pub(crate) checked: Option<Cluster>,
    /// The whole namespace is being deleted.
    pub(crate) namespace_going: bool,
    /// A user with the same name in the same cluster that takes precedence over this one.
    pub(crate) rival: Option<String>,
    /// The uids of all users that belong, or may belong, to this cluster.
    pub(crate) living: Vec<String>,
    /// The password. `None` if one must be generated; an error message if the one that the spec names is missing.
    pub(crate) password: Option<Result<Password, String>>,
    /// The Secret for its clients, or another object of that name.
    pub(crate) binding: Option<Secret>,
    /// The CA certificates for clients as PEM, if the cluster listens with TLS. Taken from the cluster's own client
    /// Secret.
    pub(crate) authorities: Option<String>,
    /// A broker that answers.
    pub(crate) link: Option<UserLink>,
    /// Why no broker answers.
    pub(crate) silence: String,
    /// The user as the broker has it.
    pub(crate) view: Option<UserView>,
}

/// A password, and the version of the Secret that it came from.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Password {
    pub(crate) text: String,
    pub(crate) version: String,
}

/// Reads the user from the API server, because the watch may be stale.
pub(crate) async fn current(resource: &User, context: &Context) -> Result<Option<User>, ReconcileError> {
    let name = resource.name_any();
    Api::<User>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default())
        .get_opt(&name)
        .await
        .map_err(|source| ReconcileError::Read { what: format!("User {name}"), source })
}

pub(crate) async fn read(user: &CheckedUser, context: &Context) -> Result<Observed, ReconcileError> {
    let (cluster, resource) = cluster_state::read(&user.namespace, &user.cluster, context);
    let mut observed = within(cluster, resource.as_deref(), user, context).await?;
    if observed.link.take_if(|link| link.has_too_many).is_some() {
        observed.silence = format!(
            "the users of cluster {} and their permissions are more than the operator reads; delete some Users",
            user.cluster
        );
    }
    read_password(user, context, &mut observed).await?;
    observed.authorities = authorities(user, &observed, context).await?;
    Ok(observed)
}

/// Reads the user's client Secret and password into `observed`.
pub(crate) async fn read_password(
    user: &CheckedUser,
    context: &Context,
    observed: &mut Observed,
) -> Result<(), ReconcileError> {
    observed.binding = secret(&user.namespace, &names::user_secret(&user.cluster, &user.resource), context).await?;
    observed.password = match &user.password {
        Some(source) => {
            let secret = secret(&user.namespace, &source.name, context).await?;
            Some(password(user, source, secret.as_ref()))
        }
        None => observed.binding.as_ref().and_then(made_password).map(Ok),
    };
    Ok(())
}

/// Reads what the deletion of a user depends on.
pub(crate) async fn for_removal(user: &CheckedUser, context: &Context) -> Result<Observed, ReconcileError> {
    if cluster_state::is_namespace_going(&user.namespace, context).await? {
        return Ok(Observed { namespace_going: true, ..Observed::default() });
    }
    let (cluster, resource) = cluster_state::for_parting(&user.namespace, &user.cluster, context).await?;
    within(cluster, resource.as_deref(), user, context).await
}

/// Observes the other users and the broker's view, given the state of the cluster.
async fn within(
    cluster: ClusterState,
    resource: Option<&MessageQueue>,
    user: &CheckedUser,
    context: &Context,
) -> Result<Observed, ReconcileError> {
    let checked = resource.and_then(|resource| Some(endpoints::as_told(Cluster::check(resource).ok()?, resource)));
    let mut observed = Observed { cluster, checked, living: living(user, context), ..Observed::default() };
    if matches!(observed.cluster, ClusterState::Formed(_)) {
        ask(user, resource.and_then(recorded_id), context, &mut observed).await?;
    }
    observed.rival = rival(user, observed.view.as_ref(), context);
    Ok(observed)
}

/// Returns the CA certificates from the cluster's own client Secret. While that is missing or has no TLS entries,
/// returns those that the user's Secret already has.
async fn authorities(
    user: &CheckedUser,
    observed: &Observed,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let Some(cluster) =
        observed.checked.as_ref().filter(|cluster| cluster.listeners.iter().any(|listener| listener.tls))
    else {
        return Ok(None);
    };
    let secret = secret(&user.namespace, &names::default_user_secret(&cluster.name), context).await?;
    let tells =
        |secret: &&Secret| [AUTHORITIES_KEY, SECURE_URI_KEY].iter().any(|key| secret_text(secret, key).is_some());
    let source = secret.as_ref().filter(tells).or(observed.binding.as_ref());
    Ok(source.and_then(|secret| secret_text(secret, AUTHORITIES_KEY)))
}

async fn secret(namespace: &str, name: &str, context: &Context) -> Result<Option<Secret>, ReconcileError> {
    if !names::is_plain(name) {
        return Ok(None);
    }
    Api::<Secret>::namespaced(context.client.clone(), namespace)
        .get_opt(name)
        .await
        .map_err(|source| ReconcileError::Read { what: format!("Secret {name}"), source })
}

/// Returns the generated password, if there is one.
pub(super) fn made_password(binding: &Secret) -> Option<Password> {
    let text = text(binding, "password").ok()?;
    Some(Password { text, version: version(binding) })
}

/// Identifies a Secret's state by its uid and resource version.
pub(super) fn version(secret: &Secret) -> String {
    format!("{}/{}", secret.uid().unwrap_or_default(), secret.resource_version().unwrap_or_default())
}

/// Returns the password that the spec names, or what is wrong with it. The author of a `User` may lack the right to
/// read Secrets. So only Secrets labelled for this use are accepted, messages never quote their content, and an
/// unlabelled Secret is treated as missing.
fn password(user: &CheckedUser, source: &PasswordSecret, secret: Option<&Secret>) -> Result<Password, String> {
    let is_marked = |secret: &&Secret| secret.labels().get(USER_PASSWORD_LABEL).is_some_and(|value| value == "true");
    let (name, namespace) = (&source.name, &user.namespace);
    let Some(secret) = secret.filter(is_marked) else {
        return Err(format!(
            "namespace {namespace} has no Secret {name} with the label {USER_PASSWORD_LABEL}=true, which says that it is for \
             users; make it, with the password under the key {}, or label it: kubectl label secret {name} -n {namespace} \
             {USER_PASSWORD_LABEL}=true",
            source.password_key
        ));
    };
    // The spec may name another key while the Secret stays as it is.
    let key = &source.password_key;
    Ok(Password { text: text(secret, key)?, version: format!("{}/{key}", version(secret)) })
}

/// What a Secret has under a key, or what is wrong with it.
fn text(secret: &Secret, key: &str) -> Result<String, String> {
    let name = secret.name_any();
    let Some(bytes) = secret.data.as_ref().and_then(|data| data.get(key)) else {
        return Err(format!("Secret {name} has no key {key}; put it in, or name another key in spec.passwordSecret"));
    };
    let text = std::str::from_utf8(&bytes.0).ok().filter(|text| (1..=MOST_BYTES).contains(&text.len()));
    text.map(str::to_owned)
        .ok_or_else(|| format!("what Secret {name} has under the key {key} must be UTF-8, of 1 to {MOST_BYTES} bytes"))
}

/// Returns another user with the same name in the same cluster, if it takes precedence.
fn rival(user: &CheckedUser, view: Option<&UserView>, context: &Context) -> Option<String> {
    let wanting = context.users.select(|other| is_neighbour(other, user) && wants(other, &user.name));
    let told = view.and_then(|view| view.declared.as_ref()?.owner.as_ref());
    if let Some(owner) = told {
        context.holders.note(&wanting, owner, &context.users);
    }
    let last = context.holders.last(&wanting).filter(|_| view.is_none());
    siblings::rival(&wanting, &user.uid, told.or(last.as_ref()), |_| true)
}

/// The uids of all users of the cluster.
fn living(user: &CheckedUser, context: &Context) -> Vec<String> {
    let all = context.users.select(|other| is_neighbour(other, user));
    // An unreadable user may belong to this cluster, so it does not count as deleted.
    let unreadable = context.users.unreadable(&user.namespace);
    all.iter().filter_map(|other| other.uid()).chain(unreadable).collect()
}

fn is_neighbour(other: &User, user: &CheckedUser) -> bool {
    other.spec.cluster == user.cluster && other.metadata.namespace.as_deref() == Some(&user.namespace)
}

async fn ask(
    user: &CheckedUser,
    id: Option<&str>,
    context: &Context,
    observed: &mut Observed,
) -> Result<(), ReconcileError> {
    match context.user_links.to(&user.namespace, &user.cluster, id, &user.name).await {
        Ok((link, view)) => {
            observed.view = view;
            observed.link = Some(link);
        }
        Err(LinkError::Reconcile(error)) => return Err(error),
        Err(error) => observed.silence = chain(&error),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::{Owner, UserDeclared};
    use serde_json::json;

    use super::*;
    use crate::fixture::{context_with_users, user, user_resource};

    const SPEC: &str = "{cluster: orders, passwordSecret: {name: billing, passwordKey: secret}}";

    fn read(secret: Option<serde_json::Value>) -> Result<Password, String> {
        let user = user(SPEC);
        let secret: Option<Secret> = secret.map(|secret| serde_json::from_value(secret).unwrap());
        password(&user, user.password.as_ref().unwrap(), secret.as_ref())
    }

    fn with(data: serde_json::Value) -> Option<serde_json::Value> {
        let labels = json!({USER_PASSWORD_LABEL: "true"});
        Some(
            json!({"metadata": {"name": "billing", "uid": "u", "resourceVersion": "7", "labels": labels}, "data": data}),
        )
    }

    #[tokio::test]
    async fn of_two_users_that_were_put_back_the_one_that_had_the_name_goes_first() {
        let spec = "{cluster: orders, name: billing}";
        // Of one age, and with the lower uid.
        let mut waited = user_resource(spec);
        (waited.metadata.name, waited.metadata.uid) = (Some("waited".to_owned()), Some("a".to_owned()));
        // In another namespace no name counts.
        let mut stranger = user_resource(spec);
        (stranger.metadata.namespace, stranger.metadata.uid) = (Some("elsewhere".to_owned()), Some("0".to_owned()));
        let context = context_with_users(vec![user_resource(spec), waited, stranger]);
        let owner = Some(Owner { name: "shop/billing".to_owned(), uid: "before".to_owned() });
        let declared = UserDeclared {
            owner,
            password_version: "1".to_owned(),
            permissions: Vec::new(),
            restrictions: Default::default(),
            tags: Vec::new(),
        };
        let mut view = UserView { name: "billing".to_owned(), declared: Some(declared) };
        assert_eq!(rival(&user(spec), None, &context).as_deref(), Some("shop/waited"));
        assert_eq!(rival(&user(spec), Some(&view), &context), None);
        assert_eq!(rival(&user(spec), None, &context), None, "the user was removed, or no broker answers");
        view.declared.as_mut().unwrap().owner = Some(Owner { name: "shop/waited".to_owned(), uid: "a".to_owned() });
        for seen in [Some(&view), None] {
            assert_eq!(rival(&user(spec), seen, &context).as_deref(), Some("shop/waited"), "it has changed hands");
        }
    }

    #[test]
    fn a_password_is_known_by_the_state_of_its_secret() {
        let password = read(with(json!({"secret": "c2VjcmV0"}))).unwrap_or_else(|why| panic!("{why}"));
        assert_eq!((password.text.as_str(), password.version.as_str()), ("secret", "u/7/secret"));
    }

    #[test]
    fn another_key_of_the_same_secret_is_another_password() {
        let secret: Secret = serde_json::from_value(with(json!({"old": "eA==", "new": "eQ=="})).unwrap()).unwrap();
        let version_under = |key: &str| {
            let user = user(&format!("{{cluster: orders, passwordSecret: {{name: billing, passwordKey: {key}}}}}"));
            password(&user, user.password.as_ref().unwrap(), Some(&secret)).unwrap().version
        };
        assert_ne!(version_under("old"), version_under("new"), "no broker is told, and the old one gets in");
    }

    #[test]
    fn what_is_missing_is_named() {
        let said = |secret| read(secret).err().unwrap();
        let none = said(None);
        assert!(none.starts_with("namespace shop has no Secret billing with the label"), "{none}");
        assert!(none.ends_with("kubectl label secret billing -n shop ferrymq.io/user-password=true"), "{none}");
        let key = said(with(json!({"pass": "eA=="})));
        assert!(key.starts_with("Secret billing has no key secret; put it in"), "{key}");
        for wrong in ["", "/w=="] {
            let said = said(with(json!({"secret": wrong})));
            assert!(said.ends_with("must be UTF-8, of 1 to 255 bytes"), "{said}");
        }
    }

    #[test]
    fn nothing_of_a_secret_is_told_to_who_names_it() {
        // "administrator", named by somebody who may make a User and read no Secret.
        let data = json!({"user": "YWRtaW5pc3RyYXRvcg==", "other": "eA=="});
        let marked = read(with(data.clone())).err().unwrap();
        assert!(!marked.contains("administrator") && !marked.contains("other,"), "{marked}");
        // Whether there is one that is not for users cannot be told from none.
        let mut unmarked = with(data).unwrap();
        unmarked["metadata"]["labels"] = json!({});
        assert_eq!(read(Some(unmarked)).err(), read(None).err());
    }
}
