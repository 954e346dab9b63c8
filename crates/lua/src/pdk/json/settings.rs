//! The settings of one instance of `cjson`, and the values that stand for arrays.

use mlua::{LightUserData, Table};

/// Maximum nesting of tables, whatever the settings say: the default of `cjson`. Each open table takes one of about
/// 8,000 handles that a state has.
pub(super) const LEVELS_MAX: u32 = 1_000;
/// The member of a metatable that marks its tables as arrays. Other JSON libraries for Lua use it, too.
pub(super) const MARK: &str = "__jsontype";
/// The mark of `cjson.array_mt`.
pub(super) const ARRAY: &str = "array";
/// The mark of `cjson.empty_array_mt`, whose tables are arrays only while they are empty.
pub(super) const ARRAY_IF_EMPTY: &str = "array if empty";
/// `cjson.empty_array`
pub(super) const EMPTY_ARRAY: LightUserData = LightUserData(std::ptr::without_provenance_mut(1));

/// Each member is named after the function of `cjson` that sets it.
#[derive(Clone, Copy)]
pub(super) struct JsonSettings {
    /// Whether an excessively sparse array becomes an object instead of an error.
    pub(super) sparse_convert: bool,
    /// An array is excessively sparse if its length is greater than this many times the number of its elements,
    pub(super) sparse_ratio: u32,
    /// and greater than this.
    pub(super) sparse_safe: u32,
    pub(super) encode_max_depth: u32,
    pub(super) decode_max_depth: u32,
    /// Significant digits; `None`: as many as keep the number exact.
    pub(super) number_precision: Option<u32>,
    pub(super) encode_invalid_numbers: InvalidNumbers,
    pub(super) decode_invalid_numbers: bool,
    pub(super) empty_table_as_object: bool,
    pub(super) array_with_array_mt: bool,
    pub(super) escape_forward_slash: bool,
    pub(super) skip_unsupported_value_types: bool,
    /// Has no effect.
    pub(super) keep_buffer: bool,
}

/// What becomes of NaN and infinity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

impl JsonSettings {
    /// The defaults of `cjson`.
    pub(super) const DEFAULT: Self = Self {
        sparse_convert: false,
        sparse_ratio: 2,
        sparse_safe: 10,
        encode_max_depth: LEVELS_MAX,
        decode_max_depth: LEVELS_MAX,
        number_precision: Some(14),
        encode_invalid_numbers: InvalidNumbers::Refused,
        decode_invalid_numbers: true,
        empty_table_as_object: true,
        array_with_array_mt: false,
        escape_forward_slash: true,
        skip_unsupported_value_types: false,
        keep_buffer: true,
    };
    /// The settings that Kong gives to the module `cjson.safe`, with which it encodes bodies.
    pub(super) const KONG: Self = Self { sparse_safe: 1 << 15, number_precision: Some(16), ..Self::DEFAULT };
}

/// Whether the metatable of a table has this mark.
pub(super) fn has_mark(table: &Table, mark: &str) -> bool {
    let found = table.metatable().and_then(|metatable| metatable.raw_get::<mlua::LuaString>(MARK).ok());
    found.is_some_and(|found| found == mark)
}
