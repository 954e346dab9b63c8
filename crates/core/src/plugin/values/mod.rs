//! Small values that plugins and the proxy share.

pub mod header_lines;
pub mod parameter;
pub mod short_value;
pub mod trace_ids;
pub mod unique_numbers;
pub mod utf8_value;
