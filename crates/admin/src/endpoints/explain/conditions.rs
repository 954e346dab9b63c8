//! Follows an explained request through its plugins, and evaluates each condition at the turn of its instance.

use std::collections::BTreeMap;

use http::header::COOKIE;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::{InstanceCondition, OnRoute};
use tidegate_entity::Kind;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::field::{ConditionField, EntityMember};
use tidegate_entity::syntax::condition::source::{ConditionBudget, Undecided};
use tidegate_plugins::installed;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::answers::explanation::{ConditionOutcome, ExplainedCondition};
use crate::condition_fields;
use crate::endpoints::explain::consumer::ExplainedClient;
use crate::endpoints::explain::earlier::EarlierPlugin;
use crate::endpoints::explain::fields::{ExplainedFields, LoginState};
use crate::endpoints::explain::request::ExplainedRequest;
use crate::team::TeamView;

const OTHER_READING: &str = "the service may read the path, a header or an argument in a way that is not exempt";

pub(super) struct ChainWalk<'a> {
    pub snapshot: &'a Snapshot,
    pub ledger: &'a Ledger,
    pub team: Option<&'a TeamView>,
    pub plan: Option<&'a RoutePlan>,
    pub request: &'a ExplainedRequest,
}

#[derive(Default)]
pub(super) struct WalkedChain<'a> {
    pub instances: Vec<(&'a Instance, OnRoute<'a>)>,
    /// The conditions that depend on the request, by the id of their instance.
    pub evaluated: BTreeMap<Uuid, ExplainedCondition>,
    /// What the client gets because of the first condition that fails.
    pub failure: Option<String>,
    pub fails_before_login: bool,
    /// Whether no plugin identifies the client, because its login is skipped.
    pub skips_login: bool,
}

impl<'a> ChainWalk<'a> {
    pub(super) fn run(&self, client: &ExplainedClient) -> WalkedChain<'a> {
        let chain = self.plan.map_or(&self.snapshot.unmatched, |plan| &plan.chain);
        let instances = chain.in_scope(client.consumer.as_ref().map(|it| it.id), &self.snapshot.directory.groups);
        let mut walked = WalkedChain::default();
        let mut fields = self.first_fields(client);
        let budget = ConditionBudget::default();
        let mut has_skipped_login = false;

        // The cache has the last turn, whatever its priority is.
        let (last, first): (Vec<_>, Vec<_>) = instances.iter().partition(|(it, _)| it.plugin.stands_in_for_service());
        for &(instance, on_route) in first.into_iter().chain(last) {
            let outcome = match on_route {
                OnRoute::Runs => ConditionOutcome::True,
                OnRoute::Skipped(_) => ConditionOutcome::False,
                OnRoute::Pending(condition) => {
                    let (outcome, reason) = evaluate(condition, &fields, &budget);
                    let text = condition.condition().text().to_string();
                    walked.evaluated.insert(instance.id, ExplainedCondition { text, value: outcome.into(), reason });
                    outcome
                }
            };
            // Without a route, no plugin has `access`, and an error does not replace the response.
            if self.plan.is_none() {
                continue;
            }

            let plugin = self.earlier(instance, outcome == ConditionOutcome::False);
            if outcome == ConditionOutcome::Error && walked.failure.is_none() {
                let name = plugin.name;
                walked.failure =
                    Some(format!("status 500: the condition of {name} fails, unless an earlier plugin responds"));
                walked.fails_before_login = fields.login == LoginState::Absent;
            }
            let is_own_login = plugin.is_login() && client.key_auth.is_none_or(|id| id == instance.id);
            if plugin.is_skipped {
                has_skipped_login |= is_own_login;
            } else {
                fields.login =
                    self.login_after(&plugin, fields.login, is_own_login && outcome == ConditionOutcome::True);
            }
            fields.earlier.push(plugin);
        }

        // A consumer that the caller has named may come from any other plugin.
        let skips_login = has_skipped_login && (client.key_auth.is_some() || fields.login == LoginState::Absent);
        WalkedChain { instances, skips_login, ..walked }
    }

    /// `is_certain`: whether the plugin surely runs, and checks the credential that the client has.
    fn login_after<'n>(&self, plugin: &EarlierPlugin<'n>, before: LoginState<'n>, is_certain: bool) -> LoginState<'n> {
        let ignores_request = self.request.method == "OPTIONS" && plugin.config["run_on_preflight"] == false;
        let has_session = plugin.resumes_sessions() && self.request.headers.contains_key(COOKIE);
        if ignores_request || before == LoginState::Done {
            before
        } else if is_certain {
            LoginState::Done
        } else if plugin.is_login() || plugin.is_code() || has_session {
            LoginState::Uncertain(plugin.name)
        } else {
            before
        }
    }

    /// Returns the request after `rewrite`, which global instances run whatever their conditions say.
    fn first_fields<'c>(&'c self, client: &'c ExplainedClient) -> ExplainedFields<'c> {
        let rewriting = self.snapshot.unmatched.applicable(None).filter(|instance| instance.plugin.phases().rewrite);
        ExplainedFields {
            request: self.request,
            plan: self.plan,
            client: self.client_fields(client),
            login: LoginState::Absent,
            earlier: rewriting.map(|instance| self.earlier(instance, false)).collect(),
        }
    }

    /// Leaves a foreign consumer unknown, because a team could read its tags with conditions of its own.
    fn client_fields<'c>(&'c self, client: &'c ExplainedClient) -> KnownFields<'c> {
        let directory = &self.snapshot.directory;
        let mut known = KnownFields::default();
        let Some(consumer) = client.consumer.as_deref().filter(|it| self.shows(Kind::CONSUMERS, it.id)) else {
            return known;
        };
        if let Some(id) = client.credential {
            for member in [EntityMember::Name, EntityMember::Tags] {
                known = known.with(ConditionField::Credential(member), member.of(directory.credential_entity(id)));
            }
        }
        condition_fields::with_groups(condition_fields::with_consumer(known, consumer), consumer, directory)
    }

    fn earlier(&self, instance: &'a Instance, is_skipped: bool) -> EarlierPlugin<'a> {
        let entity = self.ledger.read(|catalog| catalog.get(Kind::PLUGINS, instance.id).cloned());
        let is_shown = self.shows(Kind::PLUGINS, instance.id);
        EarlierPlugin {
            name: if is_shown { &instance.name } else { "a plugin outside the scope of this token" },
            facts: installed::facts(&instance.name),
            config: entity.and_then(|entity| entity.members(&["config"]).remove("config")).unwrap_or_default(),
            is_skipped,
        }
    }

    fn shows(&self, kind: Kind, id: Uuid) -> bool {
        self.team.is_none_or(|team| team.has(kind, id))
    }
}

/// Returns the value of a condition, and its reason.
fn evaluate(
    instance: &InstanceCondition,
    fields: &ExplainedFields<'_>,
    budget: &ConditionBudget,
) -> (ConditionOutcome, Option<String>) {
    let condition = instance.condition();
    match instance.runs_for(fields, budget) {
        Ok(true) => {
            let seems_exempt = condition.holds(fields, &ConditionBudget::default()) == Ok(false);
            (ConditionOutcome::True, seems_exempt.then(|| OTHER_READING.to_owned()))
        }
        Ok(false) => (ConditionOutcome::False, None),
        Err(Undecided::Unknown) => {
            let reasons = Vec::from_iter(condition.fields().iter().filter_map(|field| fields.read(field).err()));
            (ConditionOutcome::Unknown, Some(reasons.join("; ")))
        }
        Err(error) => (ConditionOutcome::Error, Some(error.to_string())),
    }
}
