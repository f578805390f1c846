//! The brokers' configuration file, and the record of their pods' recipe. Each pod carries its own copy of the file. So
//! any change to it causes a rolling restart, and a broker that restarts by itself keeps its file, whatever happens to
//! the ConfigMap. Why: `docs/decisions/0020-a-broker-carries-its-configuration.md`.

use std::collections::BTreeMap;

use ferrymq_admin_api::{Configuration, InternalTls, Listener};
use ferrymq_api::Cluster;
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;

use super::{archives, input, object_meta, stateful_set};
use crate::{
    error::ReconcileError,
    message_queue::{
        plan::Plan,
        recipe::{PROOF_FILE, RECIPE_FILE, Recipe, carried, proof},
    },
    names,
};

/// The token is the cluster's own.
pub(crate) fn config_map(cluster: &Cluster, plan: &Plan, token: &str) -> Result<ConfigMap, ReconcileError> {
    let template = stateful_set::template(cluster, plan);
    let (configuration, shared) = match carried(&template) {
        Some(file) => (file.clone(), plan.shared.clone()),
        // The template comes from an earlier version.
        None => {
            let known = plan.kept.as_ref().and_then(|kept| kept.configuration.clone());
            // If the file is lost, rebuild it from the pods' listeners, which are known.
            let file = known.unwrap_or_else(|| file(&plan.as_led_to(cluster)));
            (file.clone(), Some(file))
        }
    };
    let recipe = Recipe {
        mark: plan.kept.as_ref().map_or_else(|| input(cluster), |kept| kept.mark.clone()),
        template,
        configuration: Some(configuration),
        shared: shared.clone(),
        listeners: plan.listeners.clone(),
        served: plan.trial.as_ref().map(|trial| trial.served.clone()),
        refused: plan.trial.as_ref().and_then(|trial| trial.refused.clone()),
        unnamed_image: plan.unnamed_image.clone(),
    };
    let recipe = serde_json::to_string(&recipe)
        .map_err(|source| ReconcileError::Serialize { what: "what pods are made of".to_owned(), source })?;
    let mut data = BTreeMap::from([(PROOF_FILE.to_owned(), proof(token, &recipe)), (RECIPE_FILE.to_owned(), recipe)]);
    data.extend(shared.map(|file| (names::CONFIG_FILE.to_owned(), file)));
    Ok(ConfigMap {
        metadata: object_meta(cluster, names::config_map(&cluster.name)),
        data: Some(data),
        ..ConfigMap::default()
    })
}

/// The file that new pods start with.
pub(super) fn file(cluster: &Cluster) -> String {
    format!("{:#}", json!(configuration(cluster)))
}

/// Brokers listen on all IPv4 and IPv6 addresses, because the network decides which ones pods get.
fn configuration(cluster: &Cluster) -> Configuration {
    let name = &cluster.name;
    let domain = format!("{}.{}.svc", names::nodes_service(name), cluster.namespace);
    Configuration {
        cluster: name.clone(),
        data_directory: names::DATA_DIRECTORY.into(),
        peer_address: format!("{name}-{{ordinal}}.{domain}:{}", names::LINK_PORT),
        link_listen: format!("[::]:{}", names::LINK_PORT),
        admin_listen: format!("[::]:{}", names::ADMIN_PORT),
        metrics_listen: Some(format!("[::]:{}", names::METRICS_PORT)),
        token_file: format!("{}/{}", names::TOKEN_DIRECTORY, names::TOKEN_FILE).into(),
        listeners: cluster
            .listeners
            .iter()
            .map(|listener| Listener {
                name: listener.name.clone(),
                protocol: listener.protocol.into(),
                address: format!("[::]:{}", listener.port),
                tls: listener.tls.then(|| names::CLIENT_TLS_DIRECTORY.into()),
            })
            .collect(),
        internal_tls: Some(InternalTls {
            directory: names::INTERNAL_TLS_DIRECTORY.into(),
            name: names::internal_name(name, &cluster.namespace),
        }),
        memory_high_water_bytes: cluster.memory_high_water,
        archive: archives::archive(cluster),
        restore_from: archives::restore_from(cluster),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::cluster;

    #[test]
    fn brokers_find_each_other_by_the_names_of_their_pods() {
        let cluster = cluster("{storage: {size: 1Gi}, config: {memoryHighWater: 512Mi}}");
        let file: Configuration = serde_json::from_str(&file(&cluster)).unwrap();
        assert_eq!(file.peer_address, "orders-{ordinal}.orders-nodes.shop.svc:7400");
        assert_eq!(file.listeners.first().map(|listener| listener.address.as_str()), Some("[::]:5672"));
        assert_eq!(file.memory_high_water_bytes, Some(512 << 20));
    }

    #[test]
    fn brokers_speak_tls_among_themselves_in_any_case_and_to_clients_where_the_spec_says_so() {
        let plain = configuration(&cluster("{storage: {size: 1Gi}}"));
        assert_eq!(plain.internal_tls.map(|tls| tls.name), Some("orders-nodes.shop.svc".to_owned()));
        assert!(plain.listeners.iter().all(|listener| listener.tls.is_none()));
        let with_tls = configuration(&cluster("{storage: {size: 1Gi}, tls: {}}"));
        let directories: Vec<_> = with_tls.listeners.into_iter().map(|listener| listener.tls).collect();
        assert_eq!(directories, [None, Some("/etc/ferrymq-tls/clients".into())]);
    }

    #[test]
    fn brokers_are_reached_where_pods_have_ipv6_alone() {
        let written = configuration(&cluster("{storage: {size: 1Gi}, tls: {}}"));
        let own = [written.link_listen, written.admin_listen].into_iter().chain(written.metrics_listen);
        for address in own.chain(written.listeners.into_iter().map(|listener| listener.address)) {
            let address: std::net::SocketAddr = address.parse().unwrap();
            assert!(address.is_ipv6(), "{address} answers neither probes, nor brokers, nor clients there");
        }
    }

    #[test]
    fn scaling_changes_nothing_in_it() {
        let (three, five) =
            (cluster("{replicas: 3, storage: {size: 1Gi}}"), cluster("{replicas: 5, storage: {size: 1Gi}}"));
        assert_eq!(configuration(&three), configuration(&five));
    }
}
