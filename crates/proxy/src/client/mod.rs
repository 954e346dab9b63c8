//! Client connections: connection setup, HTTP/1, HTTP/2, and tunnels.

pub mod accept;
mod certificate_request;
pub mod certificates;
mod client_stream;
mod date;
mod http1;
mod http2;
pub mod proxy_header;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod proxy_header_laws;
mod recall;
pub mod tls_socket;
mod tunnel;
