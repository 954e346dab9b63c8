//! Gives the proxy the secret for TLS session tickets, so that a session of one node can be resumed on all others.
//!
//! The secret for tickets is derived from the cluster secret. Every client receives tickets and could use them to check
//! guesses of the cluster secret. To prevent this, the secret for tickets also depends on the random id of the cluster,
//! which clients of the proxy do not know.

use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::transport::Identity;
use tidegate_cluster::transport::auth::identity::ticket_secret;
use tidegate_core::listen::tls::Certificates;

/// Sets the secret for tickets, and sets it again whenever the id of the cluster changes. Returns if the nodes have
/// certificate files instead of a cluster secret; then each node accepts only its own tickets.
pub async fn share(certificates: &Certificates, identity: &Identity, cluster: &dyn Cluster) {
    let mut id = String::new();
    loop {
        id = cluster.next_cluster_id(&id).await;
        let Some(secret) = ticket_secret(identity, &id) else { return };
        certificates.set_ticket_secret(&secret);
    }
}
