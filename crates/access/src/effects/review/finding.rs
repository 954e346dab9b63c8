//! `Finding`: which requests lose which protection, and how.

use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::review::example::ExampleRequest;

pub(super) struct Finding {
    /// The entity whose write causes the loss.
    pub cause: (Kind, Uuid),
    /// The instance that the requests no longer meet, or not in its earlier form.
    pub lost: Rc<AttachedPlugin>,
    pub loss: Loss,
    pub clients: PluginAudience,
    /// The first few routes whose requests are concerned.
    pub routes: Vec<Uuid>,
    /// A request of the first of these.
    pub example: Option<ExampleRequest>,
}

#[derive(Clone)]
pub(super) enum Loss {
    /// The requests move to this route. With a `trap`, it is not more specific than theirs.
    Rerouted {
        to: Uuid,
        trap: Option<RouteTrap>,
        /// Whether the tag `intent:public` on that route would end the finding.
        is_exception: bool,
    },
    /// The requests of the route `by` arrive at the server like theirs. Without a `hole`, they only may.
    Exposed {
        by: Uuid,
        /// Whether that route has no protection at all.
        is_wide_open: bool,
        hole: Option<Box<Hole>>,
    },
    /// Their route gets another service.
    OtherService,
    Deleted,
    Disabled,
    /// This field of the plugin changes, and with it the requests to which the plugin applies.
    Moved(&'static str),
    Weakened(Weakening),
    /// A more specific instance runs instead, and admits more.
    Replaced {
        by: Rc<AttachedPlugin>,
        weakening: Weakening,
    },
    /// The condition of this instance is false for the requests. It is the lost one, or replaces that.
    Skipped(Rc<AttachedPlugin>),
    /// The consumer that the plugin names as anonymous begins to exist.
    GuestAppears,
    /// That consumer is no longer blocked, or only for a time.
    GuestUnblocked,
    /// Consumers leave a group that the plugin denies, or get one that it allows.
    Regrouped {
        group: String,
        is_denied: bool,
    },
}

/// Findings about one plugin name and one culprit are reported together if they have the same class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LossClass {
    Hole,
    Replacement,
    Other,
}

/// Why an open route gets requests that seem to belong to a protected one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RouteTrap {
    /// It wins by its hosts, methods or headers.
    Fields,
    /// It has a regex, and the protected route has a plain path.
    Regex,
    RegexPriority,
    /// Both have the same priority.
    Tie,
    /// As `Tie`, in the router flavor `traditional`.
    Age,
    /// In the router flavor `traditional`, it is tried first although it has the lower priority.
    Shortlisted,
    /// One of the two has an expression, so their priorities decide.
    Expression,
    /// It has a writing method that the protected route lacks.
    OtherMethod,
}

/// Two requests that reach a server with the same method and path.
#[derive(Clone)]
pub(super) struct Hole {
    /// The request that evades a protection.
    pub example: ExampleRequest,
    /// The request that meets it.
    pub like: ExampleRequest,
    /// The path at the server.
    pub arrival: String,
    pub fix: HoleFix,
    /// Paths that the server would receive from the open and from the protected route without `strip_path`.
    pub whole_paths: [String; 2],
}

/// The smallest change that closes a hole, or states that it is intended.
#[derive(Clone, Copy)]
pub(super) enum HoleFix {
    /// The open route leads to only a part of the protected paths, so it is probably an exception that lacks its tag.
    Declare,
    /// This and the next three turn `strip_path` off.
    KeepOpenPath,
    KeepOpenPathAndDeclare,
    KeepProtectedPath,
    KeepBothPaths,
    /// The protected route needs the hosts and headers of the open one.
    SameClients,
    /// The open route needs the plugin.
    Protect,
}

impl Finding {
    /// Returns the route with which the requests end up, the instance that needs a label, or else the cause.
    pub(super) fn culprit(&self) -> Uuid {
        match &self.loss {
            Loss::Rerouted { to: route, .. } | Loss::Exposed { by: route, .. } => *route,
            _ => self.to_rename().map_or(self.cause.1, |it| it.entity.id()),
        }
    }

    pub(super) fn class(&self) -> LossClass {
        match self.loss {
            Loss::Exposed { .. } => LossClass::Hole,
            _ if self.winner().is_some() => LossClass::Replacement,
            _ => LossClass::Other,
        }
    }

    /// Returns the instance that runs in place of the lost one.
    pub(super) fn winner(&self) -> Option<&AttachedPlugin> {
        match &self.loss {
            Loss::Replaced { by, .. } => Some(by),
            Loss::Skipped(by) if by.entity.id() != self.lost.entity.id() && by.rank() > self.lost.rank() => Some(by),
            _ => None,
        }
    }

    /// Returns the one of the two instances of a replacement that should get a label.
    pub(super) fn to_rename(&self) -> Option<&AttachedPlugin> {
        let winner = self.winner()?;
        let is_tier = matches!(self.loss, Loss::Replaced { .. }) && is_tier(winner, &self.lost);
        Some(if is_tier || winner.is_foreign { &*self.lost } else { winner })
    }
}

/// Whether `winner` is the limit of a consumer or group for all routes, and `loser` a limit for everybody. The winner
/// then has to keep its name, or it would no longer replace the default.
pub(super) fn is_tier(winner: &AttachedPlugin, loser: &AttachedPlugin) -> bool {
    winner.facts.protection_kind() == Some(ProtectionKind::Limit)
        && winner.audience != PluginAudience::All
        && winner.attachment.route.is_none()
        && loser.audience == PluginAudience::All
}
