//! Which counters a token with a scope may read, and on which it may give a credit.
//!
//! The token can read the counters of the plugins in its scope. It can also read a counter of an operator's plugin if the
//! counter belongs to one consumer in the scope, and the plugin is on no route or service outside the scope.
//!
//! A credit raises a limit. So the token can give one only on the plugins of its consumer groups, and on its own plugins
//! that replace no limit of an operator.

use http::StatusCode;
use tidegate_access::edits;
use tidegate_access::scope::owners;
use tidegate_admin_http::reply;
use tidegate_base::clock::unix_s;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use uuid::Uuid;

use crate::answers::usage::CountingPlugin;
use crate::caller::Caller;
use crate::endpoints::usage::probe::{self, FoundMeter};
use crate::endpoints::usage::reading::ConsumptionReading;
use crate::endpoints::usage::selection::{ConsumptionArguments, ConsumptionError, credential_kinds};
use crate::handles::AdminHandles;
use crate::team::TeamView;

/// The limits of one client, as a team sees them.
pub(super) struct TeamLimits<'a> {
    handles: &'a AdminHandles,
    team: TeamView,
    client: SelectedClient,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SelectedClient {
    /// A consumer of the team.
    Customer(Uuid),
    /// Another consumer, or a user of an identity provider.
    Stranger,
    /// An address, a header, a route, or a credential without a consumer.
    Unnamed,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CounterAccess {
    Hidden,
    Read,
    Credit,
}

impl<'a> TeamLimits<'a> {
    /// Returns `None` for a caller without a scope.
    pub(super) fn of(
        handles: &'a AdminHandles,
        caller: &Caller,
        arguments: &ConsumptionArguments,
    ) -> Result<Option<Self>, ConsumptionError> {
        let Some(team) = TeamView::of(caller, &handles.ledger) else { return Ok(None) };
        let selection = handles.ledger.read(|catalog| arguments.select(&Draft::new(catalog, unix_s())))?;
        // A credential without an entity can be named together with any consumer.
        let is_own = |id: Uuid| credential_kinds().any(|kind| team.has(kind, id));
        let has_other_credential =
            arguments.first("credential").is_some() && !selection.credentials.iter().copied().all(is_own);
        let client = match selection.consumer {
            Some(id) if team.has(Kind::CONSUMERS, id) && !has_other_credential => SelectedClient::Customer(id),
            None if selection.user.is_none() => SelectedClient::Unnamed,
            Some(_) | None => SelectedClient::Stranger,
        };
        Ok(Some(Self { handles, team, client }))
    }

    pub(super) fn shows(&self, found: &FoundMeter) -> bool {
        self.access(found) >= CounterAccess::Read
    }

    /// A counter has the name of its client, which the team may learn only from requests to its routes.
    pub(super) fn shows_reading(&self, reading: &ConsumptionReading) -> bool {
        self.client != SelectedClient::Stranger || reading.has_counts()
    }

    /// Removes the names that the team may not learn.
    pub(super) fn redact(&self, plugin: &mut CountingPlugin) {
        if !self.team.has(Kind::PLUGINS, plugin.id) {
            plugin.instance_name = None;
            plugin.condition = None;
        }
    }

    /// Whether the client is a consumer or a user outside the scope, about which the team may learn nothing more.
    pub(super) fn is_stranger(&self) -> bool {
        self.client == SelectedClient::Stranger
    }

    /// Returns the consumer that may get a credit. The error is the same for a foreign consumer as for an unknown one.
    pub(super) fn customer(&self) -> Result<Uuid, ConsumptionError> {
        match self.client {
            SelectedClient::Customer(id) => Ok(id),
            SelectedClient::Stranger => {
                Err(ConsumptionError::Missing("consumer: none in the scope of the token has this id or name".into()))
            }
            SelectedClient::Unnamed => Err(forbidden("only to its own consumers: add the argument consumer")),
        }
    }

    /// Returns those of the selected counters on which the team may give a credit.
    pub(super) async fn creditable(&self, mut meters: Vec<FoundMeter>) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let unfiltered = ConsumptionArguments(vec![("consumer".to_owned(), self.customer()?.to_string())]);
        let mut closed = probe::search(self.handles, &unfiltered).await?;
        closed.retain(|found| self.access(found) < CounterAccess::Credit);

        // A credit belongs to a counter, so it raises the limit of each plugin that shares the counter.
        let counter = |found: &FoundMeter| (found.meter.subject, found.meter.period);
        let is_shared = |found: &FoundMeter| closed.iter().any(|other| counter(other) == counter(found));
        meters.retain(|found| self.access(found) == CounterAccess::Credit && !is_shared(found));
        if meters.is_empty() {
            return Err(forbidden(
                "only on the limits of its own plugins and groups, if they count by consumer or credential, replace no \
                 operator's limit, and share no counter with another limit: select such a limit, or ask an operator",
            ));
        }
        Ok(meters)
    }

    fn access(&self, found: &FoundMeter) -> CounterAccess {
        let is_identity = |attribute: &&str| ["consumer", "credential"].contains(attribute);
        let limit_by = &found.meter.limit_by;
        let is_own = self.team.has(Kind::PLUGINS, found.plugin_id);
        match self.client {
            _ if is_own && self.is_tightening(found.plugin_id) => CounterAccess::Read,
            SelectedClient::Customer(_) if is_own && limit_by.iter().any(is_identity) => CounterAccess::Credit,
            _ if is_own => CounterAccess::Read,
            SelectedClient::Customer(consumer) if !limit_by.is_empty() && limit_by.iter().all(is_identity) => {
                self.access_to_foreign(found.plugin_id, consumer)
            }
            _ => CounterAccess::Hidden,
        }
    }

    fn is_tightening(&self, plugin: Uuid) -> bool {
        self.handles
            .ledger
            .read(|catalog| catalog.get(Kind::PLUGINS, plugin).is_some_and(|it| edits::is_tightening(it)))
    }

    fn access_to_foreign(&self, plugin: Uuid, consumer: Uuid) -> CounterAccess {
        let plugin = self.handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, plugin).cloned());
        let Some(plugin) = plugin else { return CounterAccess::Hidden };

        let mut access = CounterAccess::Read;
        for (_, kind, id) in owners(Kind::PLUGINS, &plugin.indexed_members()) {
            match (kind == Kind::CONSUMER_GROUPS, self.team.has(kind, id)) {
                (true, true) => access = CounterAccess::Credit,
                (true, false) if self.is_member(consumer, id) => {}
                (false, true) => {}
                (_, false) => return CounterAccess::Hidden,
            }
        }
        access
    }

    fn is_member(&self, consumer: Uuid, group: Uuid) -> bool {
        let memberships = self.handles.ledger.read(|catalog| {
            Draft::new(catalog, unix_s()).children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", consumer)
        });
        memberships.iter().any(|it| it.reference("consumer_group") == Some(group))
    }
}

fn forbidden(rule: &str) -> ConsumptionError {
    reply::message(StatusCode::FORBIDDEN, &format!("nothing was changed: a token with a scope gives credit {rule}"))
        .into()
}
