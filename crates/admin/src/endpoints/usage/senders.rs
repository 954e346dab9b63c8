//! As whom the selected client passes the logins of a route. That decides which instances the chain selects for it.

use std::collections::HashMap;

use serde_json::Value;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::plugin::directory::Directory;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::installed;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::endpoints::usage::selection::ConsumptionSelection;

/// Whose requests a counter counts, as seen from the arguments of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Sender {
    /// The client as the arguments name it.
    Named,
    /// The anonymous consumer, as whom a client without a credential passes a login.
    Guest,
    /// A client with any credential, where a login has an anonymous consumer.
    KeyHolder,
    /// The named consumer on a route without a login, where no plugin identifies it.
    Unidentified,
}

/// One way in which requests of the selected client pass the plugins of a route.
pub(super) struct Passage<'c> {
    pub sender: Sender,
    pub consumer: Option<Uuid>,
    /// Not empty.
    pub credentials: Vec<Option<Uuid>>,
    pub instances: Vec<&'c Instance>,
    /// Whether requests take this way. Otherwise its counters are listed, but refuse nothing on this route.
    pub is_taken: bool,
}

/// The logins that have an anonymous consumer, each with the id or username of that consumer.
#[derive(Default)]
pub(super) struct GuestLogins(HashMap<Uuid, String>);

impl GuestLogins {
    pub(super) fn of(catalog: &Catalog) -> Self {
        let mut guests = HashMap::new();
        for entity in catalog.all(Kind::PLUGINS).filter(|entity| entity.contains(r#""anonymous":""#)) {
            let doc = Value::from(entity.doc());
            let facts = installed::facts(doc["name"].as_str().unwrap_or_default());
            if let StrangerFate::PassesAs(consumer) = facts.fate_of(&Stranger::default(), &doc["config"]) {
                guests.insert(entity.id(), consumer);
            }
        }
        Self(guests)
    }

    /// Returns the ways of the selected client through a route.
    pub(super) fn passages<'c>(
        &self,
        selection: &ConsumptionSelection,
        plan: &'c RoutePlan,
        directory: &Directory,
    ) -> Vec<Passage<'c>> {
        let passage = |sender, consumer, credential| Passage {
            sender,
            consumer,
            credentials: vec![credential],
            instances: plan.chain.applicable_to(consumer, &directory.groups).collect(),
            is_taken: true,
        };
        let named =
            Passage::named(selection, plan.chain.applicable_to(selection.consumer, &directory.groups).collect());

        if selection.consumer.is_some() || !selection.credentials.is_empty() {
            if named.instances.iter().any(|instance| may_identify(instance)) {
                return vec![named];
            }
            return vec![Passage { is_taken: false, ..named }, passage(Sender::Unidentified, None, None)];
        }

        // Each login replaces the anonymous consumer of the one before.
        let login = named.instances.iter().rev().find_map(|login| Some((*login, self.0.get(&login.id)?)));
        let guest = login.and_then(|(login, name)| Some((login, directory.find_by_id_or_username(name)?)));
        let Some((login, guest)) = guest else { return vec![named] };

        // A request that a condition exempts from the login has no credential either.
        let credential = matches!(plan.chain.on_route(login), OnRoute::Runs).then(Uuid::nil);
        vec![passage(Sender::Guest, Some(guest.id), None), passage(Sender::KeyHolder, None, credential)]
    }
}

impl<'c> Passage<'c> {
    /// Returns the way of the client that the arguments name through some instances.
    pub(super) fn named(selection: &ConsumptionSelection, instances: Vec<&'c Instance>) -> Self {
        let ConsumptionSelection { consumer, credentials, .. } = selection;
        let credentials =
            if credentials.is_empty() { vec![None] } else { credentials.iter().copied().map(Some).collect() };
        Self { sender: Sender::Named, consumer: *consumer, credentials, instances, is_taken: true }
    }
}

/// Whether an instance may set the consumer or the credential of a request.
fn may_identify(instance: &Instance) -> bool {
    let facts = installed::facts(&instance.name);
    let names_client = |it: Forwarding| !(it.identity_headers)(ConfigView(&Doc::new())).is_empty();
    facts.forwarding.is_some_and(names_client)
        || matches!(facts.protection_kind(), Some(ProtectionKind::Authentication | ProtectionKind::Code))
        || facts.has_functions()
}
