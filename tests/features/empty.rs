//! A package must have a target.
