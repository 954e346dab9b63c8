//! A model of PostgreSQL that can be unavailable, or be replaced by an older copy of itself.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use tidegate_proto::frame::{EntityChange, Span};
use tidegate_proto::{Revision, VersionVector};

use crate::node::{Disk, EntityKey, store_text};

#[derive(Clone, Debug)]
pub struct Database {
    /// Whether the database is available.
    pub up: bool,
    /// The node on whose side of a partition the database is; `None` if all nodes reach it.
    pub beside: Option<usize>,
    /// A node that reaches its peers, but not the database.
    pub unreachable_from: Option<usize>,
    /// Increases with each restore. A node that sees a later instance at a peer reads the database.
    pub instance: u64,
    /// Number of the history of commits. Increases after the database was replaced by an older copy.
    pub epoch: u64,
    /// Number of commits so far, which is the number of the current revision.
    pub number: u64,
    /// The documents of all entities.
    pub docs: BTreeMap<EntityKey, String>,
    /// The transactions of the current epoch, in commit order.
    log: Vec<Span>,
    /// The fingerprint of each revision, which tells it from the same number in another history.
    fingerprints: Vec<u64>,
}

impl Default for Database {
    fn default() -> Self {
        let (docs, fingerprints) = (BTreeMap::new(), vec![fingerprint(&BTreeMap::new())]);
        Self {
            up: true,
            beside: None,
            unreachable_from: None,
            instance: 0,
            epoch: 1,
            number: 0,
            docs,
            log: Vec::new(),
            fingerprints,
        }
    }
}

impl Database {
    pub fn vector(&self) -> VersionVector {
        VersionVector::of_database(Revision::new(self.epoch, self.number))
    }

    /// Commits a transaction. Revision numbers have no gaps and follow the order of commits, because each transaction
    /// locks the revision first.
    pub fn commit(&mut self, writes: &[(EntityKey, Option<String>)]) -> Span {
        self.number += 1;
        let changes = writes.iter().map(|((kind, id), text)| {
            store_text(&mut self.docs, (kind.clone(), *id), text.clone());
            EntityChange { kind: kind.clone(), id: *id, time: self.number, text: text.clone() }
        });
        let span = Span {
            epoch: self.epoch,
            origin: String::new(),
            after: self.number - 1,
            upto: self.number,
            changes: changes.collect(),
        };
        self.log.push(span.clone());
        self.fingerprints.push(fingerprint(&self.docs));
        span
    }

    /// Restores a backup. The result is a new instance, by which nodes notice the restore.
    pub fn restore(&mut self, backup: &Self) {
        *self = Self { instance: self.instance + 1, ..backup.clone() };
    }

    /// Returns the transactions that a reader lacks, or `None` if it must load all entities. If the reader is ahead of
    /// the database or has another history, the database was restored from an older copy, and a new epoch starts.
    pub fn since(&mut self, reader: &Disk) -> Option<Vec<Span>> {
        let (position, count) = (&reader.vector, reader.vector.count(""));
        if position.revision() > self.vector().revision()
            || position.epoch == self.epoch && self.fingerprints[count as usize] != fingerprint(&reader.docs)
        {
            self.epoch = position.epoch + 1;
            self.log.clear();
            return None;
        }
        let reaches = position.epoch == self.epoch && self.log.first().is_none_or(|first| first.after <= count);
        (reaches && (count == self.number || !self.log.is_empty()))
            .then(|| self.log.iter().filter(|span| span.upto > count).cloned().collect())
    }
}

fn fingerprint(docs: &BTreeMap<EntityKey, String>) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(docs)
}
