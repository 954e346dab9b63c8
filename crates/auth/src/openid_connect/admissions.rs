//! The credentials that a worker has admitted, each with everything that a further request with it needs.
//!
//! An entry ends with its tokens, with the answers that it rests on, and when the provider's keys change. Texts are
//! compared byte by byte after their hashes, which nobody outside can predict, so the time of a comparison reveals nothing.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::rc::Rc;
use std::sync::Arc;

use foldhash::fast::RandomState;
use tidegate_base::memory::MemoryShare;
use tidegate_entity::Doc;
use tidegate_entity::document_size::document_bytes;
use tidegate_plugin_kit::bounded_map::{BoundedMap, HeapSize};

use crate::openid_connect::config::AuthMethod;
use crate::openid_connect::headers::HeaderValues;
use crate::openid_connect::policy::ClaimedIdentity;
use crate::openid_connect::tokens::TokenSet;

/// Maximum memory in bytes of a worker's entries.
const BYTES_MAX: usize = 16 << 20;
/// Memory in bytes of an entry without its texts.
const ENTRY_BYTES: usize = 1_024;
/// Longest life of an entry in seconds. The next verification also notices whether the keys are old.
const LIFE_MAX_S: f64 = 300.0;

thread_local! {
    static ADMITTED: RefCell<BoundedMap<Entry>> =
        RefCell::new(BoundedMap::within(BYTES_MAX, Some(MemoryShare::Tokens)));
    static HASHER: RandomState = RandomState::default();
}

/// The result of all checks that do not depend on the request or on other entities.
pub(crate) struct Admission {
    pub(crate) method: AuthMethod,
    pub(crate) tokens: TokenSet,
    pub(crate) introspection: Option<Arc<Doc>>,
    /// Whether another node can verify the tokens, as a session requires.
    pub(crate) is_verifiable: bool,
    pub(crate) identity: ClaimedIdentity,
    pub(crate) upstream_headers: HeaderValues,
    pub(crate) downstream_headers: HeaderValues,
    /// Unix time in seconds.
    pub(crate) valid_until_s: f64,
}

/// For whom, and with which keys, a credential was verified.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct AdmissionScope {
    /// A number that no other instance of this process has.
    pub(crate) instance: u64,
    pub(crate) client: usize,
    pub(crate) keys_version: u64,
    /// Whether the text is a token. Otherwise it is the digest of other credentials.
    pub(crate) is_token: bool,
}

struct Entry {
    scope: AdmissionScope,
    text: Box<[u8]>,
    end_s: f64,
    admission: Rc<Admission>,
}

impl HeapSize for Entry {
    fn heap_bytes(&self) -> usize {
        let Admission { tokens, introspection, identity, upstream_headers, downstream_headers, .. } = &*self.admission;
        let headers = upstream_headers.iter().chain(downstream_headers).flatten();
        let tokens_len: usize = tokens.texts().iter().map(|text| text.len()).sum();
        let texts_len = self.text.len() + tokens_len + headers.map(|value| value.len()).sum::<usize>();
        // An entry keeps the provider's answer after the cache of answers has evicted it.
        let documents = [introspection.as_deref(), tokens.userinfo.as_deref()].into_iter().flatten();
        ENTRY_BYTES + texts_len + identity.heap_bytes() + documents.map(document_bytes).sum::<usize>()
    }
}

pub(crate) fn find(scope: AdmissionScope, text: &[u8], now_s: f64) -> Option<Rc<Admission>> {
    ADMITTED.with_borrow_mut(|admitted| {
        let entry = admitted.get(&hash(scope, text))?;
        (entry.scope == scope && *entry.text == *text && now_s < entry.end_s).then(|| Rc::clone(&entry.admission))
    })
}

pub(crate) fn store(scope: AdmissionScope, text: Box<[u8]>, admission: &Rc<Admission>, now_s: f64) {
    let end_s = admission.valid_until_s.min(now_s + LIFE_MAX_S);
    if end_s <= now_s {
        return;
    }

    let key = hash(scope, &text);
    let entry = Entry { scope, text, end_s, admission: Rc::clone(admission) };
    ADMITTED.with_borrow_mut(|admitted| admitted.put(&key, entry));
}

fn hash(scope: AdmissionScope, text: &[u8]) -> [u8; 8] {
    HASHER.with(|hasher| hasher.hash_one((scope, text))).to_ne_bytes()
}
