//! Fixtures for tests that use the bundled plugins.

use crate::bundled::{PLUGINS, declarations, definition};

tidegate_plugin_kit::fixtures!(PLUGINS, definition, declarations());
