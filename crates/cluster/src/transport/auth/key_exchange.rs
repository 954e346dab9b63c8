//! CPace, a password-authenticated key exchange: two nodes find out whether they know the same secret, and neither they
//! nor an eavesdropper learn anything from which the secret could be guessed offline.
//!
//! The functions follow draft-irtf-cfrg-cpace with ristretto255 and SHA-512, in the variant with an initiator (the
//! dialer) and a responder. A client without the secret can test one guess per connection.
//!
//! A message authentication code over the connection's key would not do: whoever is dialled would receive a value with
//! which guesses can be tested offline, and private networks reuse the addresses of nodes.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac};
use curve25519_dalek::ristretto::CompressedRistretto;
use curve25519_dalek::traits::IsIdentity;
use curve25519_dalek::{RistrettoPoint, Scalar};

/// Length of a public share in bytes.
pub const SHARE_LEN: usize = 32;
/// Length of a confirmation tag in bytes.
pub const TAG_LEN: usize = 64;

/// Prefixes of the hash inputs for the generator, the session key and the key of the confirmation tags, as the draft
/// defines them.
const GENERATOR_DOMAIN: &[u8] = b"CPaceRistretto255";
const SESSION_KEY_DOMAIN: &[u8] = b"CPaceRistretto255_ISK";
const MAC_KEY_DOMAIN: &[u8] = b"CPaceMac";
/// Block length of SHA-512 in bytes. The protocol pads the secret to a whole block.
const HASH_BLOCK_LEN: usize = 128;

/// What both nodes know of their connection. The exchange fails if it differs between them.
#[derive(Clone, Copy)]
pub struct ExchangeSession<'a> {
    /// Value that only the two ends of this connection can compute.
    pub id: &'a [u8],
    /// Names of the nodes, as in their certificates.
    pub dialer: &'a [u8],
    pub acceptor: &'a [u8],
}

/// A node's half of an exchange.
pub struct KeyShare {
    /// Secret random number.
    scalar: Scalar,
    /// Public share, which is sent to the peer.
    pub public: [u8; SHARE_LEN],
}

/// Message authentication codes that the nodes exchange at the end. With its tag, each node proves that it computed the
/// same key.
pub struct ConfirmationTags {
    pub dialer: [u8; TAG_LEN],
    pub acceptor: [u8; TAG_LEN],
}

impl KeyShare {
    /// Creates a node's half. `purpose` separates protocols that use the same secret. `random` must never be used
    /// again.
    pub fn new(secret: &[u8], purpose: &[u8], session_id: &[u8], random: &[u8; 64]) -> Self {
        let scalar = Scalar::from_bytes_mod_order_wide(random);
        let public = (generator(secret, purpose, session_id) * scalar).compress().to_bytes();
        Self { scalar, public }
    }

    /// Returns the tags for the dialer's exchange with the acceptor's share. `None` if that share is invalid.
    pub fn tags_as_dialer(&self, acceptor: &[u8; SHARE_LEN], session: ExchangeSession<'_>) -> Option<ConfirmationTags> {
        Some(confirmation_tags(&self.shared_point(acceptor)?, &self.public, acceptor, session))
    }

    /// Returns the tags for the acceptor's exchange with the dialer's share. `None` if that share is invalid.
    pub fn tags_as_acceptor(&self, dialer: &[u8; SHARE_LEN], session: ExchangeSession<'_>) -> Option<ConfirmationTags> {
        Some(confirmation_tags(&self.shared_point(dialer)?, dialer, &self.public, session))
    }

    fn shared_point(&self, peer: &[u8; SHARE_LEN]) -> Option<[u8; SHARE_LEN]> {
        let shared = CompressedRistretto(*peer).decompress()? * self.scalar;
        (!shared.is_identity()).then(|| shared.compress().to_bytes())
    }
}

/// Compares two tags in constant time.
pub fn tags_are_equal(one: &[u8; TAG_LEN], other: &[u8; TAG_LEN]) -> bool {
    verify_slices_are_equal(one, other).is_ok()
}

/// Maps the secret to a point of the group whose discrete logarithm is unknown.
fn generator(secret: &[u8], purpose: &[u8], session_id: &[u8]) -> RistrettoPoint {
    let head = with_lengths(&[GENERATOR_DOMAIN, secret]);
    let padding = vec![0; HASH_BLOCK_LEN.saturating_sub(head.len() + 1)];
    let tail = with_lengths(&[&padding, purpose, session_id]);
    RistrettoPoint::from_uniform_bytes(&sha512(&[&head, &tail]))
}

fn confirmation_tags(shared: &[u8], dialer: &[u8], acceptor: &[u8], session: ExchangeSession<'_>) -> ConfirmationTags {
    let key = session_key(shared, dialer, acceptor, session);
    let key = hmac::Key::new(hmac::HMAC_SHA512, &sha512(&[MAC_KEY_DOMAIN, session.id, &key]));
    let tag = |share: &[u8], name: &[u8]| {
        let mut tag = [0; TAG_LEN];
        tag.copy_from_slice(hmac::sign(&key, &with_lengths(&[share, name])).as_ref());
        tag
    };
    ConfirmationTags { dialer: tag(dialer, session.dialer), acceptor: tag(acceptor, session.acceptor) }
}

fn session_key(shared: &[u8], dialer: &[u8], acceptor: &[u8], session: ExchangeSession<'_>) -> [u8; 64] {
    let keys = with_lengths(&[SESSION_KEY_DOMAIN, session.id, shared]);
    sha512(&[&keys, &with_lengths(&[dialer, session.dialer, acceptor, session.acceptor])])
}

fn sha512(parts: &[&[u8]]) -> [u8; 64] {
    let mut hash = digest::Context::new(&digest::SHA512);
    parts.iter().for_each(|part| hash.update(part));
    let mut out = [0; 64];
    out.copy_from_slice(hash.finish().as_ref());
    out
}

/// Concatenates the parts, each after its length in LEB128, so that different parts never give the same bytes.
fn with_lengths(parts: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    for part in parts {
        let mut len = part.len();
        while len >= 0x80 {
            out.push((len & 0x7f) as u8 | 0x80);
            len >>= 7;
        }
        out.push(len as u8);
        out.extend_from_slice(part);
    }
    out
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const SESSION: ExchangeSession<'static> = ExchangeSession { id: &[7; 32], dialer: b"a", acceptor: b"b" };

    fn bytes<const LEN: usize>(hex: &str) -> [u8; LEN] {
        std::array::from_fn(|at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).unwrap())
    }

    /// The values are from the draft's appendix of test vectors.
    #[test]
    fn results_are_those_of_the_specification() {
        let id: [u8; 16] = bytes("7e4b4791d6a8ef019b936c79fb7f2c57");
        let session = ExchangeSession { id: &id, dialer: b"ADa", acceptor: b"ADb" };
        let share = |scalar: &str| {
            let mut random = [0; 64];
            random[..32].copy_from_slice(&bytes::<32>(scalar));
            KeyShare::new(b"Password", b"oc\x0bB_responder\x0bA_initiator", &id, &random)
        };
        let dialer = share("da3d23700a9e5699258aef94dc060dfda5ebb61f02a5ea77fad53f4ff0976d08");
        let acceptor = share("d2316b454718c35362d83d69df6320f38578ed5984651435e2949762d900b80d");
        assert_eq!(dialer.public, bytes("d40fb265a7abeaee7939d91a585fe59f7053f982c296ec413c624c669308f87a"));
        assert_eq!(acceptor.public, bytes("08bcf6e9777a9c313a3db6daa510f2d398403319c2341bd506a92e672eb7e307"));
        let shared = dialer.shared_point(&acceptor.public).unwrap();
        assert_eq!(shared, bytes("e22b1ef7788f661478f3cddd4c600774fc0f41e6b711569190ff88fa0e607e09"));
        let key = "4c5469a16b2364c4b944ebc1a79e51d1674ad47db26e8718154f59faebfaa52d\
                   8346f30aa58377117eb20d527f2cbc5c76381f7fd372e89df8239f87f2e02ed1";
        assert_eq!(session_key(&shared, &dialer.public, &acceptor.public, session), bytes(key));
    }

    #[test]
    fn tags_agree_only_for_the_same_secret_session_and_names() {
        let agree = |secrets: [&[u8]; 2], sessions: [ExchangeSession<'_>; 2]| {
            let dialer = KeyShare::new(secrets[0], b"p", sessions[0].id, &[1; 64]);
            let acceptor = KeyShare::new(secrets[1], b"p", sessions[1].id, &[2; 64]);
            let at_dialer = dialer.tags_as_dialer(&acceptor.public, sessions[0]).unwrap();
            let at_acceptor = acceptor.tags_as_acceptor(&dialer.public, sessions[1]).unwrap();
            assert!(!tags_are_equal(&at_dialer.dialer, &at_dialer.acceptor));
            let equal = tags_are_equal(&at_dialer.dialer, &at_acceptor.dialer);
            assert_eq!(equal, tags_are_equal(&at_dialer.acceptor, &at_acceptor.acceptor));
            equal
        };
        assert!(agree([b"s", b"s"], [SESSION; 2]));
        assert!(!agree([b"s", b"t"], [SESSION; 2]));
        assert!(!agree([b"s", b"s"], [SESSION, ExchangeSession { id: &[8; 32], ..SESSION }]));
        assert!(!agree([b"s", b"s"], [SESSION, ExchangeSession { dialer: b"c", ..SESSION }]));
        assert!(!agree([b"s", b"s"], [SESSION, ExchangeSession { acceptor: b"c", ..SESSION }]));
    }

    #[test]
    fn invalid_shares_are_rejected() {
        let share = KeyShare::new(b"s", b"p", SESSION.id, &[1; 64]);
        // The identity, for which the result would not depend on the secret, and bytes that encode no point.
        for invalid in [[0; 32], [0xff; 32], [1; 32]] {
            assert!(
                share.tags_as_dialer(&invalid, SESSION).is_none()
                    && share.tags_as_acceptor(&invalid, SESSION).is_none()
            );
        }
    }
}
