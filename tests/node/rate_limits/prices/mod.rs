//! What requests cost on a real node. The quota, the report and the statement must agree.

mod outcomes;
mod plans;
mod shop;
mod slow;
