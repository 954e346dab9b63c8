//! Options of the transport.

use std::net::SocketAddr;

use tidegate_proto::frame::Hello;

use crate::transport::auth::identity::Identity;

/// Options of the transport.
pub struct MeshOptions {
    /// Address that the endpoint binds to.
    pub listen: SocketAddr,
    /// Address that peers dial. Differs from `listen` behind a relay or NAT.
    pub advertise: SocketAddr,
    pub identity: Identity,
    /// Random key of this node, the same after every restart. Peers then detect a restart at once.
    pub endpoint_key: String,
    /// `Hello` of this node. The transport sets `address`, `oldest` and `newest`, and with certificate files the
    /// `cluster_id`.
    pub hello: Hello,
    /// Whether to use generic segmentation offload for UDP. Has to be off on Fly.io.
    pub segmentation_offload: bool,
}
