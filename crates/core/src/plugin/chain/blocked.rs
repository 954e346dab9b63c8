//! Refuses a blocked consumer or user as soon as a plugin has identified it.
//!
//! The chain checks, not the plugins. So a block holds for every way to authenticate, and no option such as `anonymous`
//! lets a blocked client continue.

use std::fmt;

use http::StatusCode;
use serde_json::json;
use tidegate_entity::kinds::plugin::LOGIN_PRIORITIES;
use uuid::Uuid;

use crate::plugin::directory::blocks::BlockIndex;
use crate::plugin::directory::{CredentialRef, Directory};
use crate::plugin::exchange::external_user::{ExternalUser, VerifiedUsers};
use crate::plugin::{Exchange, PluginResponse, Step};

/// The message for clients. The reason of a block is for operators only.
const MESSAGE: &str = "This client is blocked";

/// The id of the block that has refused an exchange. In `Exchange::extensions` after the refusal.
#[derive(Clone, Copy, Debug)]
pub struct BlockRefusal(pub Uuid);

/// Looks up each identity that an exchange has during `access` once.
pub(super) struct BlockCheck<'d> {
    blocks: &'d BlockIndex,
    /// The consumer and the credential that were looked up last, and whether the credential had a subject.
    checked: (Option<Uuid>, Option<CredentialRef>, bool),
}

impl BlockRefusal {
    /// Records the refusal in the exchange and its log entry, and returns the response.
    #[cold]
    pub fn respond(self, exchange: &mut Exchange<'_>) -> Step {
        exchange.extensions.insert(self);
        if exchange.is_logged {
            exchange.log_members.insert("block".to_owned(), json!({ "id": self.0 }));
        }
        Step::Respond(PluginResponse::Error {
            status: StatusCode::FORBIDDEN,
            message: MESSAGE.into(),
            headers: Vec::new(),
        })
    }
}

impl fmt::Display for BlockRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the block {} refuses this client", self.0)
    }
}

impl<'d> BlockCheck<'d> {
    /// Returns `None` if the configuration has no blocks.
    #[inline]
    pub(super) fn new(exchange: &Exchange<'d>) -> Option<Self> {
        let directory: &'d Directory = exchange.directory;
        directory.blocks().map(|blocks| Self { blocks, checked: (None, None, false) })
    }

    /// Returns the refusal if the client is blocked. `next_priority` returns the priority of the plugin that runs next.
    ///
    /// A consumer without a credential may be the anonymous one, which a later authentication can still replace. So it
    /// is checked only after the last of these.
    #[inline]
    pub(super) fn refusal(
        &mut self,
        exchange: &Exchange<'_>,
        next_priority: impl FnOnce() -> Option<i32>,
    ) -> Option<BlockRefusal> {
        if exchange.credential.is_none()
            && (exchange.consumer.is_none() || next_priority() >= Some(*LOGIN_PRIORITIES.start()))
        {
            return None;
        }
        self.look_up(exchange).map(BlockRefusal)
    }

    /// Returns the step with which `access` ends, and whether a block has refused the client. A plugin can identify
    /// a client and respond to it in one step.
    pub(super) fn last_step(mut self, step: Step, exchange: &mut Exchange<'_>) -> (Step, bool) {
        if exchange.extensions.find::<BlockRefusal>().is_some() {
            return (step, true);
        }
        match exchange.credential.and_then(|_| self.look_up(exchange)) {
            Some(id) => (BlockRefusal(id).respond(exchange), true),
            None => (step, false),
        }
    }

    #[inline(never)]
    fn look_up(&mut self, exchange: &Exchange<'_>) -> Option<Uuid> {
        let &Exchange { consumer, credential, now_s, .. } = exchange;
        let blocks = self.blocks;
        // Before the comparison with `checked`, because a login can add a user and keep the credential.
        if blocks.has_users()
            && let Some(users) = exchange.extensions.find::<VerifiedUsers>()
        {
            let by_subject = users.subjects.iter().find_map(|subject| blocks.of_subject(subject, now_s));
            let found = by_subject.or_else(|| users.ids.iter().find_map(|id| blocks.of_credential(*id, now_s)));
            if found.is_some() {
                return found;
            }
        }

        let user = ExternalUser::of(exchange.extensions, credential);
        let identity = (consumer.map(|consumer| consumer.id), credential, user.is_some());
        if std::mem::replace(&mut self.checked, identity) == identity {
            return None;
        }

        // Lua names its users as consumers that are no entities.
        let of_external_consumer = || {
            let id = consumer.filter(|_| blocks.has_subjects())?.id;
            let external = exchange.details.external_consumers()?.find(id)?;
            let mut names = [external.username.as_deref(), external.custom_id()].into_iter().flatten();
            names.find_map(|name| blocks.of_subject(&ExternalUser::subject_of(name), now_s))
        };
        consumer
            .and_then(|consumer| blocks.of_consumer(consumer.id, now_s))
            .or_else(|| blocks.of_credential(credential?.id, now_s))
            .or_else(|| blocks.of_subject(user?.subject(), now_s))
            .or_else(of_external_consumer)
    }
}
