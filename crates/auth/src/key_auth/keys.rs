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
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::api_keys::{ClearKey, HashedKey};
use tidegate_core::plugin::directory::{
    Credential, CredentialData, CredentialKind, Directory, VerificationData, uuid_header,
};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::declare::rules::is_reference;
use tidegate_entity::kinds::credentials::keyauth_credential::KeyauthCredential;
use tidegate_entity::kinds::setting_tags::KEY_NAME;
use tidegate_entity::syntax::key_hash::{hash, is_stored_form};
use tidegate_entity::{Entity, Kind};
use tidegate_plugin_kit::identity_names::{CREDENTIAL_NAME, CREDENTIAL_TAGS};
use uuid::Uuid;

pub(super) static CREDENTIALS: CredentialKind =
    CredentialKind { kind: Kind::KEYAUTH_CREDENTIALS, read: read_credential };

/// Maximum number of hints of a worker: as many as it has views of credentials. Other keys are hashed again.
const HINTS_MAX: usize = 8_192;

thread_local! {
    /// The stored forms of valid keys, by the fingerprint of the key.
    static HINTS: (RandomState, RefCell<LruCache<u64, Box<str>>>) =
        (RandomState::default(), RefCell::new(LruCache::sparse(NonZeroUsize::new(HINTS_MAX).unwrap_or(NonZeroUsize::MIN))));
}

/// Returns the credential of a key that a client has sent, also if it has expired. A stored form is no key.
#[inline]
pub(super) fn find(directory: &Directory, key: &str) -> Option<Arc<Credential>> {
    match directory.find_credential(CREDENTIALS.kind, key) {
        Some(credential) => credential.verification::<ClearKey>().is_some().then_some(credential),
        None => find_hashed(directory, key),
    }
}

/// Records that a key is used at a Unix time in seconds.
#[inline]
pub(super) fn record_use(credential: &Credential, now_s: u64) {
    let of_hashed = || credential.verification::<HashedKey>().map(|hashed| &hashed.mark);
    if let Some(mark) = credential.verification::<ClearKey>().map(|clear| &clear.0).or_else(of_hashed) {
        mark.record(&credential.reference.id, now_s);
    }
}

/// Sets the headers with the name of a key and with its other tags. A header without a value is left out.
#[inline(never)]
pub(super) fn forward_name_and_tags(exchange: &mut Exchange<'_>, id: Uuid) {
    let mut tags = exchange.directory.credential_entity(id).map(Entity::tags).unwrap_or_default();
    let header = |text: &str| utf8_value(text).ok().filter(|value| !value.is_empty());
    let name = tags.iter().find_map(|tag| KEY_NAME.value_of(tag)).and_then(header);
    tags.retain(|tag| KEY_NAME.value_of(tag).is_none());

    let headers = &mut exchange.request_edits.headers;
    headers.set_trusted_spelled(&CREDENTIAL_NAME, name);
    headers.set_trusted_spelled(&CREDENTIAL_TAGS, header(&tags.join(",")));
}

#[inline(never)]
fn find_hashed(directory: &Directory, key: &str) -> Option<Arc<Credential>> {
    let has_verified = |credential: &Arc<Credential>| {
        let verified = credential.verification::<HashedKey>().and_then(|hashed| hashed.verified.get());
        verified.is_some_and(|verified| **verified == *key)
    };
    HINTS.with(|(hasher, hints)| {
        let fingerprint = hasher.hash_one(key);
        let mut hints = hints.borrow_mut();
        let hinted = hints.get(&fingerprint).and_then(|stored| directory.find_credential(CREDENTIALS.kind, stored));
        hinted.filter(has_verified).or_else(|| {
            let stored = hash(key);
            let credential =
                directory.find_credential(CREDENTIALS.kind, &stored).filter(|_| !is_reference(key.as_bytes()))?;
            credential.verification::<HashedKey>()?.verified.get_or_init(|| key.into());
            hints.put(fingerprint, stored.into());
            Some(credential)
        })
    })
}

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let key = KeyauthCredential::of(entity)?;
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
