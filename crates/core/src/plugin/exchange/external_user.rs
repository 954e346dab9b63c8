//! The user that another system has authenticated for an exchange, such as an identity provider or a directory server.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_counters::counter::users::RecentUsers;
use uuid::Uuid;

use crate::plugin::directory::CredentialRef;
use crate::plugin::exchange::extensions::Extensions;

/// Maximum number of characters of a subject, without the ellipsis that ends a longer one.
const SUBJECT_CHARS_MAX: usize = 128;

/// Gives a name to a credential that is no entity. The plugin that sets the credential inserts this into
/// `Exchange::extensions`. Limits count by the credential's id, and operators see the subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalUser {
    credential: CredentialRef,
    subject: Arc<str>,
}

/// The users that logins have verified behind a credential that many users can share, such as the `sub` of a JWT. In
/// `Exchange::extensions`. Only blocks read it: limits, usage and logs keep the credential. Session cookies store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VerifiedUsers {
    /// Each in the form of `ExternalUser::subject_of`.
    pub subjects: Vec<String>,
    /// The ids that are derived from an issuer and a subject.
    pub ids: Vec<Uuid>,
}

impl ExternalUser {
    /// `id` is derived from `name`, in the same way on all nodes.
    pub fn new(id: Uuid, name: &str) -> Self {
        Self { credential: CredentialRef { id }, subject: Self::subject_of(name).into() }
    }

    /// Returns the user of an exchange, unless a later plugin has replaced or removed its credential.
    pub fn of(extensions: &Extensions, credential: Option<CredentialRef>) -> Option<&Self> {
        let credential = credential?;
        extensions.find::<Self>().filter(|user| user.credential == credential)
    }

    /// Returns the subject of the user with this name: the name, of bounded length and without control characters. A
    /// subject is its own subject.
    pub fn subject_of(name: &str) -> String {
        let mut characters = name.chars().map(|it| if it.is_control() { char::REPLACEMENT_CHARACTER } else { it });
        let mut subject = String::from_iter(characters.by_ref().take(SUBJECT_CHARS_MAX));
        subject.extend(characters.next().map(|_| '\u{2026}'));
        subject
    }

    pub fn credential(&self) -> CredentialRef {
        self.credential
    }

    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Lets operators find the subject by the id in the name of a counter.
    pub fn record_in(&self, users: &RecentUsers) {
        users.record(self.credential.id, &self.subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_short_text_and_its_own_subject() {
        let long = "é".repeat(SUBJECT_CHARS_MAX);
        for (name, expected) in [
            ("auth0|42", "auth0|42"),
            ("a\u{1b}[2J\n", "a\u{fffd}[2J\u{fffd}"),
            (&long, &long),
            (&long.repeat(9), &format!("{long}\u{2026}")),
        ] {
            assert_eq!(ExternalUser::subject_of(name), expected);
            assert_eq!(ExternalUser::subject_of(expected), expected);
        }
    }

    #[test]
    fn a_user_does_not_name_a_later_credential() {
        let user = ExternalUser::new(Uuid::from_u128(1), "alice");
        let mut extensions = Extensions::default();
        extensions.insert(user.clone());

        assert_eq!(ExternalUser::of(&extensions, Some(user.credential())), Some(&user));
        assert_eq!(ExternalUser::of(&extensions, Some(CredentialRef { id: Uuid::from_u128(2) })), None);
        assert_eq!(ExternalUser::of(&extensions, None), None);
    }
}
