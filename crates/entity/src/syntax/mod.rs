//! Parsers of the texts that entities contain or come in: paths, URLs, patterns, certificates, and whole files.

pub mod bounded_regex;
pub mod bounded_tree;
pub mod compiled_texts;
pub mod condition;
pub mod excerpt;
pub mod fly_names;
pub mod fly_replay;
pub mod invisible;
pub mod json_text;
pub(super) mod jwk;
pub mod key_hash;
pub mod key_hint;
pub mod lost_plus;
pub mod lua_table;
pub mod misspelling;
pub(super) mod older_path;
pub mod path;
pub mod path_readings;
pub mod pem;
pub mod saved_text;
pub mod url;
pub mod x509;
