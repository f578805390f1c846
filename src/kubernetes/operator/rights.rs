//! What the chart lets the operator do: where an API server in a test lets it do more, what is refused everywhere else is found
//! by nobody.

use std::sync::LazyLock;

use http::Method;

/// The roles of the chart.
const ROLES: &str = include_str!("../../../charts/ferrymq/templates/rbac.yaml");

/// Read once, as a model asks a hundred thousand times.
static RULES: LazyLock<Vec<Rule>> = LazyLock::new(rules);

/// Whoever has a role with this may do all of these with all of those.
struct Rule {
    groups: Vec<&'static str>,
    resources: Vec<&'static str>,
    verbs: Vec<&'static str>,
}

fn rules() -> Vec<Rule> {
    let (mut rules, mut groups, mut resources) = (Vec::new(), Vec::new(), Vec::new());
    for line in ROLES.lines() {
        match line.trim().trim_start_matches("- ").split_once(": ") {
            Some(("apiGroups", list)) => groups = items(list),
            Some(("resources", list)) => resources = items(list),
            // The last of each rule.
            Some(("verbs", list)) => {
                rules.push(Rule { groups: groups.clone(), resources: resources.clone(), verbs: items(list) });
            }
            _ => {}
        }
    }
    rules
}

/// Whether a role has a rule for this.
pub(crate) fn allow(method: &Method, path: &str, is_watch: bool) -> bool {
    let Some((group, resource, is_one)) = parts(path) else { return false };
    let verb = match *method {
        Method::GET if is_watch => "watch",
        Method::GET if is_one => "get",
        Method::GET => "list",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => return false,
    };
    RULES.iter().any(|rule| {
        rule.groups.contains(&group) && rule.resources.contains(&resource.as_str()) && rule.verbs.contains(&verb)
    })
}

/// The group, the resource as a rule names it (`pods`, `users/status`), and whether it is one and not all of them.
fn parts(path: &str) -> Option<(&str, String, bool)> {
    let mut path = path.trim_matches('/').split('/');
    let group = if path.next()? == "apis" { path.next()? } else { "" };
    // After the version.
    let mut path: Vec<&str> = path.skip(1).collect();
    if path.len() > 2 && path.first() == Some(&"namespaces") {
        path.drain(..2);
    }
    let resource = path.first()?;
    let resource = path.get(2).map_or_else(|| (*resource).to_owned(), |part| format!("{resource}/{part}"));
    Some((group, resource, path.len() > 1))
}

/// The items of a list such as `[pods, ""]`.
fn items(list: &'static str) -> Vec<&'static str> {
    list.trim_matches(['[', ']']).split(", ").map(|item| item.trim_matches('"')).collect()
}

#[test]
fn a_right_is_of_a_group_a_resource_and_a_verb() {
    let of_pods = "/api/v1/namespaces/shop/pods/orders-0";
    assert!(allow(&Method::DELETE, of_pods, false) && !allow(&Method::PUT, of_pods, false));
    assert!(allow(&Method::POST, &format!("{of_pods}/eviction"), false));
    assert!(allow(&Method::GET, "/api/v1/namespaces/shop", false) && !allow(&Method::GET, "/api/v1/namespaces", false));
    assert!(allow(&Method::GET, "/apis/ferrymq.io/v1alpha1/users", true));
    assert!(!allow(&Method::PUT, "/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", false));
}
