//! Who the customers of reports and statements are: which ones a name selects, and what they are called now.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_core::plugin::directory::Directory;
use tidegate_limits::usage::report::UsagePeriod;
use uuid::Uuid;

use crate::handles::AdminHandles;

/// The argument `consumer`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct CustomerFilter {
    pub key: String,
    /// Of the consumer that the key names, or the key itself.
    pub id: Option<Uuid>,
    /// Whether the key is neither the id nor only the username of a consumer.
    pub may_be_custom_id: bool,
}

/// The consumers of the live configuration.
pub(super) struct PresentConsumers(Arc<Directory>);

impl PresentConsumers {
    pub(super) fn of(handles: &AdminHandles) -> Self {
        Self(handles.live.load().map(|snapshot| Arc::clone(&snapshot.directory)).unwrap_or_default())
    }

    /// Returns the username and the `custom_id` of a consumer; if there is none with this id, the recorded ones.
    pub(super) fn names(&self, id: Uuid, recorded: [Option<String>; 2]) -> [Option<String>; 2] {
        let Some(consumer) = self.0.find_consumer(id) else { return recorded };
        [consumer.username.as_deref(), consumer.custom_id()].map(|name| name.map(str::to_owned))
    }

    /// A `custom_id` is the key of invoices, so it also selects the deleted consumers that had it. Blocks.
    pub(super) fn select(&self, filter: &CustomerFilter, period: &UsagePeriod) -> Result<BTreeSet<Uuid>, String> {
        let mut ids = BTreeSet::from_iter(filter.id);
        if filter.may_be_custom_id {
            for (id, names) in period.customers_named(&filter.key)? {
                if names.custom_id.as_ref() == Some(&filter.key) && self.0.find_consumer(id).is_none() {
                    ids.insert(id);
                }
            }
        }
        Ok(ids)
    }
}
