//! The plugins of a chain whose `access` does not run in the order of the priorities.

use crate::plugin::Plugin;

/// The special plugins of a chain, by their positions. Most chains have none.
pub(super) struct ChainRoles {
    /// All positions, in the order in which `access` runs.
    pub(super) access_order: Box<[usize]>,
    /// The plugin that stands in for the service.
    pub(super) stand_in: Option<usize>,
}

impl ChainRoles {
    /// `instances` returns those at one of the `length` positions. Returns `None` if no plugin is special.
    pub(super) fn find<'c, I>(length: usize, instances: impl Fn(usize) -> I) -> Option<Box<Self>>
    where
        I: Iterator<Item = &'c dyn Plugin>,
    {
        let stand_in = (0..length).find(|at| instances(*at).next().is_some_and(Plugin::stands_in_for_service));
        stand_in?;
        let mut access_order: Box<[usize]> = (0..length).collect();
        access_order.sort_by_key(|at| Some(*at) == stand_in);
        Some(Box::new(Self { access_order, stand_in }))
    }
}
