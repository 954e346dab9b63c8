//! Whether a plugin can run several times for one request, under names with labels.
//!
//! This is no field of `PluginFacts`, because other programs construct that struct.

/// Whether a name such as `rate-limiting.login` is this plugin under another name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Labels {
    /// Instances with different labels share no counters, and keep their state of a request apart.
    Allowed,
    /// The reason, as a clause that follows "because".
    Refused(&'static str),
}

impl Labels {
    pub const LOGIN: Self = Self::Refused("it identifies the client, and a request has one identity");
    pub const DESTINATION: Self = Self::Refused("it decides where a request goes, and a request goes to one place");
    pub const TRANSLATOR: Self = Self::Refused("it translates the body, which can be done only once");
    pub const CUSTOM: Self = Self::Refused("its code may assume that it runs once for a request");
    pub const TRACER: Self = Self::Refused("a request has one trace");
}
