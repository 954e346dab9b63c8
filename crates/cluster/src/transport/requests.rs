//! Requests of peers, each on a stream of its own: for the configuration, or for data that only this node has.

use std::sync::Arc;

use quinn::{RecvStream, SendStream};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::Frame;
use tidegate_proto::kind::FrameKind;
use tokio::time::timeout;

use crate::transport::connections::PeerLink;
use crate::transport::framing::{self, FramingError};
use crate::transport::state::MeshState;
use crate::transport::transfers::STEP_TIMEOUT;
use crate::transport::{queries, transfers};

/// Reads the request of a stream and answers it.
pub async fn serve(mesh: Arc<MeshState>, link: Arc<PeerLink>, send: SendStream, mut recv: RecvStream) {
    let request = timeout(STEP_TIMEOUT, framing::next(&mut recv, FrameKind::Query.len_max(), &mesh.metrics)).await;
    match request {
        Ok(Ok(Some(Frame::Fetch(fetch)))) => transfers::answer(&mesh, &link, fetch, send).await,
        Ok(Ok(Some(Frame::Query(query)))) => queries::answer(&mesh, &link, query, send).await,
        Ok(Ok(_)) => mesh.close_for_violation(&link, CloseReason::Unexpected, "unexpected"),
        Ok(Err(FramingError::Violation(reason))) => mesh.close_for_violation(&link, CloseReason::Malformed, reason),
        Ok(Err(FramingError::Disconnected | FramingError::Reset(_))) | Err(_) => {}
    }
}
