//! Consumers that a plugin names for one exchange and that are no entities, such as the users of an identity provider.

use std::cell::OnceCell;

use uuid::Uuid;

use crate::plugin::directory::Principal;

/// Maximum number of such consumers in one exchange.
const CONSUMERS_MAX: usize = 16;

/// A list that only grows, so that `Exchange::consumer` can refer to its elements.
#[derive(Default)]
pub struct ExternalConsumers(OnceCell<Box<(Principal, ExternalConsumers)>>);

impl ExternalConsumers {
    /// Adds a consumer. Returns `None` if the list is full.
    pub fn add(&self, consumer: Principal) -> Option<&Principal> {
        let links = std::iter::successors(Some(self), |link| Some(&link.0.get()?.1));
        let end = links.take(CONSUMERS_MAX).find(|link| link.0.get().is_none())?;
        Some(&end.0.get_or_init(|| Box::new((consumer, Self::default()))).0)
    }

    /// Returns the last consumer with this id.
    pub fn find(&self, id: Uuid) -> Option<&Principal> {
        let entries = std::iter::successors(self.0.get(), |entry| entry.1.0.get());
        entries.map(|entry| &entry.0).filter(|consumer| consumer.id == id).last()
    }
}
