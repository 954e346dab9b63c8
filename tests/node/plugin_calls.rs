//! Tests of plugin_calls.
