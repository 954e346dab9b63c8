//! Keeps the consumers that plugins name for one exchange, so that `Exchange::consumer` can refer to them: the views of
//! consumer entities, and consumers that are no entities, such as the users of an identity provider.

use std::cell::OnceCell;
use std::iter::successors;
use std::sync::Arc;

use uuid::Uuid;

use crate::plugin::directory::Principal;

/// Maximum number of consumers in one exchange.
const CONSUMERS_MAX: usize = 32;

/// A list that only grows. Its first element needs no allocation, because most exchanges have no other.
#[derive(Default)]
pub struct ExternalConsumers(OnceCell<HeldConsumer>);

struct HeldConsumer {
    consumer: Arc<Principal>,
    is_external: bool,
    rest: OnceCell<Box<ExternalConsumers>>,
}

impl ExternalConsumers {
    /// Adds a consumer that is no entity. Returns `None` if the list is full.
    pub fn add(&self, consumer: Principal) -> Option<&Principal> {
        self.push(Arc::new(consumer), true)
    }

    /// Returns the last consumer with this id that is no entity.
    pub fn find(&self, id: Uuid) -> Option<&Principal> {
        self.last(id).filter(|held| held.is_external).map(|held| &*held.consumer)
    }

    /// Adds the view of an entity, unless the list has one. Returns `None` if the list is full.
    #[inline]
    pub fn hold(&self, consumer: &Arc<Principal>) -> Option<&Principal> {
        let held = self.held(consumer.id).filter(|held| Arc::ptr_eq(&held.entity, &consumer.entity));
        held.or_else(|| self.push(Arc::clone(consumer), false))
    }

    /// Returns the last consumer with this id, whether it is an entity or not.
    #[inline]
    pub fn held(&self, id: Uuid) -> Option<&Principal> {
        self.last(id).map(|held| &*held.consumer)
    }

    #[inline]
    fn last(&self, id: Uuid) -> Option<&HeldConsumer> {
        successors(self.0.get(), |held| held.rest.get()?.0.get()).filter(|held| held.consumer.id == id).last()
    }

    #[inline]
    fn push(&self, consumer: Arc<Principal>, is_external: bool) -> Option<&Principal> {
        let links = successors(Some(self), |link| Some(&**link.0.get()?.rest.get_or_init(Box::default)));
        let end = links.take(CONSUMERS_MAX).find(|link| link.0.get().is_none())?;
        Some(&end.0.get_or_init(|| HeldConsumer { consumer, is_external, rest: OnceCell::new() }).consumer)
    }
}
