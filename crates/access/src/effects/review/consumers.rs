//! Finds the protections that stop refusing somebody because of a written consumer, block or group.
//!
//! A new credential, ACL or membership is no finding: the protection then admits whom it is meant to admit.

use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::attached::PluginAudience;
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::finding::Loss;
use crate::effects::review::passage::{has_end, is_blocked};
use crate::effects::transition::WriteSide::{self, After, Before};

/// The kinds that put consumers into the groups of the plugin `acl`.
pub(super) const GROUPING: [Kind; 3] = [Kind::ACLS, Kind::CONSUMER_GROUPS, Kind::CONSUMER_GROUP_CONSUMERS];

pub(super) fn find(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let write = analysis.write;
    let created = write.edits(Kind::CONSUMERS).map(|edit| (edit, logins_with_new_guest(edit, write.before.draft)));
    let unblocked = write.edits(Kind::BLOCKS).map(|edit| (edit, logins_with_unblocked_guest(edit, write.after.draft)));
    for (edit, logins) in created.chain(unblocked) {
        let loss = if edit.kind == Kind::BLOCKS { Loss::GuestUnblocked } else { Loss::GuestAppears };
        for login in analysis.plugins.read_all(After, logins) {
            let is_open = |route| !analysis.keeps_out(After, &login, route);
            let cause = (edit.kind, edit.id);
            analysis.add_where_running(cause, &login, &loss, PluginAudience::All, is_open)?;
        }
    }

    for edit in GROUPING.into_iter().flat_map(|kind| write.edits(kind)).filter(|edit| edit.before.is_some()) {
        let old = edit.before.as_ref().and_then(|entity| grouping(analysis, Before, entity));
        let new = edit.after.as_ref().and_then(|entity| grouping(analysis, After, entity));
        for (state, is_denied) in [(&old, true), (&new, false)] {
            if let Some((clients, group)) = state.as_ref().filter(|_| old != new) {
                find_acls(analysis, edit, *clients, group, is_denied)?;
            }
        }
    }
    Ok(())
}

/// Returns the plugins whose anonymous consumer begins to exist by the edit of a consumer.
pub(super) fn logins_with_new_guest(edit: &EntityEdit, draft: &Draft<'_>) -> Vec<Uuid> {
    let Some(after) = &edit.after else { return Vec::new() };
    let earlier = edit.before.as_ref().and_then(|before| before.text_member("username"));
    let name = after.text_member("username").filter(|name| Some(name) != earlier.as_ref());
    let id = edit.before.is_none().then(|| edit.id.to_string());
    let keys = name.as_deref().into_iter().chain(id.as_deref());
    keys.flat_map(|key| draft.plugins_with_anonymous(key)).collect()
}

/// Returns the plugins whose anonymous consumer loses a block by an edit, or only its block without an end. `after` has
/// the edit.
pub(super) fn logins_with_unblocked_guest(edit: &EntityEdit, after: &Draft<'_>) -> Vec<Uuid> {
    let Some(block) = &edit.before else { return Vec::new() };
    let Some(guest) = block.reference("consumer").and_then(|id| after.get(Kind::CONSUMERS, id)) else {
        return Vec::new();
    };
    let is_still_blocked = if has_end(block) {
        !after.children(Kind::BLOCKS, "consumer", guest.id()).is_empty()
    } else {
        is_blocked(after, guest.id())
    };
    if is_still_blocked {
        return Vec::new();
    }
    let keys = guest.text_member("username").map(String::from).into_iter().chain([guest.id().to_string()]);
    keys.flat_map(|key| after.plugins_with_anonymous(&key)).collect()
}

/// Returns the clients that an ACL, a membership or a consumer group concerns, and the name of their group. `None` if
/// the write deletes the consumer or the group of an ACL or a membership.
fn grouping(analysis: &Analysis<'_>, side: WriteSide, entity: &Entity) -> Option<(PluginAudience, String)> {
    if entity.kind() == Kind::CONSUMER_GROUPS {
        return Some((PluginAudience::Group(entity.id()), entity.text_member("name")?.into_owned()));
    }
    let after = analysis.write.after.draft;
    let name = match entity.reference("consumer_group") {
        Some(group) => {
            after.get(Kind::CONSUMER_GROUPS, group)?;
            analysis.write.state(side).get(Kind::CONSUMER_GROUPS, group)?.text_member("name")?.into_owned()
        }
        None => entity.text_member("group")?.into_owned(),
    };
    let consumer = after.get(Kind::CONSUMERS, entity.reference("consumer")?)?;
    Some((PluginAudience::Consumer(consumer.id()), name))
}

/// Adds a finding for the instances of `acl` that deny a group which `clients` have left, or allow their new one.
fn find_acls(
    analysis: &Analysis<'_>,
    edit: &EntityEdit,
    clients: PluginAudience,
    group: &str,
    is_denied: bool,
) -> Result<(), Harm> {
    for place in [PluginPlace::Global, PluginPlace::Attached] {
        let instances = analysis.plugins.of_plugin(After, place, "acl");
        analysis.write.spend(instances.len())?;
        // A finding about a foreign instance would show a value of its config.
        for acl in instances.iter().filter(|it| !it.is_foreign) {
            let config = ConfigView::from(acl.config());
            let is_listed = config.texts(if is_denied { "deny" } else { "allow" }).contains(&group);
            if is_listed && (edit.kind == Kind::ACLS || config.is_on("include_consumer_groups")) {
                let loss = Loss::Regrouped { group: group.to_owned(), is_denied };
                analysis.add_where_running((edit.kind, edit.id), acl, &loss, clients, |_| true)?;
            }
        }
    }
    Ok(())
}
