//! The certificates of a cluster: those that the operator makes, and those that others make for it.
//!
//! Two pairs of an authority and a certificate may be made: one for what brokers say among themselves, in any case, and
//! one for clients, where the spec asks for it. What is there and the time decide what is made:
//!
//! ```text
//!   Secrets, time --decide--> Decision --make--> texts --build--> Secrets
//!        (observed)   (pure)            (new keys)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `there.rs` | the observed state of a CA and its certificate |
//! | `decide.rs` | decides what to issue or renew, and which CAs are trusted meanwhile |
//! | `make.rs` | generates the keys and certificates |
//! | `judge.rs` | computes the status condition for certificates |
//!
//! A new authority is trusted before anything is signed by it, and an old one for a while after nothing is: a broker that
//! has read its files meets one that has not, and both take each other's certificate.
//!
//! A Secret that the cluster does not control is never written. So nothing is made of a pair whose authority would have to be
//! made in such a Secret, and nothing for clients of an authority that is somebody else's, or while somebody else's certificate
//! has the name of theirs and no broker has it yet.

mod decide;
mod judge;
mod make;
mod there;

use std::{collections::BTreeSet, time::SystemTime};

use ferrymq_api::{CertificateSource, Cluster, Lives};
use k8s_openapi::api::core::v1::{PodTemplateSpec, Secret};

pub(crate) use decide::{Decision, Next};
pub(crate) use judge::Judged;
pub(crate) use make::{Made, Pair, make};
pub(crate) use there::There;

use crate::{message_queue::dereference::Observed, names, objects::controller};

/// What is to be made, and what is said of all certificates.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Certificates {
    /// Of what brokers say among themselves, unless its authority is withheld.
    pub(crate) internal: Option<Decision>,
    /// Of listeners, where the operator makes it and neither of its Secrets is in the way.
    pub(crate) clients: Option<Decision>,
    /// What the condition says.
    pub(crate) judged: Judged,
}

impl Certificates {
    /// What is made anew, a sentence for each.
    pub(crate) fn renewed(&self, cluster: &Cluster) -> Vec<String> {
        let name = &cluster.name;
        let internal = self.internal.iter().flat_map(|decision| {
            [
                (&decision.authority, names::internal_authority(name)),
                (&decision.certificate, names::internal_certificate(name)),
            ]
        });
        let clients = self.clients.iter().flat_map(|decision| {
            [
                (&decision.authority, names::client_authority(name)),
                (&decision.certificate, names::client_certificate(name)),
            ]
        });
        let renewed = |(next, secret): (&Next, String)| match next {
            Next::Renew(why) => Some(format!("the certificate in Secret {secret} was made anew: {why}")),
            Next::Keep | Next::Make => None,
        };
        internal.chain(clients).filter_map(renewed).collect()
    }
}

pub(crate) fn next(cluster: &Cluster, observed: &Observed, now: SystemTime) -> Certificates {
    let internal = decide::decide(&internal_there(cluster, observed), &wanted_internal(cluster), now);
    let withheld = |name: String| not_controlled(cluster, observed, &name);
    let internal = Some(internal)
        .filter(|it| it.authority == Next::Keep || withheld(names::internal_authority(&cluster.name)).is_none());
    let for_clients = |wanted: Wanted| decide::decide(&clients_there(cluster, observed), &wanted, now);
    // What is about to be replaced is written only where it is due, and clients get no other authority for it.
    let is_due = |decision: &Decision| decision.authority == Next::Keep && decision.makes();
    let clients = match wanted_clients(cluster) {
        Some(_) if is_foreign(cluster, observed, now) => None,
        Some(wanted) => Some(for_clients(wanted)).filter(|decision| {
            withheld(names::client_authority(&cluster.name))
                .is_none_or(|secret| decision.authority == Next::Keep && was_made_for_clients(&cluster.name, &secret))
        }),
        None => still_shown(cluster, observed).map(for_clients).filter(is_due),
    };
    let judged = judge::judge(cluster, observed, internal.as_ref(), clients.as_ref(), now);
    Certificates { internal, clients, judged }
}

/// A Secret that is there, and that the cluster does not control.
fn not_controlled(cluster: &Cluster, observed: &Observed, name: &str) -> Option<Secret> {
    observed.secret(name).filter(|it| controller(it).is_none_or(|owner| owner.uid != cluster.uid))
}

/// Whether the operator is to make the certificate for clients, and its Secret has one that no broker is to get, and no client to
/// trust. Not so where brokers have that Secret already, as when the spec named it before: they show what is in it whatever is
/// decided here. Nor of a copy of the operator's own that has lost its owner, as long as it need not be written.
fn is_foreign(cluster: &Cluster, observed: &Observed, now: SystemTime) -> bool {
    let Some(wanted) = wanted_clients(cluster) else { return false };
    let name = names::client_certificate(&cluster.name);
    let template = observed.stateful_set.as_ref().and_then(|set| set.spec.as_ref()).map(|spec| &spec.template);
    if not_controlled(cluster, observed, &name).is_none() || shown(observed, template).any(|secret| secret == name) {
        return false;
    }
    let there = clients_there(cluster, observed);
    let own = there.authority.as_ref().filter(|authority| authority.is_named(&wanted.authority));
    let is_copy = own.zip(there.certificate.as_ref()).is_some_and(|(own, leaf)| leaf.said.is_from(&own.certificate));
    !is_copy || decide::decide(&there, &wanted, now).certificate != Next::Keep
}

/// The Secrets that brokers take the certificate of their listeners from: those that there are, and those made of this template.
fn shown<'a>(observed: &'a Observed, template: Option<&'a PodTemplateSpec>) -> impl Iterator<Item = &'a str> {
    let pods = observed.pods.values().filter_map(|pod| pod.spec.as_ref());
    pods.chain(template.and_then(|template| template.spec.as_ref()))
        .flat_map(|pod| pod.volumes.iter().flatten())
        .filter(|volume| volume.name == names::CLIENT_TLS_VOLUME)
        .filter_map(|volume| volume.secret.as_ref()?.secret_name.as_deref())
}

/// Whether a restart would take its certificate from a broker and give it none that can be used, or give it somebody else's. It
/// would be ready all the same, so nothing else keeps the next one from following. `decided` is what pods are made of now.
pub(crate) fn holds_restarts(
    cluster: &Cluster,
    observed: &Observed,
    certificates: &Certificates,
    decided: &PodTemplateSpec,
    now: SystemTime,
) -> bool {
    let asked = client_secret(cluster);
    let is_another_shown = shown(observed, Some(decided)).any(|secret| Some(secret) != asked.as_deref());
    let is_withheld = certificates.clients.is_none() && wanted_clients(cluster).is_some();
    is_foreign(cluster, observed, now)
        || (is_another_shown && (is_withheld || judge::is_given_unusable(cluster, observed, now)))
}

/// Whether a Secret holds an authority that the operator made for the listeners of a cluster. One that was put back from a copy
/// has lost its owner, and perhaps its labels: the authority's name stays.
pub(crate) fn was_made_for_clients(cluster: &str, secret: &Secret) -> bool {
    There::of(Some(secret), None).authority.is_some_and(|authority| authority.is_named(&clients_authority(cluster)))
}

/// What the authority of a cluster's listeners is called.
fn clients_authority(cluster: &str) -> String {
    format!("{cluster} listeners")
}

/// What a pair should be.
pub(crate) struct Wanted {
    /// The authority's name, for people.
    pub(crate) authority: String,
    /// What the certificate is for.
    pub(crate) names: BTreeSet<String>,
    pub(crate) usage: ferrymq_tls::Usage,
    pub(crate) lives: Lives,
}

/// Brokers find each other, and start, only with a certificate that is good. It lives as long as its authority: an operator
/// that is away for months, or a cluster that is paused for as long, ends no cluster.
pub(crate) fn wanted_internal(cluster: &Cluster) -> Wanted {
    let name = names::internal_name(&cluster.name, &cluster.namespace);
    let lives = Lives::default();
    Wanted {
        authority: format!("{} brokers", cluster.name),
        names: BTreeSet::from([format!("*.{name}"), name]),
        usage: ferrymq_tls::Usage::BothEnds,
        lives: Lives { certificate: lives.authority, ..lives },
    }
}

pub(crate) fn wanted_clients(cluster: &Cluster) -> Option<Wanted> {
    let tls = cluster.tls.as_ref()?;
    let CertificateSource::Generated(lives) = &tls.source else { return None };
    Some(Wanted {
        authority: clients_authority(&cluster.name),
        names: client_names(cluster),
        usage: ferrymq_tls::Usage::Server,
        lives: *lives,
    })
}

/// What the operator made for clients before the spec asked for something else: restarts may wait for longer than it is good. Its
/// Secrets are read only while a broker has it.
fn still_shown(cluster: &Cluster, observed: &Observed) -> Option<Wanted> {
    let name = names::client_certificate(&cluster.name);
    let authority = observed.secret(&names::client_authority(&cluster.name))?;
    let there = There::of(Some(&authority), observed.secret(&name).as_ref());
    let (authority, leaf) = (there.authority?, there.certificate?.said);
    if !leaf.is_from(&authority.certificate) || client_secret(cluster) == Some(name) {
        return None;
    }
    let life = leaf.not_after.duration_since(leaf.not_before + ferrymq_tls::BACKDATED).ok()?;
    Some(Wanted {
        authority: clients_authority(&cluster.name),
        names: leaf.names,
        usage: ferrymq_tls::Usage::Server,
        lives: Lives { certificate: life, ..Lives::default() },
    })
}

/// All names that clients connect by: what the spec adds, and those within the Kubernetes cluster, unless it leaves them out.
pub(crate) fn client_names(cluster: &Cluster) -> BTreeSet<String> {
    let mut all = cluster.tls.as_ref().map(|tls| tls.names.clone()).unwrap_or_default();
    let exposed =
        cluster.listeners.iter().filter(|listener| listener.tls).filter_map(|listener| listener.exposure.as_ref());
    all.extend(exposed.flat_map(ferrymq_api::Exposure::hosts));
    if cluster.tls.as_ref().is_none_or(|tls| tls.cluster_names) {
        all.extend(cluster_names(cluster));
    }
    all
}

/// The names within the Kubernetes cluster, of the Service and of each broker. They are of all brokers that there may ever be,
/// so that scaling makes no other certificate.
fn cluster_names(cluster: &Cluster) -> BTreeSet<String> {
    let namespace = &cluster.namespace;
    let service = names::client_service(&cluster.name);
    let nodes = names::nodes_service(&cluster.name);
    let mut all = BTreeSet::from([service.clone()]);
    for domain in [namespace.clone(), format!("{namespace}.svc"), format!("{namespace}.svc.cluster.local")] {
        all.insert(format!("{service}.{domain}"));
        all.insert(format!("*.{nodes}.{domain}"));
    }
    all
}

fn internal_there(cluster: &Cluster, observed: &Observed) -> There {
    There::of(
        observed.authority(&names::internal_authority(&cluster.name)).as_ref(),
        observed.secret(&names::internal_certificate(&cluster.name)).as_ref(),
    )
}

fn clients_there(cluster: &Cluster, observed: &Observed) -> There {
    There::of(
        observed.authority(&names::client_authority(&cluster.name)).as_ref(),
        observed.secret(&names::client_certificate(&cluster.name)).as_ref(),
    )
}

/// The Secret that brokers take the certificate of their listeners from; none where no listener speaks TLS.
pub(crate) fn client_secret(cluster: &Cluster) -> Option<String> {
    Some(match &cluster.tls.as_ref()?.source {
        CertificateSource::Generated(_) => names::client_certificate(&cluster.name),
        CertificateSource::Secret(name) => name.clone(),
        CertificateSource::CertManager { .. } => names::issued_certificate(&cluster.name),
    })
}

/// What a Secret has under a key.
fn data<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    secret.data.as_ref()?.get(key).map(|bytes| bytes.0.as_slice())
}

#[cfg(test)]
mod tests;
