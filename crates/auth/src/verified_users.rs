//! Passes the users that a login has verified behind a shared credential to the check of blocks.

use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::blocks::BlockIndex;
use tidegate_core::plugin::exchange::external_user::{ExternalUser, VerifiedUsers};
use uuid::Uuid;

/// In `Exchange::extensions`: the plugin `session` may store the users in a cookie, for blocks that are written later.
pub(crate) struct MayStartSession;

/// Whether a login has to call `add`. Otherwise it need not read the user's name.
#[inline]
pub(crate) fn are_needed(exchange: &Exchange<'_>) -> bool {
    are_blocked(exchange) || exchange.extensions.find::<MayStartSession>().is_some()
}

/// Whether any block names a user.
#[inline]
pub(crate) fn are_blocked(exchange: &Exchange<'_>) -> bool {
    exchange.directory.blocks().is_some_and(BlockIndex::has_users)
}

/// Adds the names of a user, and the id that is derived from its issuer and its name.
pub(crate) fn add<'n>(exchange: &mut Exchange<'_>, names: impl IntoIterator<Item = &'n str>, id: Option<Uuid>) {
    let mut users = exchange.extensions.remove::<VerifiedUsers>().unwrap_or_default();
    users.subjects.extend(names.into_iter().map(ExternalUser::subject_of));
    users.ids.extend(id);
    exchange.extensions.insert(users);
}
