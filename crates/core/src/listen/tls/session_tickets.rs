//! Session tickets, with which clients resume a TLS session without a full handshake.
//!
//! A ticket contains the session, encrypted by the node. All nodes of a cluster derive the keys from the same secret,
//! so a session that began in one region can be resumed in another. The keys change every 12 hours; a ticket is valid
//! until the end of the next 12 hours.
//!
//! Each ticket has a key of its own, derived from the secret, the current period of 12 hours, and a random salt. So the
//! number of tickets needs no limit, and nothing has to be stored or rotated.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{hkdf, rand};
use rustls::pki_types::UnixTime;
use rustls::server::ProducesTickets;

/// Time in seconds after which new tickets get other keys.
const PERIOD_S: u64 = 12 * 60 * 60;
const SALT_LEN: usize = 16;
/// Length in bytes of the unencrypted start of a ticket: the lowest byte of the period's number, and the salt.
const HEAD_LEN: usize = 1 + SALT_LEN;
const KEY_LEN: usize = 32;
/// Separates these keys from others that are derived from the same secret.
const PURPOSE: &[u8] = b"tidegate session tickets 1";

/// Encrypts and decrypts the session tickets of a group of listeners.
pub struct SessionTickets(ArcSwap<hkdf::Prk>);

impl SessionTickets {
    /// Creates tickets with a random secret, which only this process accepts.
    pub fn new() -> Result<Self, String> {
        let mut secret = [0; KEY_LEN];
        rand::fill(&mut secret).map_err(|_| "the system provides no random numbers".to_owned())?;
        Ok(Self(ArcSwap::from_pointee(extract(&secret))))
    }

    /// Replaces the secret. Clients with tickets of the previous secret perform a full handshake.
    pub fn set_secret(&self, secret: &[u8; KEY_LEN]) {
        self.0.store(Arc::new(extract(secret)));
    }
}

impl ProducesTickets for SessionTickets {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        PERIOD_S as u32
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        let mut salt = [0; SALT_LEN];
        rand::fill(&mut salt).ok()?;
        seal(&self.0.load(), UnixTime::now().as_secs() / PERIOD_S, &salt, session)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        open(&self.0.load(), UnixTime::now().as_secs() / PERIOD_S, ticket)
    }
}

impl fmt::Debug for SessionTickets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionTickets").finish_non_exhaustive()
    }
}

/// Returns the secret in the form from which HKDF derives keys.
fn extract(secret: &[u8]) -> hkdf::Prk {
    hkdf::Salt::new(hkdf::HKDF_SHA256, PURPOSE).extract(secret)
}

/// Returns the ticket of a session. `period` is the number of periods since 1970.
fn seal(secret: &hkdf::Prk, period: u64, salt: &[u8; SALT_LEN], session: &[u8]) -> Option<Vec<u8>> {
    let (key, nonce) = derive(secret, period, salt)?;
    let mut ticket = Vec::with_capacity(HEAD_LEN + session.len() + AES_256_GCM.tag_len());
    ticket.push(period as u8);
    ticket.extend_from_slice(salt);
    let mut sealed = session.to_vec();
    key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).ok()?;
    ticket.append(&mut sealed);
    Some(ticket)
}

/// Returns the session in a ticket. `None` if the ticket is older than the previous period, or not made with this
/// secret. Accepts tickets of the next period too, because the clocks of nodes differ.
fn open(secret: &hkdf::Prk, period: u64, ticket: &[u8]) -> Option<Vec<u8>> {
    let (head, sealed) = ticket.split_at_checked(HEAD_LEN)?;
    let issued = (period.saturating_sub(1)..=period + 1).find(|period| *period as u8 == head[0])?;
    let (key, nonce) = derive(secret, issued, &head[1..])?;
    let mut sealed = sealed.to_vec();
    let len = key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?.len();
    sealed.truncate(len);
    Some(sealed)
}

/// Returns the key of one ticket and its only nonce.
fn derive(secret: &hkdf::Prk, period: u64, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
    let mut bytes = [0; KEY_LEN + NONCE_LEN];
    secret
        .expand(&[&period.to_be_bytes(), salt], MaterialLength)
        .and_then(|material| material.fill(&mut bytes))
        .ok()?;
    let (key, nonce) = bytes.split_at(KEY_LEN);
    let key = UnboundKey::new(&AES_256_GCM, key).ok()?;
    Some((LessSafeKey::new(key), Nonce::try_assume_unique_for_key(nonce).ok()?))
}

/// Tells HKDF how many bytes to derive: a key and a nonce.
struct MaterialLength;

impl hkdf::KeyType for MaterialLength {
    fn len(&self) -> usize {
        KEY_LEN + NONCE_LEN
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SALT: [u8; SALT_LEN] = [7; SALT_LEN];

    #[test]
    fn a_ticket_is_valid_until_the_end_of_the_next_period() {
        let secret = extract(b"secret");
        let ticket = seal(&secret, 1_000, &SALT, b"session").unwrap();
        for (period, is_valid) in [(998, false), (999, true), (1_000, true), (1_001, true), (1_002, false)] {
            let opened = open(&secret, period, &ticket);
            assert_eq!(opened.as_deref(), is_valid.then_some(&b"session"[..]), "{period}");
        }
        // The same lowest byte as the period of the ticket, 128 days later.
        assert_eq!(open(&secret, 1_256, &ticket), None);
        assert_eq!(open(&extract(b"other"), 1_000, &ticket), None);
    }

    #[test]
    fn nodes_with_the_same_secret_accept_each_others_tickets() {
        let (one, other) = (SessionTickets::new().unwrap(), SessionTickets::new().unwrap());
        let ticket = one.encrypt(b"session").unwrap();
        assert_eq!(one.decrypt(&ticket).unwrap(), b"session");
        assert_eq!(other.decrypt(&ticket), None);
        one.set_secret(&[1; KEY_LEN]);
        other.set_secret(&[1; KEY_LEN]);
        assert_eq!(other.decrypt(&one.encrypt(b"session").unwrap()).unwrap(), b"session");
        assert_eq!(one.decrypt(&ticket), None);
    }

    proptest! {
        #[test]
        fn no_changed_ticket_is_accepted(session in any::<Vec<u8>>(), at in any::<usize>(), bit in 0..8u8) {
            let secret = extract(b"secret");
            let mut ticket = seal(&secret, 1_000, &SALT, &session).unwrap();
            let at = at % ticket.len();
            ticket[at] ^= 1 << bit;
            prop_assert_eq!(open(&secret, 1_000, &ticket), None);
        }

        #[test]
        fn arbitrary_bytes_are_not_accepted_as_a_ticket(ticket in any::<Vec<u8>>()) {
            prop_assert_eq!(open(&extract(b"secret"), 1_000, &ticket), None);
        }
    }
}
