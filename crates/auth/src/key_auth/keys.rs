//! Finds the credential of a key, whether it is stored in clear text or as a hash.
//!
//! A hashed key is hashed when a worker first sees it. Later requests find its stored form by a fast fingerprint. That is
//! only a hint: the key is accepted because it equals the one that the credential has verified before.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::num::NonZeroUsize;
use std::sync::Arc;

use foldhash::fast::RandomState;
use lru::LruCache;
use tidegate_core::plugin::directory::api_keys::{ClearKey, HashedKey};
use tidegate_core::plugin::directory::{
    Credential, CredentialData, CredentialIndex, CredentialKind, VerificationData, uuid_header,
};
use tidegate_core::traffic::key_uses::UseMark;
use tidegate_entity::declare::rules::is_reference;
use tidegate_entity::kinds::credentials::keyauth_credential::KeyauthCredential;
use tidegate_entity::syntax::key_hash::{hash, is_stored_form};
use tidegate_entity::{Entity, Kind};

pub(super) static CREDENTIALS: CredentialKind =
    CredentialKind { kind: Kind::KEYAUTH_CREDENTIALS, read: read_credential };

/// Maximum number of hints of a worker; about 4 MB. Other keys are hashed again.
const HINTS_MAX: usize = 28_000;

thread_local! {
    /// The stored forms of valid keys, by the fingerprint of the key.
    static HINTS: (RandomState, RefCell<LruCache<u64, Box<str>>>) =
        (RandomState::default(), RefCell::new(LruCache::sparse(NonZeroUsize::new(HINTS_MAX).unwrap_or(NonZeroUsize::MIN))));
}

/// The credential of a key.
#[derive(Clone, Copy)]
pub(super) struct FoundKey<'a> {
    pub credential: &'a Credential,
    pub mark: &'a UseMark,
}

/// Returns the credential of a key that a client has sent, also if it has expired. A stored form is no key.
#[inline]
pub(super) fn find<'a>(index: &'a CredentialIndex, key: &str) -> Option<FoundKey<'a>> {
    match index.find(CREDENTIALS.kind, key) {
        Some(credential) => Some(FoundKey { credential, mark: &credential.verification::<ClearKey>()?.0 }),
        None => find_hashed(index, key),
    }
}

#[inline(never)]
fn find_hashed<'a>(index: &'a CredentialIndex, key: &str) -> Option<FoundKey<'a>> {
    let by_stored_form = |stored: &str| {
        let credential = index.find(CREDENTIALS.kind, stored)?;
        Some((credential, credential.verification::<HashedKey>()?))
    };
    let (credential, hashed) = HINTS.with(|(hasher, hints)| {
        let fingerprint = hasher.hash_one(key);
        let mut hints = hints.borrow_mut();
        let hinted = hints.get(&fingerprint).and_then(|stored| by_stored_form(stored));
        hinted.filter(|(_, hashed)| hashed.verified.get().is_some_and(|verified| **verified == *key)).or_else(|| {
            let stored = hash(key);
            let (credential, hashed) = by_stored_form(&stored).filter(|_| !is_reference(key.as_bytes()))?;
            hashed.verified.get_or_init(|| key.into());
            hints.put(fingerprint, stored.into());
            Some((credential, hashed))
        })
    })?;
    Some(FoundKey { credential, mark: &hashed.mark })
}

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let key: KeyauthCredential = entity.read()?;
    let is_hashed = is_stored_form(&key.key);
    let data: VerificationData = if is_hashed { Arc::<HashedKey>::default() } else { Arc::<ClearKey>::default() };
    Ok(CredentialData {
        lookup_key: key.key.into(),
        consumer: key.consumer.id,
        expires_at_s: key.expires_at,
        is_referenced: is_hashed,
        identifier: Some(uuid_header(key.id)),
        verification_data: Some(data),
    })
}
