//! Encrypts the content of cookies, so that clients can neither read nor change it.
//!
//! Each text has its own key and nonce, derived from the plugin's secret and a random salt. So a nonce is never used
//! twice with one key, however many cookies the nodes of a cluster make.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};
use aws_lc_rs::rand;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// Length in bytes of the random salt that each text has.
const SALT_LEN: usize = 16;
/// Length in bytes of the key and the nonce together.
const KEY_AND_NONCE_LEN: usize = 32 + 12;
/// Maximum length of an encrypted text in characters.
const TEXT_MAX: usize = 16 << 10;

/// Encrypts and decrypts with a secret.
pub(crate) struct Sealer(Prk);

/// Tells the key derivation how many bytes are needed.
struct KeyAndNonce;

impl KeyType for KeyAndNonce {
    fn len(&self) -> usize {
        KEY_AND_NONCE_LEN
    }
}

impl Sealer {
    /// `audience` separates the cookies of applications with the same secret.
    pub(crate) fn new(secret: &str, audience: &str) -> Self {
        Self(Salt::new(HKDF_SHA256, audience.as_bytes()).extract(secret.as_bytes()))
    }

    /// Encrypts `content`. A text can only be decrypted for the same purpose. Fails only without a source of
    /// randomness.
    pub(crate) fn seal(&self, purpose: &'static str, content: &[u8]) -> Option<String> {
        Some(URL_SAFE_NO_PAD.encode(self.seal_bytes(purpose, content)?))
    }

    /// As `seal`, without the encoding as text.
    pub(crate) fn seal_bytes(&self, purpose: &'static str, content: &[u8]) -> Option<Vec<u8>> {
        let mut salt = [0; SALT_LEN];
        rand::fill(&mut salt).ok()?;
        let (key, nonce) = self.key(purpose, &salt)?;
        let mut sealed = content.to_vec();
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).ok()?;
        Some([&salt[..], &sealed].concat())
    }

    /// Decrypts a text; `None` if it was not made by `seal` with the same secret.
    pub(crate) fn open(&self, purpose: &'static str, text: &[u8]) -> Option<Vec<u8>> {
        self.open_bytes(purpose, URL_SAFE_NO_PAD.decode(Some(text).filter(|text| text.len() <= TEXT_MAX)?).ok()?)
    }

    /// Decrypts the result of `seal_bytes`.
    pub(crate) fn open_bytes(&self, purpose: &'static str, mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let (salt, content) = sealed.split_at_mut_checked(SALT_LEN)?;
        let (key, nonce) = self.key(purpose, salt)?;
        key.open_in_place(nonce, Aad::empty(), content).ok().map(|content| content.to_vec())
    }

    /// Derives the key and the nonce of one text.
    fn key(&self, purpose: &'static str, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let mut bytes = [0; KEY_AND_NONCE_LEN];
        self.0.expand(&[purpose.as_bytes(), salt], KeyAndNonce).ok()?.fill(&mut bytes).ok()?;
        let (key, nonce) = bytes.split_at(32);
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).ok()?);
        Some((key, Nonce::try_assume_unique_for_key(nonce).ok()?))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_text_opens_only_with_its_secret_audience_and_purpose() {
        let sealer = Sealer::new("secret", "default");
        let text = sealer.seal("session", b"content").unwrap();
        let open = |sealer: &Sealer, purpose: &'static str| sealer.open(purpose, text.as_bytes());
        assert_eq!(open(&sealer, "session").as_deref(), Some(&b"content"[..]));
        assert_eq!(open(&sealer, "remember"), None);
        assert_eq!(open(&Sealer::new("secret", "other"), "session"), None);
        assert_eq!(open(&Sealer::new("secreT", "default"), "session"), None);
        assert_ne!(sealer.seal("session", b"content").unwrap(), text);
    }

    proptest! {
        #[test]
        fn a_changed_text_does_not_open(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
            let sealer = Sealer::new("secret", "default");
            let mut text = sealer.seal("session", b"some content").unwrap().into_bytes();
            let at = at.index(text.len());
            prop_assume!(text[at] != byte);
            text[at] = byte;
            prop_assert_eq!(sealer.open("session", &text), None);
        }

        #[test]
        fn arbitrary_texts_do_not_open(text in prop::collection::vec(any::<u8>(), 0..600)) {
            let sealer = Sealer::new("secret", "default");
            prop_assert_eq!(sealer.open("session", &text), None);
            prop_assert_eq!(sealer.open("session", URL_SAFE_NO_PAD.encode(&text).as_bytes()), None);
        }
    }
}
