//! The secret of a cluster: whether it is hard to guess, and the keys that are derived from it.
//!
//! Nodes prove to each other that they know the secret without revealing anything from which it could be guessed (see
//! `key_exchange`). The derivation by argon2id is a second barrier, should a derived key ever become known: it makes
//! each guess cost 150 ms of a core and 32 MiB. A secret that has the form of 32 random bytes cannot be guessed anyway.

use std::collections::HashSet;
use std::io;

use argon2::{Algorithm, Argon2, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

use crate::transport::auth::derivation::{RootKey, invalid_input};

/// Memory in KiB, and number of passes over it, that argon2id needs for one derivation. At least 50 ms on current
/// processors; a node derives once at its start.
const MEMORY_KIB: u32 = 32 << 10;
const PASSES: u32 = 4;
/// Salt of the derivation. It is the same for all clusters, because a node that joins knows nothing but the secret.
const SALT: &[u8] = b"tidegate cluster 2";

/// Minimum estimated strength of a secret in bits. 2^35 guesses of 50 ms take more than 50 years of a core.
const STRENGTH_MIN: u32 = 35;
/// Minimum length of a secret in bytes.
const LEN_MIN: usize = 16;
/// Words that attackers try first. Each counts as `COMMON_WORD_BITS` of strength.
const COMMON_WORDS: [&str; 16] = [
    "admin",
    "change",
    "changeme",
    "cluster",
    "default",
    "gateway",
    "key",
    "kong",
    "mesh",
    "password",
    "prod",
    "production",
    "secret",
    "test",
    "tidegate",
    "token",
];
const COMMON_WORD_BITS: u32 = 4;

/// Keys of a cluster secret.
#[derive(Clone)]
pub struct ClusterSecret {
    /// With this key, nodes prove to each other that they know the secret.
    pub exchange_key: [u8; 32],
    /// Root of the keys that nodes of earlier versions derive from the secret.
    pub plain_key: RootKey,
}

impl ClusterSecret {
    /// Derives the keys. Takes 150 ms of CPU time, unless the secret has the form of 32 random bytes.
    pub fn derive(text: &str) -> io::Result<Self> {
        if text.is_empty() {
            return Err(invalid_input("the cluster secret is empty"));
        }
        let plain_key = RootKey::extract(text.as_bytes());
        let exchange_key =
            if is_random_key(text) { plain_key.expand(&[b"key exchange"]) } else { memory_hard_key(text)? };
        Ok(Self { exchange_key, plain_key })
    }

    /// Returns the hash key of the rate-limit counters. `GET /cluster/limits` shows hashes with this key, on the status
    /// listener also without a token, so it must not be cheaper to guess than the other keys. The price: during an
    /// upgrade, nodes of earlier versions count limits separately.
    pub fn counter_key(&self) -> [u8; 16] {
        RootKey::extract(&self.exchange_key).expand(&[b"counters"])
    }

    /// Returns the secret from which the nodes of a cluster derive the keys of TLS session tickets.
    pub fn ticket_secret(&self, cluster_id: &str) -> [u8; 32] {
        RootKey::extract(&self.exchange_key).expand(&[b"session tickets", cluster_id.as_bytes()])
    }

    /// Derives the keys without the memory-hard function.
    #[cfg(test)]
    pub fn for_tests(text: &str) -> Self {
        let plain_key = RootKey::extract(text.as_bytes());
        Self { exchange_key: plain_key.expand(&[b"test"]), plain_key }
    }
}

/// Whether a secret can be guessed. The estimate is lenient: it accepts sentences, and refuses short, repeated and
/// common words.
pub fn is_weak(text: &str) -> bool {
    text.len() < LEN_MIN || strength(text) < STRENGTH_MIN
}

fn memory_hard_key(text: &str) -> io::Result<[u8; 32]> {
    let mut key = [0; 32];
    let derived = Params::new(MEMORY_KIB, PASSES, 1, Some(key.len())).and_then(|params| {
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(text.as_bytes(), SALT, &mut key)
    });
    derived.map_err(|error| io::Error::other(format!("cannot derive keys from the cluster secret: {error}")))?;
    Ok(key)
}

/// Whether a secret is 32 random bytes in hexadecimal digits or in base64. All nodes have to decide the same. A random
/// secret that is not recognised only costs its derivation.
fn is_random_key(text: &str) -> bool {
    let hex = || {
        let digits = text.chars().map(|digit| digit.to_digit(16).and_then(|digit| u8::try_from(digit).ok()));
        let digits: Vec<u8> = digits.collect::<Option<_>>()?;
        (digits.len() == 64)
            .then(|| digits.as_chunks().0.iter().map(|[high, low]| high << 4 | low).collect::<Vec<u8>>())
    };
    let base64 = || {
        let text = text.trim_end_matches('=');
        let decoded = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).ok()?;
        // A sentence without blanks is valid base64, too, but seldom changes between lower case, upper case and digits.
        let classes: Vec<CharacterClass> = text.chars().map(CharacterClass::of).collect();
        let changes = classes.windows(2).filter(|pair| pair[0] != pair[1]).count();
        let has_digit = classes.contains(&CharacterClass::Digit);
        (decoded.len() == 32 && has_digit && changes >= 20).then_some(decoded)
    };
    // 32 random bytes have 30 different values on average, and fewer than 16 practically never.
    hex().or_else(base64).is_some_and(|bytes| bytes.iter().collect::<HashSet<_>>().len() >= 16)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CharacterClass {
    Lower,
    Upper,
    Digit,
    Separator,
    Other,
}

impl CharacterClass {
    fn of(character: char) -> Self {
        match character {
            'a'..='z' => Self::Lower,
            'A'..='Z' => Self::Upper,
            '0'..='9' => Self::Digit,
            ' ' | '-' | '_' | '.' | ',' => Self::Separator,
            _ => Self::Other,
        }
    }

    fn is_letter(self) -> bool {
        matches!(self, Self::Lower | Self::Upper)
    }
}

/// Estimates the strength of a secret in bits, as if it was written by a person.
fn strength(text: &str) -> u32 {
    let characters: Vec<char> = text.chars().map(|character| character.to_ascii_lowercase()).collect();
    let words = text.split(|character: char| !CharacterClass::of(character).is_letter());
    let common = words.filter(|word| COMMON_WORDS.contains(&word.to_lowercase().as_str()));
    let surplus: u32 = common.map(|word| word_bits(word.len()).saturating_sub(COMMON_WORD_BITS)).sum();
    let mut bits = 0u32;
    let mut seen = HashSet::new();
    let classes: Vec<CharacterClass> = text.chars().map(CharacterClass::of).collect();
    for (at, class) in classes.iter().enumerate() {
        let last_three = at.checked_sub(2).and_then(|start| characters.get(start..=at));
        if last_three.is_some_and(|three| is_sequence(three) || !seen.insert(three)) {
            continue;
        }
        let continues = at > 0 && classes[at - 1] == *class;
        bits += match class {
            CharacterClass::Lower | CharacterClass::Upper if continues => 2,
            CharacterClass::Lower | CharacterClass::Upper | CharacterClass::Other => 4,
            CharacterClass::Digit => 3,
            CharacterClass::Separator => 1,
        };
    }
    bits.saturating_sub(surplus)
}

/// Returns the bits that `strength` counts for a word: 4 for its first letter, and 2 for each of the others.
fn word_bits(len: usize) -> u32 {
    u32::try_from(2 * len + 2).unwrap_or(u32::MAX)
}

/// Whether three characters are equal or follow each other, such as `aaa`, `123` and `cba`.
fn is_sequence(three: &[char]) -> bool {
    let step = |at: usize| i64::from(u32::from(three[at + 1])) - i64::from(u32::from(three[at]));
    three.len() == 3 && step(0) == step(1) && step(0).abs() <= 1
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::time::{Duration, Instant};

    use proptest::prelude::*;

    use super::*;

    const HEX: &str = "9f1c0a7be2d84c63b5a90e17f3d26c8841be75d09a3f62c7e80b1d94f6a52c3e";
    const BASE64: &str = "nxwKe+LYTGO1qQ4X89JsiEG+ddCaP2LH6AsdlPalLD4=";

    #[test]
    fn easily_guessed_secrets_are_weak() {
        for weak in [
            "short-8Fk2xQ1",
            "passwordpassword",
            "password12345678",
            "0123456789abcdef",
            "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
            "my-cluster-secret",
            "tidegate-cluster-secret",
            "Change-Me-Change-Me-Change-Me",
            "qwertyuiopasdfgh",
        ] {
            assert!(is_weak(weak), "{weak}: {} bits", strength(weak));
        }
        for strong in
            [HEX, BASE64, &HEX[..32], "the one secret of these tests", "x8Kq-2mPz-90Lw-Vt4s", "fünf große Vögel singen"]
        {
            assert!(!is_weak(strong), "{strong}: {} bits", strength(strong));
        }
    }

    #[test]
    fn only_secrets_of_the_form_of_32_random_bytes_skip_the_memory_hard_derivation() {
        for random in [HEX, &HEX.to_uppercase(), BASE64, BASE64.trim_end_matches('=')] {
            assert!(is_random_key(random), "{random}");
        }
        for other in [
            &HEX[..62],
            "abababababababababababababababababababababababababababababababab",
            "fiveLargeBirdsAreSingingInTheOldAppleTreeAA",
            "a secret of exactly the right length, which is 64 characters!!!!",
        ] {
            assert!(!is_random_key(other), "{other}");
        }
    }

    #[test]
    fn a_guess_costs_at_least_50_ms_and_19_mib() {
        const { assert!(MEMORY_KIB >= 19 << 10) };
        let start = Instant::now();
        let one = ClusterSecret::derive("the one secret of these tests").unwrap();
        assert!(start.elapsed() >= Duration::from_millis(50), "{:?}", start.elapsed());
        let same = ClusterSecret::derive("the one secret of these tests").unwrap();
        let other = ClusterSecret::derive("the one secret of those tests").unwrap();
        assert!(one.exchange_key == same.exchange_key && one.exchange_key != other.exchange_key);
        assert_ne!(one.exchange_key, one.plain_key.expand(&[b"key exchange"]));
    }

    /// Nodes of all versions have to derive the same keys. The values were computed with another implementation.
    #[test]
    fn derived_keys_never_change() {
        let check = |text: &str, exchange_key: &str, counter_key: u128| {
            let secret = ClusterSecret::derive(text).unwrap();
            let hex: String = secret.exchange_key.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(
                (hex.as_str(), u128::from_be_bytes(secret.counter_key())),
                (exchange_key, counter_key),
                "{text}"
            );
        };
        check(
            HEX,
            "c8aadb0a2f24537ac7257d7f2261fec54a6c3b7c6081c535abe72a9d1d61f270",
            0x13c6_6188_5948_99b2_de54_5670_81cd_aacc,
        );
        check(
            "the one secret of these tests",
            "7a61cb24d0a3d431cca85b11da9bfc44f7634376c9946f8044208d5b67769579",
            0x30bc_c9a8_57bd_dee5_5c37_7ea4_ee55_aacb,
        );
    }

    #[test]
    fn an_empty_secret_is_rejected() {
        assert!(ClusterSecret::derive("").is_err());
    }

    proptest! {
        #[test]
        fn random_bytes_are_never_weak(bytes in any::<[u8; 32]>()) {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            prop_assume!(bytes.iter().collect::<HashSet<_>>().len() >= 16);
            prop_assert!(!is_weak(&hex) && !is_weak(&STANDARD_NO_PAD.encode(bytes)));
            prop_assert!(is_random_key(&hex));
        }

        #[test]
        fn any_text_has_a_strength(text in ".{0,80}") {
            let _ = (is_weak(&text), is_random_key(&text));
        }
    }
}
