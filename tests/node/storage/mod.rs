//! The stores: durability, outages, restores, and what earlier releases stored.

mod capacity;
mod certificates;
mod conditions;
mod connections;
mod count_table;
mod counted_memory;
mod crash;
mod databases;
mod disks;
mod exports;
mod far;
pub mod going_back;
mod hanging;
mod history;
mod idle;
mod maps;
mod outage;
mod partial_restores;
mod poolers;
mod prepared;
mod releases;
mod restore;
mod sequences;
mod several_hosts;
mod snapshots;
pub mod store;
