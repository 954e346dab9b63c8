//! The tokens that a worker has verified. Clients send the same token with many requests, and to verify an RSA signature
//! takes tens of microseconds.
//!
//! A stored token is valid only as long as its credential has the same key. The times in its claims are checked with
//! every request. Tokens are compared byte by byte after their hashes, which nobody outside can predict, so the time of a
//! comparison reveals nothing.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use tidegate_core::plugin::directory::{Credential, Directory, VerificationData};
use tidegate_entity::Kind;

use crate::jwt::token::TokenTimes;

/// Number of tokens that a worker stores. A further one replaces the token in its slot.
const SLOTS: usize = 1_024;
/// Maximum length in bytes of a stored token.
const TOKEN_LEN_MAX: usize = 4_096;

thread_local! {
    static VERIFIED: RefCell<VerifiedTokens> = RefCell::default();
}

#[derive(Default)]
struct VerifiedTokens {
    /// Empty until the first token is stored.
    slots: Vec<Option<VerifiedToken>>,
    hasher: RandomState,
}

struct VerifiedToken {
    text: Box<[u8]>,
    options: TokenOptions<Box<str>>,
    /// The key of the credential.
    lookup_key: Box<str>,
    /// What the signature was verified with.
    key: VerificationData,
    times: TokenTimes,
}

/// The options of a plugin instance that determine how a token is verified.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TokenOptions<S> {
    /// Name of the claim that contains the key of the credential.
    pub(super) key_claim: S,
    pub(super) secret_is_base64: bool,
}

/// Returns the credential of a token that this worker has verified before, and the times in the token's claims.
pub(super) fn find(
    text: &[u8],
    options: TokenOptions<&str>,
    kind: Kind,
    directory: &Directory,
) -> Option<(Arc<Credential>, TokenTimes)> {
    VERIFIED.with_borrow(|verified| {
        let found = verified.slots.get(verified.slot_of(text))?.as_ref()?;
        let has_options = *found.options.key_claim == *options.key_claim
            && found.options.secret_is_base64 == options.secret_is_base64;
        let credential = directory.find_credential(kind, &found.lookup_key)?;
        let has_same_key = credential.verification_data.as_ref().is_some_and(|key| Arc::ptr_eq(key, &found.key));
        (*found.text == *text && has_options && has_same_key).then_some((credential, found.times))
    })
}

/// Stores a token whose signature was verified with the key of `credential`.
pub(super) fn store(
    text: &[u8],
    options: TokenOptions<&str>,
    lookup_key: &str,
    credential: &Credential,
    times: TokenTimes,
) {
    let Some(key) = credential.verification_data.clone().filter(|_| text.len() <= TOKEN_LEN_MAX) else { return };
    let options = TokenOptions { key_claim: options.key_claim.into(), secret_is_base64: options.secret_is_base64 };
    let token = VerifiedToken { text: text.into(), options, lookup_key: lookup_key.into(), key, times };
    VERIFIED.with_borrow_mut(|verified| {
        if verified.slots.is_empty() {
            verified.slots.resize_with(SLOTS, || None);
        }
        let slot = verified.slot_of(text);
        verified.slots[slot] = Some(token);
    });
}

impl VerifiedTokens {
    fn slot_of(&self, text: &[u8]) -> usize {
        self.hasher.hash_one(text) as usize % SLOTS
    }
}
