"""Many, slow and excessive clients at a node with the settings of fly.toml, and at nginx on the same Machine."""
