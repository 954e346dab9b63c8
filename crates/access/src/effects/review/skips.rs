//! Finds the requests that lose a protection because a name, a tag or a group makes its condition false.

use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::syntax::condition::field::ConditionField;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::labels::{self, LABELS, RelabelledClient};
use crate::effects::review::analysis::{Analysis, Purpose, can_occur};
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::finding::{Finding, Loss};
use crate::effects::review::intent::RouteIntent;
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, STEP_COST, changes};

pub(super) fn find(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let write = analysis.write;
    for (edit, route) in relabelled_routes(analysis)? {
        compare_route(analysis, edit, route)?;
    }
    if !analysis.plugins.conditional().iter().any(|it| it.tests(ConditionField::is_of_login)) {
        return Ok(());
    }

    for client in labels::relabelled_clients(write) {
        let counts = match analysis.purpose {
            Purpose::Warning => changes_known_client(client.edit, write.after.draft),
            Purpose::Rollout => client.consumer.is_none_or(|id| write.before.draft.get(Kind::CONSUMERS, id).is_some()),
        };
        if !counts {
            continue;
        }
        for plugin in analysis.plugins.escaped_by(&client)? {
            if plugin.facts.protection_kind().is_some_and(|kind| kind != ProtectionKind::Limit) {
                compare_client(analysis, &client, &plugin)?;
            }
        }
    }
    Ok(())
}

/// Whether an edit changes what conditions read about a client. Creations are part of a sign-up and do not count, except
/// for a membership of an anonymous consumer, which concerns all strangers.
pub(super) fn changes_known_client(edit: &EntityEdit, draft: &Draft<'_>) -> bool {
    if edit.kind != Kind::CONSUMER_GROUP_CONSUMERS {
        let is_client = [Kind::CONSUMERS, Kind::CONSUMER_GROUPS].contains(&edit.kind) || edit.kind.is_credential();
        return is_client && edit.before.is_some() && edit.after.is_some() && changes(edit, LABELS);
    }
    let consumer = edit.after.as_ref().and_then(|it| draft.get(Kind::CONSUMERS, it.reference("consumer")?));
    let mut keys =
        consumer.iter().flat_map(|it| [Some(it.id().to_string().into()), it.text_member("username")]).flatten();
    edit.before.is_some() || keys.any(|key| !draft.plugins_with_anonymous(&key).is_empty())
}

/// Returns the routes whose new labels may change the value of a condition, each with the edit that causes this.
pub(super) fn relabelled_routes<'a>(analysis: &Analysis<'a>) -> Result<Vec<(&'a EntityEdit, Attachment)>, Harm> {
    let write = analysis.write;
    let testing =
        Vec::from_iter(analysis.plugins.conditional().iter().filter(|it| it.tests(ConditionField::is_of_route)));
    if testing.is_empty() {
        return Ok(Vec::new());
    }
    let mut routes = labels::relabelled_places(write);
    write.spend(routes.len() * (STEP_COST + testing.len()))?;
    routes.retain(|(_, place)| place.route.is_some_and(|id| write.served(After, id).is_some()));
    routes.retain(|(_, place)| {
        let old = labels::at(write, Before, earlier(analysis, *place));
        let new = labels::at(write, After, *place);
        let mut applicable = testing.iter().filter(|it| it.attachment.includes(*place));
        applicable.any(|it| !it.covers(it, [&new, &old]) || !it.covers(it, [&old, &new]))
    });
    Ok(routes)
}

/// Returns the attachment of a route before the write, or that of an unlabelled route of its service.
fn earlier(analysis: &Analysis<'_>, route: Attachment) -> Attachment {
    route.route.and_then(|id| analysis.write.served(Before, id)).unwrap_or(Attachment { route: None, ..route })
}

fn compare_route(analysis: &Analysis<'_>, edit: &EntityEdit, route: Attachment) -> Result<(), Harm> {
    let from = earlier(analysis, route);
    if analysis.purpose == Purpose::Warning && from.route.is_none() {
        let entity = route.route.and_then(|id| analysis.write.after.draft.get(Kind::ROUTES, id));
        // The edit of a new route reports it, so that of its service does not.
        if edit.kind != Kind::ROUTES
            || entity.is_some_and(|it| RouteIntent::of(&it).is_stated())
            || !analysis.reaches_server(route)?
        {
            return Ok(());
        }
    }

    for gap in analysis.gaps_on_move((Before, from), route)?.into_iter().filter(|gap| analysis.counts(gap)) {
        let is_reported_as_move = edit.kind == Kind::ROUTES && analysis.has_finding(&gap.lost.name, edit.id);
        if let Some(skipped) = gap.skipped
            && !is_reported_as_move
            && !analysis.is_meant_open(route, &gap.lost)
        {
            analysis.add(Finding {
                cause: (edit.kind, edit.id),
                lost: gap.lost,
                loss: Loss::Skipped(skipped),
                clients: gap.clients,
                routes: Vec::from_iter(route.route),
                example: gap.example,
            })?;
        }
    }
    Ok(())
}

fn compare_client(
    analysis: &Analysis<'_>,
    client: &RelabelledClient<'_>,
    plugin: &Rc<AttachedPlugin>,
) -> Result<(), Harm> {
    let write = analysis.write;
    let clients = PluginAudience::of(client);
    for route in write.routes_within(plugin.attachment) {
        let running = analysis.plugins.running(After, route, clients)?;
        if !can_occur(clients, &running) || running.iter().all(|it| it.entity.id() != plugin.entity.id()) {
            continue;
        }

        let [old, new] = [Before, After].map(|side| client.add_to(labels::at(write, After, route), write, side));
        let is_lost = |it: &ExampleRequest| it.meets(plugin, &old) == Ok(true) && it.meets(plugin, &new) == Ok(false);
        let example = analysis.find_request((After, route), route, &[plugin], &is_lost)?;
        if analysis.purpose == Purpose::Warning && (example.is_none() || !analysis.keeps_out(After, plugin, route)) {
            continue;
        }
        let cause = (client.edit.kind, client.edit.id);
        let loss = Loss::Skipped(Rc::clone(plugin));
        if !analysis.add(Finding {
            cause,
            lost: Rc::clone(plugin),
            loss,
            clients,
            routes: Vec::from_iter(route.route),
            example,
        })? {
            break;
        }
    }
    Ok(())
}
