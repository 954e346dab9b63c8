//! Makes the `Principal` and the `Credential` of a packed row, and keeps those that a thread has used last.
//!
//! With its header values, such a view takes more memory than the whole customer does as rows. So only active customers
//! have one. A view is found by the address of its row, which the index of the request's snapshot has returned: a row
//! that was changed or deleted is not found there, so no view needs to be invalidated.

use std::cell::RefCell;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use tidegate_entity::Entity;
use tidegate_entity::stored::index::EntitiesById;

use crate::plugin::directory::identities::{Credential, CredentialKind, Principal};

/// Maximum number of views of each type that a thread keeps. Those of credentials take 6 MB, and those of consumers 3.
const VIEWS_MAX: NonZeroUsize = NonZeroUsize::MIN.saturating_add(8_191);

thread_local! {
    static CONSUMERS: RefCell<LruCache<usize, Arc<Principal>>> = RefCell::new(LruCache::sparse(VIEWS_MAX));
    static CREDENTIALS: RefCell<LruCache<usize, CredentialView>> = RefCell::new(LruCache::sparse(VIEWS_MAX));
}

struct CredentialView {
    /// Keeps the address from being used for another row.
    _row: Arc<Entity>,
    lookup_key: Arc<str>,
    credential: Arc<Credential>,
}

pub(super) fn consumer(row: &Arc<Entity>) -> Arc<Principal> {
    CONSUMERS.with_borrow_mut(|views| Arc::clone(views.get_or_insert(address(row), || Arc::new(Principal::of(row)))))
}

/// Returns `None` if `consumers` lacks the credential's consumer, or if the credential has another key than `lookup_key`.
#[inline]
pub(super) fn credential(
    row: &Arc<Entity>,
    declared: &CredentialKind,
    consumers: &EntitiesById,
    lookup_key: Option<&str>,
) -> Option<Arc<Credential>> {
    let has_current_consumer = |view: &&CredentialView| {
        let consumer = &view.credential.consumer;
        consumers.get(consumer.id).is_some_and(|current| Arc::ptr_eq(current, &consumer.entity))
    };
    let with_key = |view: &CredentialView| {
        lookup_key.is_none_or(|key| *key == *view.lookup_key).then(|| Arc::clone(&view.credential))
    };
    CREDENTIALS.with_borrow_mut(|views| {
        if let Some(view) = views.get(&address(row)).filter(has_current_consumer) {
            return with_key(view);
        }
        let view = CredentialView::of(row, declared, consumers)?;
        let credential = with_key(&view);
        views.put(address(row), view);
        credential
    })
}

impl CredentialView {
    #[inline(never)]
    fn of(row: &Arc<Entity>, declared: &CredentialKind, consumers: &EntitiesById) -> Option<Self> {
        let data = (declared.read)(row).ok()?;
        let consumer = Arc::new(Principal::of(consumers.get(data.consumer)?));
        let credential = Arc::new(Credential::new(row.id(), consumer, &data));
        Some(Self { _row: Arc::clone(row), lookup_key: data.lookup_key, credential })
    }
}

fn address(row: &Arc<Entity>) -> usize {
    Arc::as_ptr(row).addr()
}
