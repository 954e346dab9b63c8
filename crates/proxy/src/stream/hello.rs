//! Reads the first message of a TLS connection, which has the server name, without answering it.

use std::io;

use rustls::server::{Accepted, Acceptor};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum number of bytes up to the end of the message. A usual one has 2 KB, with a post-quantum key share.
const HELLO_BYTES_MAX: usize = 32 * 1024;
/// Maximum number of bytes of one read. rustls takes at most 4 KB at once.
const READ_BYTES: usize = 2048;

/// A `ClientHello`, with which the handshake can be continued here or by a service.
pub(super) struct ReceivedHello {
    pub message: Accepted,
    /// All bytes that were read. They can continue after the message.
    pub bytes: Vec<u8>,
}

impl ReceivedHello {
    /// Reads the message, in however many records and segments it arrives. `on_read` gets the length of each part.
    pub(super) async fn read(client: &mut (impl AsyncRead + Unpin), on_read: impl Fn(usize)) -> io::Result<Self> {
        let mut acceptor = Acceptor::default();
        let mut bytes = Vec::new();
        let mut part = [0; READ_BYTES];
        while bytes.len() < HELLO_BYTES_MAX {
            let length = client.read(&mut part).await?;
            let mut unread = &part[..length];
            if unread.is_empty() {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the client sent no complete TLS ClientHello",
                ));
            }
            bytes.extend_from_slice(unread);
            on_read(length);
            while acceptor.read_tls(&mut unread)? > 0 && !unread.is_empty() {}
            if let Some(message) = acceptor.accept().map_err(|(error, _)| io::Error::other(error))? {
                return Ok(Self { message, bytes });
            }
        }
        Err(io::Error::other(format!("the TLS ClientHello is longer than {HELLO_BYTES_MAX} bytes")))
    }

    /// Returns the server name in lower case.
    pub(super) fn server_name(&self) -> Option<Box<str>> {
        let message = self.message.client_hello();
        Some(message.server_name()?.trim_end_matches('.').to_ascii_lowercase().into())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use rustls::{ClientConfig, ClientConnection, RootCertStore};
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Returns the first message of a client, in records of this length.
    fn hello(name: &'static str, record_len: usize) -> Vec<u8> {
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let config = builder.with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let mut record = Vec::new();
        ClientConnection::new(Arc::new(config), name.try_into().unwrap()).unwrap().write_tls(&mut record).unwrap();
        records(&record[5..], record_len)
    }

    fn records(message: &[u8], record_len: usize) -> Vec<u8> {
        let record = |part: &[u8]| [&[22, 3, 1][..], &(part.len() as u16).to_be_bytes(), part].concat();
        message.chunks(record_len).flat_map(record).collect()
    }

    async fn read(bytes: &[u8], segment_len: usize) -> io::Result<ReceivedHello> {
        let (mut client, mut server) = tokio::io::duplex(segment_len);
        let sending = async move { client.write_all(bytes).await };
        tokio::join!(async move { ReceivedHello::read(&mut server, |_| {}).await }, sending).0
    }

    #[tokio::test]
    async fn the_name_is_found_however_the_message_is_split() {
        for (record_len, segment_len) in [(16_384, 65_536), (16_384, 1), (1, 65_536), (7, 3)] {
            let sent = hello("A.test", record_len);
            let received = read(&sent, segment_len).await.unwrap();
            assert_eq!((received.server_name().as_deref(), &received.bytes), (Some("a.test"), &sent));
        }
        assert_eq!(read(&hello("192.0.2.1", 99), 99).await.unwrap().server_name(), None);
    }

    #[tokio::test]
    async fn other_protocols_and_incomplete_or_endless_messages_are_errors() {
        let endless = records(&[&[1, 0, 0xff, 0][..], &[0; 60_000]].concat(), 1_000);
        for (sent, reason) in [
            (&b"GET / HTTP/1.1\r\n\r\n"[..], "corrupt message"),
            (&hello("a.test", 99)[..100], "no complete TLS ClientHello"),
            (&endless[..], "longer than 32768 bytes"),
        ] {
            let error = read(sent, 4_096).await.err().unwrap().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
