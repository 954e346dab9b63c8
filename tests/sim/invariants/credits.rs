//! Credits, resets and revocations, as the Admin API writes them.

use std::sync::Arc;

use tidegate_limits::counter::consumption::credits::{Credit, CreditRecord, WindowCredit};
use tidegate_limits::counter::{Consistency, Counters};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::{Customer, Plan};
use crate::invariants::oracle::Correction;

const CREDITS: &str = "limit_credits";

impl LimitCluster {
    /// Returns the credits that a node has for the current window of a customer.
    pub fn credited(&self, node: usize, customer: Customer) -> WindowCredit {
        let (counters, window) = (&self.process(node).counters, self.window(node, customer));
        counters.credits().in_window(Counters::key(customer.subject(counters).hash, customer.period()), window)
    }

    /// Writes a credit, or without an amount a reset.
    pub fn credit(&mut self, customer: Customer, region: usize, amount: Option<u64>) {
        let Some(node) = self.serving(region) else { return };
        let (counters, window) = (self.process(node).counters.clone(), self.window(node, customer));
        let (subject, Plan { limit, consistency }) = (customer.subject(&counters), self.process(node).plan(customer));
        let prepare =
            |amount| counters.strict().prepare_credit(subject, (window.period, limit), amount, self.unix_ms(node));
        let rights = amount.filter(|_| consistency == Consistency::Strict).and_then(prepare);
        if consistency != Consistency::Cluster && rights.is_none() {
            return;
        }
        let (is_reset, amount) = (amount.is_none(), amount.unwrap_or(self.usage(node, customer).total[0]));
        let (id, key) = (self.world.network.random.next_u64(), Counters::key(subject.hash, window.period));
        let credit = Credit { id: Uuid::from_u128(id.into()), is_reset, ..Credit::new(key, window, amount) };
        let note = rights.is_none().then(|| r#"{"without_rights":true}"#.to_owned());
        if self.store_credit(node, &credit, note) {
            self.oracle.corrections.push(Correction { customer, window, credit, is_revoked: false });
            self.configure(node);
            rights.into_iter().for_each(|rights| drop(self.enter(node).0.counters.strict().add_credit(rights)));
        }
    }

    pub fn revoke(&mut self, customer: Customer, region: usize) {
        let last = self.oracle.corrections.iter().rposition(|it| it.customer == customer && !it.credit.is_reset);
        let Some((node, last)) = self.serving(region).zip(last) else { return };
        let Some(record) = self.process(node).counters.credits().record(self.oracle.corrections[last].credit.id) else {
            return;
        };
        self.oracle.corrections[last].is_revoked |= self.store_credit(node, &record.credit.revocation(), None);
    }

    pub fn configure_credits(&mut self, node: usize) {
        let docs = self.world.nodes[node].disk.docs.iter().filter(|((kind, _), _)| kind == CREDITS);
        let credits = docs.map(|(_, text)| Arc::new(serde_json::from_str::<CreditRecord>(text).unwrap()));
        let (name, now_s) = (&self.world.nodes[node].name, self.now(node).cluster_ms / 1_000);
        self.process(node).counters.credits().follow(credits.collect(), name, now_s);
    }

    fn store_credit(&mut self, node: usize, credit: &Credit, note: Option<String>) -> bool {
        let text = serde_json::to_string(&CreditRecord { credit: credit.clone(), created_ms: None, note }).unwrap();
        self.world.commit(node, &[((CREDITS.to_owned(), credit.id.into_bytes()), Some(text))])
    }
}
