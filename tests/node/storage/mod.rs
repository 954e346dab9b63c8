//! The stores: durability, outages, restores, and what earlier releases stored.

mod crash;
mod databases;
mod history;
mod outage;
mod releases;
mod restore;
pub mod store;
