//! The released names in `tidegate::http1`.

pub use tidegate_core::http1::{FIELDS_MAX, HeadLimits, InvalidHead, ParsedHead, is_token, parse_decimal};

pub mod added {
    pub use tidegate_core::http1::added::{AddedHeaders, AddedValue, HeaderText, append_to_list, append_to_values};
}
pub mod body {
    pub use tidegate_core::http1::body::{BodyDecoder, SEGMENTS_MAX, Segments, Slices, slices_at};
}
pub mod chunked {
    pub use tidegate_core::http1::chunked::{Chunk, ChunkReader, LAST_CHUNK, write_size};
}
pub mod edits {
    pub use tidegate_core::http1::edits::HeaderEdits;
}
pub mod field_list {
    pub use tidegate_core::http1::field_list::{FieldLine, FieldList, write_line};
}
pub mod fields {
    pub use tidegate_core::http1::fields::{HopByHop, RequestFields, has_member, list_contains, list_members, members};
}
pub mod framing {
    pub use tidegate_core::http1::framing::{Framing, is_bodiless};
}
pub mod head_fields {
    pub use tidegate_core::http1::head_fields::{HeadFields, HeadFieldsMut};
}
pub mod head_memory {
    pub use tidegate_core::http1::head_memory::{header_list_bytes, mapped_head_bytes};
}
pub mod header_name {
    pub use tidegate_core::http1::header_name::{
        NameSet, StaticHeaderName, bloom_bit, capitalise, capitalised, header_name, is_same_name, is_spelling_of,
    };
}
pub mod request {
    pub use tidegate_core::http1::request::{HeadScan, RequestHead, skip_empty_lines};
}
pub mod response {
    pub use tidegate_core::http1::response::ResponseHead;
}
pub mod spelling {
    pub use tidegate_core::http1::spelling::Spelling;
}
pub mod target {
    pub use tidegate_core::http1::target::RequestTarget;
}
pub mod write {
    pub use tidegate_core::http1::write::{
        OutgoingRequestHeaders, OutgoingResponseHeaders, PassedFields, write_line, write_request, write_request_line,
        write_response, write_response_head, write_trailers,
    };
}
