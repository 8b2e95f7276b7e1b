//! Automatic certificates: starts this node's part of them.

use std::sync::Arc;

use onrush_acme::{CertificateFollower, Issuer, IssuerDependencies};
use onrush_catalog::CatalogStore as _;
use onrush_server::BoundServer;

use crate::{
    cluster_control::ClusterControl,
    node_base::NodeBase,
    supervisor::{Stage, Supervisor},
    watchdog::tasks::Task,
};

/// Loads the certificates that the catalog has, follows them, and orders new ones while this node leads.
pub(crate) fn start_acme(
    base: &NodeBase,
    control: &Arc<ClusterControl>,
    supervisor: &mut Supervisor,
) -> Option<CertificateFollower> {
    let config = Some(base.settings.tune.acme.clone()).filter(|config| config.enabled)?;
    let store = control.local.consensus.clone();
    let follower =
        CertificateFollower::new(config.clone(), store.watch(), base.vault(), Arc::clone(&base.host_certificates));
    let parts =
        IssuerDependencies { store, control: control.clone(), vault: base.vault(), clock: Arc::clone(&base.clock) };

    let following = follower.clone().run(supervisor.stop_of(Stage::Work));
    let issuer = Issuer::new(config, parts);
    base.watchdog.watch([(Task::CERTIFICATE_ORDERS, issuer.progress())]);
    let ordering = issuer.run(supervisor.stop_of(Stage::Work));
    supervisor.spawn(Stage::Work, "certificates", async {
        tokio::join!(following, ordering);
        Ok(())
    });
    Some(follower)
}

/// The listener for challenges and redirects.
pub(crate) struct PlainHttpListener {
    pub(crate) server: BoundServer,
    /// The port in redirects.
    pub(crate) https_port: u16,
}

impl PlainHttpListener {
    pub(crate) fn serve(self, follower: &CertificateFollower, supervisor: &mut Supervisor) {
        let routes = follower.plain_http(self.https_port);
        let drain = supervisor.stop_of(Stage::Ingress);
        supervisor.spawn(Stage::Ingress, "http listener", async move {
            self.server.into_any().serve_router(routes, drain).await;
            Ok(())
        });
    }
}
