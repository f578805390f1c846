//! The certificates that a broker serves with: loaded at the start, and again whenever their files change.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::SystemTime};

use ferrymq_admin_api::{CertificatePurpose, CertificateView, Configuration, Listener};
use ferrymq_tls::{ClientTlsConfig, ClusterTlsConfig, Reloaded, ServerName, Side};
use tokio::task::JoinSet;

use crate::StartError;

/// The certificates of a broker. Cheap to clone; clones share them.
#[derive(Clone, Default)]
pub(crate) struct Certificates {
    cluster: Option<(Arc<Reloaded<ClusterTlsConfig>>, ServerName<'static>)>,
    /// By directory: several listeners may share one.
    clients: BTreeMap<PathBuf, Arc<Reloaded<ClientTlsConfig>>>,
}

impl Certificates {
    /// Loads the certificates. A broker cannot start without the cluster's internal certificate. It does start without
    /// one for clients, because the data it holds for others matters more than a listener. That listener refuses
    /// clients until it has a certificate.
    pub(crate) fn open(configuration: &Configuration) -> Result<Self, StartError> {
        let cluster = match &configuration.internal_tls {
            None => None,
            Some(tls) => {
                let name = ServerName::try_from(tls.name.clone())
                    .map_err(|_| StartError::InternalName { name: tls.name.clone() })?;
                Some((Reloaded::load(&tls.directory, name.clone()).map_err(StartError::Certificate)?, name))
            }
        };
        let directories = configuration.listeners.iter().filter_map(|listener| listener.tls.clone());
        let clients = directories.map(|directory| {
            let side = Reloaded::open(&directory, ());
            (directory, side)
        });
        Ok(Self { cluster, clients: clients.collect() })
    }

    /// Returns the TLS config for peer links and the admin API, and the name that its certificate is for.
    pub(crate) fn cluster(&self) -> Option<(Arc<Reloaded<ClusterTlsConfig>>, ServerName<'static>)> {
        self.cluster.clone()
    }

    /// Returns the TLS config of `listener`, or `None` if it does not use TLS.
    pub(crate) fn of(&self, listener: &Listener) -> Option<Arc<Reloaded<ClientTlsConfig>>> {
        self.clients.get(listener.tls.as_ref()?).cloned()
    }

    /// Watches the certificate files until the returned tasks are dropped.
    pub(crate) fn keep_up(&self) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        if let Some((side, _)) = &self.cluster {
            tasks.spawn(side.clone().keep_up());
        }
        for side in self.clients.values() {
            tasks.spawn(side.clone().keep_up());
        }
        tasks
    }

    /// Describes the certificates for the admin API.
    pub(crate) fn views(&self) -> Vec<CertificateView> {
        let cluster = self.cluster.iter().map(|(side, _)| view(side, CertificatePurpose::Cluster));
        let clients = self.clients.values().map(|side| view(side, CertificatePurpose::Clients));
        cluster.chain(clients).collect()
    }
}

fn view<T: Side>(side: &Reloaded<T>, purpose: CertificatePurpose) -> CertificateView {
    let current = side.current();
    let certificate = current.as_ref().map(|side| side.certificate());
    let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
    CertificateView {
        purpose,
        serial: certificate.map(|certificate| certificate.serial.clone()),
        not_after: certificate.map(|certificate| seconds(certificate.not_after)),
        problem: side.problem(),
    }
}
