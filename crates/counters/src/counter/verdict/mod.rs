//! What a limit would do with a client's next request, and why. Nothing here counts or reserves anything.
//!
//! Each node reads its *room* with the functions that decide its requests (`room`). A `CounterSurvey` has the answers
//! of all nodes for one counter. It adds them up to `CounterFigures`, and applies the `LimitRule` of a plugin to the
//! room of each node (`obstacles`). Plugins and the Admin API only put the results into words.

mod obstacles;
mod room;
mod rule;
mod survey;

pub use crate::counter::verdict::obstacles::{LimitObstacle, LimitVerdict, ObstacleCause};
pub use crate::counter::verdict::room::{NodeReading, RoomQuery};
pub use crate::counter::verdict::rule::{LimitEffect, LimitPrice, LimitRule};
pub use crate::counter::verdict::survey::{CounterFigures, CounterSurvey};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
