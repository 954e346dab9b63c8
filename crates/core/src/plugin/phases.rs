//! Which phases an instance of a plugin implements.

/// The phases that an instance implements, besides `access`, which runs unless `skips_access` is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Phases {
    /// Whether `access` does nothing. A chain of such instances saves the preparation of the phase.
    pub skips_access: bool,
    pub rewrite: bool,
    pub header_filter: bool,
    pub body_filter: bool,
    pub trace: bool,
    pub measure: bool,
    pub log: bool,
    #[doc(hidden)]
    pub preread: bool,
    /// Maximum length in bytes of a request body that `access` reads from `Exchange::body`; 0 if it reads none.
    /// `Exchange::body` is `None` for longer bodies.
    pub request_body_max: usize,
}

impl Phases {
    /// Returns the phases that a chain of instances with the phases `self` and `other` has.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            skips_access: self.skips_access && other.skips_access,
            rewrite: self.rewrite || other.rewrite,
            header_filter: self.header_filter || other.header_filter,
            body_filter: self.body_filter || other.body_filter,
            trace: self.trace || other.trace,
            measure: self.measure || other.measure,
            log: self.log || other.log,
            preread: self.preread || other.preread,
            request_body_max: self.request_body_max.max(other.request_body_max),
        }
    }
}
