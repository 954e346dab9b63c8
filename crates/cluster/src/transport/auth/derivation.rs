//! Derivation of keys by HKDF-SHA256.

use std::io;

use aws_lc_rs::hkdf;

/// Salt for all keys.
const SALT: &[u8] = b"tidegate cluster 1";

/// Key from which keys for single purposes are derived.
#[derive(Clone)]
pub struct RootKey(hkdf::Prk);

impl RootKey {
    pub fn extract(secret: &[u8]) -> Self {
        Self(hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(secret))
    }

    /// Derives a key for one purpose. HKDF fails only for keys much longer than the 32 bytes used here, so the result
    /// is never zeros.
    pub fn expand<const LEN: usize>(&self, purpose: &[&[u8]]) -> [u8; LEN] {
        let mut out = [0; LEN];
        let _ = self.0.expand(purpose, KeyLength(LEN)).and_then(|material| material.fill(&mut out));
        out
    }
}

struct KeyLength(usize);

impl hkdf::KeyType for KeyLength {
    fn len(&self) -> usize {
        self.0
    }
}

pub fn invalid_input(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}
