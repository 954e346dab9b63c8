//! The plugins of a chain that depend on what the others do: they translate bodies, or stand in for the service.

use http::HeaderMap;

use crate::plugin::exchange::body_members::MemberUse;
use crate::plugin::{BodyFilter, Plugin};

/// The special plugins of a chain, by their positions. Most chains have none.
pub(super) struct ChainRoles {
    /// The turns of `access`, in their order.
    pub(super) access_order: Box<[Turn]>,
    /// Whether that order can differ from the order of the positions.
    pub(super) is_reordered: bool,
    /// The plugin that stands in for the service.
    pub(super) stand_in: Option<usize>,
    /// The plugins that translate bodies.
    pub(super) translators: Box<[usize]>,
}

/// The turn of a plugin in `access`.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    pub(super) position: usize,
    /// Whether the turn is only for CORS. A translator whose `access` comes late still answers a preflight request, and
    /// allows its origins, before the plugins of lower priority can refuse the request.
    pub(super) is_for_cors: bool,
}

/// A filter that gets the trailers, while the body passes unchanged.
pub(super) struct TrailersOnly(pub(super) Box<dyn BodyFilter>);

impl ChainRoles {
    /// `instances` returns those at one of the `length` positions. Returns `None` if no plugin is special. One with a
    /// condition is, so that other chains need no test for conditions.
    pub(super) fn find<'c, I>(length: usize, has_conditions: bool, instances: impl Fn(usize) -> I) -> Option<Box<Self>>
    where
        I: Iterator<Item = &'c dyn Plugin>,
    {
        let stand_in = (0..length).find(|at| instances(*at).next().is_some_and(Plugin::stands_in_for_service));
        let translates = |plugin: &dyn Plugin| matches!(plugin.member_use(), MemberUse::Translates);
        let translators: Box<[usize]> =
            (0..length).filter(|at| instances(*at).next().is_some_and(translates)).collect();
        let is_reordered = stand_in.is_some() || !translators.is_empty();
        if !is_reordered && !has_conditions {
            return None;
        }
        let judges = |plugin: &dyn Plugin| {
            matches!(plugin.member_use(), MemberUse::RestrictsRequest(_) | MemberUse::Code { request: true, .. })
        };
        let last_judge = translators.first().and_then(|_| (0..length).rfind(|at| instances(*at).any(judges)));
        let turn = |position, is_for_cors| Turn { position, is_for_cors };
        let is_late = |at: usize| translators.contains(&at) && Some(at) < last_judge;
        let mut order = Vec::new();
        for at in (0..length).filter(|at| Some(*at) != stand_in) {
            order.push(turn(at, is_late(at)));
            if Some(at) == last_judge {
                order.extend(translators.iter().filter(|at| is_late(**at)).map(|at| turn(*at, false)));
            }
        }
        order.extend(stand_in.map(|at| turn(at, false)));
        let access_order = order.into();
        Some(Box::new(Self { access_order, is_reordered, stand_in, translators }))
    }
}

impl BodyFilter for TrailersOnly {
    fn filter(&mut self, chunk: &[u8], _: bool, out: &mut Vec<u8>) {
        out.extend_from_slice(chunk);
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        self.0.trailers(trailers);
    }

    fn keeps_length(&self) -> bool {
        true
    }
}
