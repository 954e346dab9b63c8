//! Kong's expression language, for routes of the router flavor `expressions`.
//!
//! `http.host == "a.test" && (http.path ^= "/v1" || http.path ^= "/v2")` is an expression. `||` binds tighter than
//! `&&`.
//!
//! 1. `syntax` parses the text into a tree of comparisons.
//! 2. `check` assigns types and reports Kong's errors. The result is a `Condition`.
//! 3. `index_keys` derives the hosts, paths, methods, headers and server names that a matching request must have. The
//!    router finds a rule by them, as it finds a rule with the ordinary match fields.
//! 4. `crate::router::condition` compares a request with the whole expression, for the rules that the index returns.
//!
//! So a rule whose expression restricts no host and no path is tried for each request, and all others are not.
//!
//! Expressions are not converted into the ordinary match fields, because only a few have an equivalent, and the two
//! kinds of rules differ in details such as repeated headers.

mod check;
pub mod compile;
mod index_keys;
pub mod outline;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod reference;
pub(crate) mod spaces;
mod syntax;

pub use crate::router::expression::check::validate;
