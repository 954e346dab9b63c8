//! Calls, waits and limits.
