//! Index of tickets: entities that plugins create for their clients, such as OAuth 2 tokens and sessions.
//!
//! A ticket is found by a text that the client sends.

use std::any::Any;
use std::sync::Arc;

use tidegate_entity::{Entity, Kind};

use crate::plugin::directory::sharded_map::ShardedMap;

/// A kind of tickets, declared by the plugin that creates them.
pub struct TicketKind {
    pub kind: Kind,
    /// Reads a ticket from its entity. The error is the reason why the ticket cannot be used.
    pub read: fn(&Entity) -> Result<TicketData, Box<str>>,
}

/// The data of a ticket.
#[derive(Clone)]
pub struct TicketData {
    /// The texts by which the ticket is found. Unique within the kind.
    pub keys: Vec<Arc<str>>,
    /// Unix time in seconds at which the ticket expires; `None`: never.
    pub expires_at_s: Option<i64>,
    /// The content, in a type that the plugin defines.
    pub content: Arc<dyn Any + Send + Sync>,
}

/// Tickets by kind and key.
#[derive(Clone, Default)]
pub struct TicketIndex(Vec<(Kind, TicketsByKey)>);

type TicketsByKey = ShardedMap<Arc<str>, Ticket>;

#[derive(Clone)]
struct Ticket {
    expires_at_s: Option<i64>,
    content: Arc<dyn Any + Send + Sync>,
}

impl TicketIndex {
    /// Returns the content of the ticket with this key, unless it has expired or is not of type `T`.
    pub fn find<T: Any>(&self, kind: Kind, key: &str, now_s: u64) -> Option<&T> {
        let (_, tickets) = self.0.iter().find(|(other, _)| *other == kind)?;
        let now_s = i64::try_from(now_s).unwrap_or(i64::MAX);
        let ticket = tickets.get(key).filter(|ticket| ticket.expires_at_s.is_none_or(|end_s| end_s > now_s))?;
        ticket.content.downcast_ref()
    }

    /// Inserts a ticket, and replaces those that have one of its keys.
    pub fn insert(&mut self, kind: Kind, ticket: &TicketData) {
        for key in &ticket.keys {
            let content = Arc::clone(&ticket.content);
            let ticket = Ticket { expires_at_s: ticket.expires_at_s, content };
            self.of_kind(kind).insert(Arc::clone(key), ticket);
        }
    }

    /// Removes a ticket.
    pub fn remove(&mut self, kind: Kind, ticket: &TicketData) {
        for key in &ticket.keys {
            self.of_kind(kind).remove_if(key, |known| Arc::ptr_eq(&known.content, &ticket.content));
        }
    }

    /// Returns the map of the tickets of a kind, and creates it if necessary.
    fn of_kind(&mut self, kind: Kind) -> &mut TicketsByKey {
        let at = self.0.iter().position(|(other, _)| *other == kind).unwrap_or_else(|| {
            self.0.push((kind, TicketsByKey::default()));
            self.0.len() - 1
        });
        &mut self.0[at].1
    }
}
