//! How much a plugin finds out about a client, which decides the blocks that can apply.

/// Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identification {
    Nobody,
    Consumer,
    /// The subject of a user.
    User,
    UserAndIssuer,
}
