//! A `User` whose every field was checked.

use std::collections::BTreeSet;

use ferrymq_admin_api::Restrictions;
use kube::ResourceExt;
use regex::RegexBuilder;

use crate::{
    InvalidResource, PasswordSecret, PermissionSpec, Problem, User, UserDeletionPolicy, UserSpec,
    checked_topic::is_text, restrictions, sentence,
};

/// The most characters of an expression.
pub(crate) const MOST_CHARACTERS: usize = 1024;
/// The most bytes of memory of a compiled expression, as brokers have it.
const MOST_BYTES: usize = 256 << 10;
/// The same of all that a user has: the operator compiles them whenever it looks at the user, and looks at nobody else then.
const MOST_BYTES_OF_ALL: usize = 4 << 20;
/// The tags that a user may have, sorted.
const TAGS: [&str; 4] = ["administrator", "management", "monitoring", "policymaker"];

/// A `User` whose every field was checked. Made by [`CheckedUser::check`] only.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedUser {
    /// The name of its resource.
    pub resource: String,
    /// Its namespace.
    pub namespace: String,
    /// The uid of its resource; empty where it comes from a file.
    pub uid: String,
    /// The generation of its resource, where it comes from an API server.
    pub generation: Option<i64>,
    /// The `MessageQueue` that it is a user of.
    pub cluster: String,
    /// The name that it logs in with.
    pub name: String,
    /// Where its password is; made where there is none.
    pub password: Option<PasswordSecret>,
    /// What it may do; each virtual host is there once.
    pub permissions: Vec<PermissionSpec>,
    /// Its topic permissions and limits.
    pub restrictions: Restrictions,
    /// Its tags, sorted and without duplicates.
    pub tags: Vec<String>,
    /// What becomes of it when the resource goes.
    pub deletion_policy: UserDeletionPolicy,
}

impl CheckedUser {
    /// Checks every field of a resource.
    ///
    /// # Errors
    ///
    /// [`InvalidResource`] with all that is wrong.
    pub fn check(resource: &User) -> Result<Self, InvalidResource> {
        let spec = &resource.spec;
        let mut problems = Vec::new();
        let name = spec.name.clone().unwrap_or_else(|| resource.name_any());
        if name.is_empty() || name.len() > 255 || name.bytes().any(|byte| byte.is_ascii_control()) {
            let field = if spec.name.is_some() { "spec.name" } else { "metadata.name" };
            problems.push(Problem::new(field, sentence::USER_NAME));
        }
        if resource.name_any().len() > 200 {
            problems.push(Problem::new("metadata.name", sentence::USER_RESOURCE_NAME));
        }
        if spec.cluster.is_empty() {
            problems.push(Problem::new("spec.cluster", sentence::USER_CLUSTER));
        }
        check_secret(spec, &mut problems);
        check_permissions(spec, &mut problems);
        let restrictions = restrictions::check(spec, &mut problems);
        let tags = check_tags(spec, &mut problems);
        InvalidResource::unless_empty(problems)?;
        Ok(Self {
            resource: resource.name_any(),
            namespace: resource.namespace().unwrap_or_else(|| "default".to_owned()),
            uid: resource.uid().unwrap_or_default(),
            generation: resource.metadata.generation,
            cluster: spec.cluster.clone(),
            name,
            password: spec.password_secret.clone(),
            permissions: spec.permissions.clone(),
            restrictions,
            tags,
            deletion_policy: spec.deletion_policy,
        })
    }

    /// Namespace and name of the resource, for people to read.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.resource)
    }
}

fn check_tags(spec: &UserSpec, problems: &mut Vec<Problem>) -> Vec<String> {
    for (index, tag) in spec.tags.iter().enumerate() {
        if !TAGS.contains(&tag.as_str()) {
            problems.push(Problem::new(format!("spec.tags[{index}]"), sentence::USER_TAG));
        }
    }
    TAGS.into_iter().map(str::to_owned).filter(|tag| spec.tags.contains(tag)).collect()
}

fn check_secret(spec: &UserSpec, problems: &mut Vec<Problem>) {
    let Some(secret) = &spec.password_secret else { return };
    if secret.name.is_empty() {
        problems.push(Problem::new("spec.passwordSecret.name", sentence::PASSWORD_SECRET));
    }
    if secret.password_key.is_empty() {
        problems.push(Problem::new("spec.passwordSecret.passwordKey", sentence::SECRET_KEY));
    }
}

fn check_permissions(spec: &UserSpec, problems: &mut Vec<Problem>) {
    if spec.permissions.len() > 64 {
        problems.push(Problem::new("spec.permissions", sentence::PERMISSIONS_TOO_MANY));
    }
    let share = MOST_BYTES_OF_ALL / (3 * spec.permissions.len().max(1));
    let mut hosts = BTreeSet::new();
    for (index, permission) in spec.permissions.iter().enumerate() {
        let field = |name: &str| format!("spec.permissions[{index}].{name}");
        let host = &permission.virtual_host;
        if host.is_empty() || !is_text(host) {
            problems.push(Problem::new(field("virtualHost"), sentence::VIRTUAL_HOST));
        }
        if !hosts.insert(host) {
            problems.push(Problem::new(field("virtualHost"), sentence::PERMISSION_TWICE));
        }
        let expressions =
            [("configure", &permission.configure), ("write", &permission.write), ("read", &permission.read)];
        for (name, expression) in expressions {
            if let Some(sentence) = fault(expression, share.min(MOST_BYTES)) {
                problems.push(Problem::new(field(name), sentence));
            }
        }
    }
}

/// What is wrong with an expression that may take so many bytes.
fn fault(expression: &str, bytes: usize) -> Option<String> {
    if expression.chars().count() > MOST_CHARACTERS {
        return Some(sentence::EXPRESSION.to_owned());
    }
    if ignores_case_of_many(expression) {
        return Some(sentence::EXPRESSION_COSTLY.to_owned());
    }
    let error_of = |text: &str| RegexBuilder::new(text).size_limit(bytes).build().err();
    let mut error = error_of(expression)?;
    if matches!(error, regex::Error::Syntax(_)) {
        // Look-around is checked as a plain group. The brokers refuse what is wrong beyond that.
        let openings = ["(?=", "(?!", "(?<=", "(?<!"];
        error = error_of(&openings.iter().fold(expression.to_owned(), |text, opening| text.replace(opening, "(?:")))?;
    }
    // The last line says what is wrong, those before show where.
    let why = error.to_string();
    Some(format!("{}: {}", sentence::EXPRESSION, why.lines().last().unwrap_or_default().trim()))
}

/// Whether an expression ignores the case of classes that may have many characters. For that each character of a class is
/// looked up when the expression is compiled: the five of `[ -\u{10fffd}]` cost milliseconds, those of a whole user minutes, in
/// which the operator, or a thread of a broker, does nothing else. Classes such as `[a-z]`, `[^.]` or `\d` have few to look up. In
/// doubt, as where a bracket is escaped, there are many.
fn ignores_case_of_many(expression: &str) -> bool {
    let has = |part: &str| expression.contains(part);
    let is_flag = |flag: &char| flag.is_ascii_alphabetic() || *flag == '-';
    let has_flag = |wanted: char| {
        let groups = expression.split("(?").skip(1);
        groups.flat_map(|group| group.chars().take_while(is_flag)).any(|flag| flag == wanted)
    };
    let has_classes = ["[", "\\p", "\\P"].into_iter().any(has);
    let has_many = !expression.is_ascii()
        || ["\\p", "\\P", "\\x", "\\u", "\\U", "\\w", "\\W", "\\D", "\\S", "[:^"].into_iter().any(has)
        // All that a class leaves out is in the one around it.
        || (has("[^") && expression.matches('[').count() > 1);
    // With x, flags may stand apart from their bracket.
    has_classes && (has_flag('x') || (has_flag('i') && has_many))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Resource, parse_resources};

    fn user(spec: &str) -> Result<CheckedUser, String> {
        let text = format!(
            "apiVersion: ferrymq.io/v1alpha1\nkind: MessageQueue\nmetadata: {{name: orders}}\nspec: {{storage: {{size: 1Gi}}}}\n\
             ---\napiVersion: ferrymq.io/v1alpha1\nkind: User\nmetadata: {{name: billing}}\nspec: {spec}\n"
        );
        match parse_resources(&text, "test.yaml").map_err(|error| error.to_string())?.remove(1) {
            Resource::User(_, user) => Ok(*user),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn a_user_may_nothing_and_goes_with_its_resource_unless_it_says_otherwise() {
        let user = user("{cluster: orders}").unwrap();
        assert_eq!((user.name.as_str(), user.full_name().as_str()), ("billing", "default/billing"));
        assert!(user.permissions.is_empty() && user.password.is_none());
        assert_eq!(user.deletion_policy, UserDeletionPolicy::Delete);
    }

    #[test]
    fn what_a_permission_leaves_out_is_not_allowed() {
        let user = user("{cluster: orders, passwordSecret: {name: s}, permissions: [{read: '^orders'}]}").unwrap();
        let permission = &user.permissions[0];
        assert_eq!((permission.virtual_host.as_str(), permission.read.as_str()), ("/", "^orders"));
        assert!(permission.configure.is_empty() && permission.write.is_empty());
        assert_eq!(user.password.map(|secret| secret.password_key), Some("password".to_owned()));
    }

    #[test]
    fn what_is_wrong_is_said_with_line_and_field() {
        for (spec, told) in [
            ("{cluster: orders, permissions: [{read: 'a('}]}", "spec.permissions[0].read: "),
            ("{cluster: orders, permissions: [{read: '^(?!x'}]}", "unclosed group"),
            ("{cluster: orders, permissions: [{read: a}, {write: b}]}", sentence::PERMISSION_TWICE),
            ("{cluster: orders, passwordSecret: {name: ''}}", sentence::PASSWORD_SECRET),
            // Who may make a `User`, and read no Secret, would be told whether the name that he gives it is in one.
            (
                "{cluster: orders, passwordSecret: {name: s, usernameKey: pin}}",
                "spec.passwordSecret.usernameKey: there is no such field",
            ),
            ("{cluster: orders, name: \"a\\tb\"}", sentence::USER_NAME),
            ("{cluster: orders, tags: [admin]}", sentence::USER_TAG),
            ("{cluster: others}", "there is no MessageQueue others in this file; it has orders"),
        ] {
            let error = user(spec).unwrap_err();
            assert!(error.starts_with("test.yaml:") && error.contains(told), "{spec}: {error}");
        }
    }

    #[test]
    fn an_expression_that_would_hold_up_the_operator_is_refused_before_it_is_compiled() {
        let slow = format!("(?i){}", "[ -\u{10fffd}]".repeat(200));
        let many = ["(?i)[\\w.]", "(?i)[\\x00-\\x{10fffd}]", "(?i)[a[^b]]", "(?i)[a[:^alpha:]]", "(?i)[a\\S]"];
        for slow in [slow.as_str(), "a(?si:\\pL)", "(?x)( ?i)[a-z]"].into_iter().chain(many) {
            assert_eq!(fault(slow, MOST_BYTES).as_deref(), Some(sentence::EXPRESSION_COSTLY), "{slow}");
        }
        for well in ["(?i)^orders\\.", "^[Oo]rders(?:-[a-z]+)?$", "^(?P<id>[0-9]+)$", "^(?!amq\\.)"] {
            assert_eq!(fault(well, MOST_BYTES), None, "{well}");
        }
    }

    #[test]
    fn an_expression_may_ignore_the_case_of_classes_that_have_few_characters() {
        for well in ["(?i)^orders-[a-z]+$", "(?i)^orders\\.[^.]+$", "(?i)^orders-[[:alpha:]]+-[\\d]$", "(?i)^\\w+$"] {
            assert_eq!(fault(well, MOST_BYTES), None, "{well}");
        }
    }

    #[test]
    fn a_user_of_many_virtual_hosts_costs_no_more_than_one_of_few() {
        let with = |hosts: u32| {
            let all =
                (0..hosts).map(|host| format!("{{virtualHost: v{host}, configure: '\\w', write: '\\w', read: '\\w'}}"));
            user(&format!("{{cluster: orders, permissions: [{}]}}", all.collect::<Vec<_>>().join(", ")))
        };
        assert!(with(5).is_ok());
        assert!(with(64).is_err_and(|why| why.contains("size limit")));
    }
}
