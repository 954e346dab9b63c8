//! Proof that both nodes of a new connection know the cluster's secret. It precedes the `Hello` frames on the control
//! stream:
//!
//! 1. The dialer sends a share for each of its secrets: their number (1 byte), then the shares.
//! 2. The acceptor answers with shares in the same form, and a tag for each pair of a dialer's and an own share.
//! 3. The dialer looks for a tag that it computed as well, and answers with the tag for the same pair.
//!
//! A node has two secrets during a rotation, so one of at most four pairs has to match. A client without the secret
//! tests at most two guesses per connection, and learns nothing else.

use aws_lc_rs::rand;
use quinn::{Connection, RecvStream, SendStream};
use tidegate_proto::close::CloseReason;

use crate::transport::auth::identity::Credentials;
use crate::transport::auth::key_exchange::{
    ConfirmationTags, ExchangeSession, KeyShare, SHARE_LEN, TAG_LEN, tags_are_equal,
};

/// Separates this use of the secret from others.
const PURPOSE: &[u8] = b"tidegate cluster 2";
/// Label of the keying material that identifies the connection.
const EXPORTER_LABEL: &[u8] = b"EXPORTER-tidegate-cluster";
/// Maximum number of secrets of a node.
const SECRETS_MAX: usize = 2;

type Share = [u8; SHARE_LEN];

/// Proves the secret as the node that dialled. The error is the reason to close the connection.
pub async fn prove_as_dialer(
    credentials: &Credentials,
    connection: &Connection,
    (own_id, peer_id): (&str, &str),
    (send, recv): (&mut SendStream, &mut RecvStream),
) -> Result<(), CloseReason> {
    let id = session_id(connection)?;
    let session = ExchangeSession { id: &id, dialer: own_id.as_bytes(), acceptor: peer_id.as_bytes() };
    let own = own_shares(credentials, &id)?;
    write(send, &encode_shares(&own)).await?;
    let peer = read_shares(recv).await?;
    let mut proven = None;
    // All tags are read and compared, so that the time does not depend on which of them matches.
    for share in &own {
        for peer in &peer {
            let received: [u8; TAG_LEN] = read(recv).await?;
            let tags = share.tags_as_dialer(peer, session).ok_or(CloseReason::Malformed)?;
            if tags_are_equal(&tags.acceptor, &received) {
                proven = proven.or(Some(tags));
            }
        }
    }
    let ConfirmationTags { dialer, .. } = proven.ok_or(CloseReason::OtherCluster)?;
    write(send, &dialer).await
}

/// Proves the secret as the node that was dialled. The error is the reason to close the connection.
pub async fn prove_as_acceptor(
    credentials: &Credentials,
    connection: &Connection,
    (own_id, peer_id): (&str, &str),
    (send, recv): (&mut SendStream, &mut RecvStream),
) -> Result<(), CloseReason> {
    let id = session_id(connection)?;
    let session = ExchangeSession { id: &id, dialer: peer_id.as_bytes(), acceptor: own_id.as_bytes() };
    let peer = read_shares(recv).await?;
    let own = own_shares(credentials, &id)?;
    let mut answer = encode_shares(&own);
    let mut expected = Vec::new();
    for peer in &peer {
        for share in &own {
            let tags = share.tags_as_acceptor(peer, session).ok_or(CloseReason::Malformed)?;
            answer.extend_from_slice(&tags.acceptor);
            expected.push(tags.dialer);
        }
    }
    write(send, &answer).await?;
    let received: [u8; TAG_LEN] = read(recv).await?;
    let matching = expected.iter().filter(|tag| tags_are_equal(tag, &received)).count();
    if matching > 0 { Ok(()) } else { Err(CloseReason::OtherCluster) }
}

/// Returns a value that only the two ends of this connection can compute. So an attacker between two nodes cannot pass
/// on their proofs.
fn session_id(connection: &Connection) -> Result<[u8; 32], CloseReason> {
    let mut id = [0; 32];
    let exported = connection.export_keying_material(&mut id, EXPORTER_LABEL, b"");
    exported.map(|()| id).map_err(|_| CloseReason::Stopping)
}

fn own_shares(credentials: &Credentials, session_id: &[u8]) -> Result<Vec<KeyShare>, CloseReason> {
    let share = |key: &[u8; 32]| {
        let mut random = [0; 64];
        // The system's random numbers never fail once the process runs.
        rand::fill(&mut random).map_err(|_| CloseReason::Stopping)?;
        Ok(KeyShare::new(key, PURPOSE, session_id, &random))
    };
    credentials.exchange_keys.iter().take(SECRETS_MAX).map(share).collect()
}

fn encode_shares(shares: &[KeyShare]) -> Vec<u8> {
    let mut bytes = vec![shares.len() as u8];
    shares.iter().for_each(|share| bytes.extend_from_slice(&share.public));
    bytes
}

async fn read_shares(recv: &mut RecvStream) -> Result<Vec<Share>, CloseReason> {
    let [count] = read(recv).await?;
    if !(1..=SECRETS_MAX).contains(&usize::from(count)) {
        return Err(CloseReason::Malformed);
    }
    let mut shares = Vec::new();
    for _ in 0..count {
        shares.push(read(recv).await?);
    }
    Ok(shares)
}

async fn read<const LEN: usize>(recv: &mut RecvStream) -> Result<[u8; LEN], CloseReason> {
    let mut bytes = [0; LEN];
    // The stream ends only when the peer closes the connection, or violates the protocol.
    recv.read_exact(&mut bytes).await.map(|()| bytes).map_err(|_| CloseReason::Malformed)
}

async fn write(send: &mut SendStream, bytes: &[u8]) -> Result<(), CloseReason> {
    send.write_all(bytes).await.map_err(|_| CloseReason::Stopping)
}
