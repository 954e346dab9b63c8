//! Items of earlier releases that the program no longer uses.

pub mod moved;
