//! The users of a login, and its groups beside those of its consumer. They follow the ticket in the cookie, as JSON.
//!
//! A session without them has only its ticket. So a release that would lose the groups refuses just those cookies that
//! have some.

use serde::{Deserialize, Serialize};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, ClaimedGroups, GroupList};
use tidegate_core::plugin::exchange::external_user::{ExternalUser, VerifiedUsers};
use tidegate_entity::syntax::condition::field::EntityMember;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_plugin_kit::identity_names::AUTHENTICATED_GROUPS;

use crate::session::ticket::{ENCODED_LEN, SessionTicket};
use crate::verified_users;

/// Maximum number of subjects, and of ids, in a cookie. A certificate can have more names than a cookie can hold.
const USERS_MAX: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LoginGroups {
    /// For `acl`, an empty list is not the same as none.
    authenticated: Option<Vec<Box<str>>>,
    claimed: Vec<Box<str>>,
    /// For blocks of users. Version 0.4 ignores this member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    users: Option<VerifiedUsers>,
    /// Whether the credential had tags at the login. Version 0.4 ignores this member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_tags: bool,
}

impl LoginGroups {
    pub(super) fn of(exchange: &Exchange<'_>) -> Self {
        let names = |list: &GroupList| list.names().map(Box::from).collect();
        let credential = exchange.credential.and_then(|it| exchange.directory.credential_entity(it.id));
        Self {
            authenticated: exchange.extensions.find::<AuthenticatedGroups>().map(|groups| names(&groups.0)),
            claimed: exchange.extensions.find::<ClaimedGroups>().map(|it| names(it.names())).unwrap_or_default(),
            users: users_of(exchange),
            has_tags: EntityMember::Tags.of(credential) != ConditionValue::Null,
        }
    }

    /// Gives the groups and the users to a later request of the session.
    pub(super) fn restore(&self, exchange: &mut Exchange<'_>) {
        if let Some(users) = &self.users
            && verified_users::are_blocked(exchange)
        {
            exchange.extensions.insert(users.clone());
        }
        if let Some(groups) = self.authenticated.clone().map(GroupList::new) {
            exchange.request_edits.headers.set_trusted_spelled(&AUTHENTICATED_GROUPS, Some(groups.header().clone()));
            exchange.extensions.insert(AuthenticatedGroups(groups));
        }

        let known = &exchange.directory.credentials.consumer_groups_by_name;
        let claimed = self.claimed.iter().filter_map(|name| Some((&**name, *known.get(&**name)?)));
        if let Some(groups) = ClaimedGroups::new(claimed.collect()) {
            exchange.extensions.insert(groups);
        }
    }

    /// Returns the content of a cookie.
    pub(super) fn encode_after(&self, ticket: &SessionTicket) -> Option<Vec<u8>> {
        let mut content = ticket.encode().to_vec();
        if *self != Self::default() {
            serde_json::to_writer(&mut content, self).ok()?;
        }
        Some(content)
    }

    pub(super) fn decode_with_ticket(content: &[u8]) -> Option<(SessionTicket, Self)> {
        let (ticket, json) = content.split_at_checked(ENCODED_LEN)?;
        let groups = if json.is_empty() { Self::default() } else { serde_json::from_slice(json).ok()? };
        Some((SessionTicket::decode(ticket)?, groups))
    }
}

/// Returns the users of a login; `None` if it has only a consumer.
fn users_of(exchange: &Exchange<'_>) -> Option<VerifiedUsers> {
    let mut users = exchange.extensions.find::<VerifiedUsers>().cloned().unwrap_or_default();
    let external = ExternalUser::of(exchange.extensions, exchange.credential);
    users.subjects.extend(external.map(|user| user.subject().to_owned()));
    users.subjects.dedup();
    users.subjects.truncate(USERS_MAX);
    users.ids.truncate(USERS_MAX);
    (!users.subjects.is_empty()).then_some(users)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_opens_with_and_without_its_groups() {
        let sample = include_bytes!("../../../../tests/releases/session-groups-1.bin");
        let (ticket, groups) = LoginGroups::decode_with_ticket(sample).unwrap();
        let authenticated = Some(vec!["staff".into()]);
        assert_eq!(groups, LoginGroups { authenticated, claimed: vec!["pro".into()], ..LoginGroups::default() });
        assert_eq!(groups.encode_after(&ticket).unwrap(), sample);

        let alone = &sample[..ENCODED_LEN];
        assert_eq!(LoginGroups::decode_with_ticket(alone), Some((ticket, LoginGroups::default())));
        assert_eq!(LoginGroups::default().encode_after(&ticket).unwrap(), alone);
    }

    #[test]
    fn the_sample_with_users_opens() {
        let sample = include_bytes!("../../../../tests/releases/session-users-1.bin");
        let (ticket, groups) = LoginGroups::decode_with_ticket(sample).unwrap();
        assert_eq!(groups.encode_after(&ticket).unwrap(), sample);
        assert_eq!(groups.users.unwrap().subjects, ["auth0|7f3a"]);
    }
}
