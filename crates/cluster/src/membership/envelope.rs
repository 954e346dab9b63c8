//! Encoding of gossip messages for `Gossip` frames, with protection against decompression bombs.
//!
//! A message contains compressed blocks, and chitchat's decoder allocates up to 64 KB for each without limiting their
//! number. A short message could therefore allocate hundreds of megabytes. This module counts the blocks before it
//! calls the decoder.

use chitchat::{ChitchatId, ChitchatMessage, Deserializable, Serializable};

/// Maximum length of a gossip message in bytes: the maximum payload of a UDP datagram, for which the protocol was
/// designed.
const MESSAGE_LEN_MAX: usize = 65_507;
/// Maximum number of compressed blocks in a message. Regular messages have fewer, because each block holds 16 KB.
const BLOCKS_MAX: usize = 64;
/// Minimum length in bytes of messages that are compressed. Shorter ones hardly get smaller.
const COMPRESSION_LEN_MIN: usize = 1024;
/// zstd level; the lowest, because speed matters more than size.
const COMPRESSION_LEVEL: i32 = 1;

/// First byte of an envelope with an uncompressed message.
const PLAIN: u8 = 0;
/// First byte of an envelope with a compressed message.
const COMPRESSED: u8 = 1;

/// Offset of the message type in a gossip message.
const TYPE_OFFSET: usize = 3;
/// Type of a message with a digest and blocks.
const SYN_ACK: u8 = 1;
/// Type of a message with blocks.
const ACK: u8 = 2;
/// Length in bytes of the three numbers that a digest contains for each node, after its id.
const DIGEST_NUMBERS_LEN: usize = 24;

/// Encodes a message, compressed if that is shorter.
pub fn encode(message: &ChitchatMessage) -> Vec<u8> {
    let plain = message.serialize_to_vec();
    if plain.len() >= COMPRESSION_LEN_MIN
        && let Ok(packed) = zstd::bulk::compress(&plain, COMPRESSION_LEVEL)
        && packed.len() < plain.len()
    {
        return with_tag(COMPRESSED, &packed);
    }
    with_tag(PLAIN, &plain)
}

/// Decodes a message. Returns `None` if it is malformed or would need too much memory.
pub fn decode(envelope: &[u8]) -> Option<ChitchatMessage> {
    let (tag, bytes) = envelope.split_first()?;
    let unpacked;
    let plain = match *tag {
        PLAIN if bytes.len() <= MESSAGE_LEN_MAX => bytes,
        COMPRESSED => {
            unpacked = zstd::bulk::decompress(bytes, MESSAGE_LEN_MAX).ok()?;
            unpacked.as_slice()
        }
        _ => return None,
    };
    count_blocks(plain)?;
    let mut rest = plain;
    let message = ChitchatMessage::deserialize(&mut rest).ok()?;
    rest.is_empty().then_some(message)
}

fn with_tag(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut envelope = Vec::with_capacity(bytes.len() + 1);
    envelope.push(tag);
    envelope.extend_from_slice(bytes);
    envelope
}

/// Returns the number of compressed blocks in a message; `None` if there are more than `BLOCKS_MAX` or if the message
/// is malformed.
fn count_blocks(message: &[u8]) -> Option<usize> {
    let kind = *message.get(TYPE_OFFSET)?;
    let mut rest = message.get(TYPE_OFFSET + 1..)?;
    if kind == SYN_ACK {
        skip_digest(&mut rest)?;
    }
    if !matches!(kind, SYN_ACK | ACK) {
        return Some(0);
    }
    for count in 0..BLOCKS_MAX {
        let (tag, remaining) = rest.split_first()?;
        if *tag == 0 {
            return Some(count);
        }
        let (len, remaining) = remaining.split_first_chunk()?;
        rest = remaining.get(usize::from(u16::from_le_bytes(*len))..)?;
    }
    None
}

fn skip_digest(rest: &mut &[u8]) -> Option<()> {
    let (count, remaining) = rest.split_first_chunk()?;
    *rest = remaining;
    for _ in 0..u16::from_le_bytes(*count) {
        ChitchatId::deserialize(rest).ok()?;
        *rest = rest.get(DIGEST_NUMBERS_LEN..)?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use chitchat::transport::{ChannelTransport, Transport};
    use chitchat::{ChitchatConfig, FailureDetectorConfig};
    use proptest::prelude::*;

    use super::*;

    fn header(kind: u8) -> Vec<u8> {
        let syn = ChitchatMessage::BadCluster.serialize_to_vec();
        [&syn[..TYPE_OFFSET], &[kind]].concat()
    }

    /// Returns the answer of a node to a new peer. The answer contains a value of `len` bytes that the node publishes.
    async fn syn_ack(len: usize) -> ChitchatMessage {
        let transport = ChannelTransport::with_mtu(MESSAGE_LEN_MAX);
        let (here, there) = (([127, 0, 0, 1], 1).into(), ([127, 0, 0, 1], 2).into());
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new("a", 1, here),
            cluster_id: "c".to_owned(),
            gossip_interval: std::time::Duration::from_secs(1),
            listen_addr: here,
            seed_nodes: Vec::new(),
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: std::time::Duration::from_secs(1),
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let value = ("fact".to_owned(), "x".repeat(len));
        let node = chitchat::spawn_chitchat(config, vec![value], &transport).await.unwrap();
        let mut socket = transport.open(there).await.unwrap();
        node.gossip(there).unwrap();
        let (_, syn) = socket.recv().await.unwrap();
        let ChitchatMessage::Syn { cluster_id, .. } = syn else { panic!("{syn:?}") };
        let mut bytes = header(0);
        bytes.extend(0u16.to_le_bytes());
        cluster_id.serialize(&mut bytes);
        socket.send(here, ChitchatMessage::deserialize(&mut bytes.as_slice()).unwrap()).await.unwrap();
        socket.recv().await.unwrap().1
    }

    #[tokio::test]
    async fn messages_round_trip() {
        for len in [10, 30_000] {
            let message = syn_ack(len).await;
            let envelope = encode(&message);
            assert!(envelope.len() < 1024, "{}", envelope.len());
            assert_eq!(decode(&envelope), Some(message));
        }
        assert_eq!(decode(&encode(&ChitchatMessage::BadCluster)), Some(ChitchatMessage::BadCluster));
    }

    #[test]
    fn messages_with_too_many_blocks_are_rejected() {
        let block = zstd::bulk::compress(&vec![0; usize::from(u16::MAX)], 1).unwrap();
        let mut bytes = header(ACK);
        for _ in 0..=BLOCKS_MAX {
            bytes.push(1);
            bytes.extend((block.len() as u16).to_le_bytes());
            bytes.extend(&block);
        }
        bytes.push(0);
        assert_eq!(decode(&with_tag(PLAIN, &bytes)), None);
    }

    #[test]
    fn envelopes_that_decompress_to_a_too_long_message_are_rejected() {
        let bomb = zstd::bulk::compress(&vec![0; 10 << 20], 1).unwrap();
        assert_eq!(decode(&with_tag(COMPRESSED, &bomb)), None);
        assert_eq!(decode(&with_tag(PLAIN, &vec![0; MESSAGE_LEN_MAX + 1])), None);
        assert_eq!(decode(&[]), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>, kind in 0u8..5) {
            decode(&bytes);
            decode(&with_tag(PLAIN, &[header(kind), bytes].concat()));
        }
    }
}
