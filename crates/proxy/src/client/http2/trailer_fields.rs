//! Counts the fields of header and trailer sections in the frames that a client sends, without decompressing them.
//!
//! h2 silently drops pseudo-header fields from trailers, although they make the request malformed (RFC 9113 §8.1). If
//! h2 returns fewer fields than were counted here, the request is rejected.
//!
//! A field of one byte costs half a microsecond to decode. So the fields of requests are counted too, and a busy worker
//! closes connections that send very many.

/// Length in bytes of the preface before the first frame (RFC 9113 §3.4).
const PREFACE_BYTES: usize = 24;
// Frame types.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
// Flags of HEADERS frames; `END_HEADERS` also exists in CONTINUATION frames.
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// Length in bytes of the priority fields in a HEADERS frame (RFC 9113 §6.2).
const PRIORITY_BYTES: usize = 5;

/// Parses the frames of one connection as their bytes arrive.
#[derive(Debug)]
pub(super) struct FieldCounter {
    /// The header of the next frame, as far as it was received (RFC 9113 §4.1).
    header: [u8; 9],
    /// Number of received bytes in `header`.
    header_len: usize,
    /// Number of bytes until the end of the current frame, or of the preface.
    payload_left: usize,
    /// The greatest stream identifier so far. HEADERS frames of greater streams begin a request; others contain
    /// trailers.
    last_stream: u32,
    /// Whether the current frame has data of a request's body.
    has_data: bool,
    /// Whether the current frame has header fields.
    has_fields: bool,
    /// Number of bytes of header fields received since the last call of `reset_field_bytes`.
    field_bytes: usize,
    /// Number of DATA frames since the last call of `take_data_frames`.
    data_frames: usize,
    /// The section that is being received.
    section: Option<ReceivedSection>,
    /// The fields of sections of this length in bytes or more are not counted.
    section_bytes_max: usize,
}

/// A complete header or trailer section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FieldSection {
    pub(super) stream: u32,
    pub(super) is_trailers: bool,
    /// Number of fields. `None` if the section is too long or invalid.
    pub(super) fields: Option<usize>,
}

/// A section that is being received.
#[derive(Debug)]
struct ReceivedSection {
    stream: u32,
    is_trailers: bool,
    /// Flags of the current frame. `PADDED` and `PRIORITY` are cleared once their bytes were removed from `block`.
    flags: u8,
    /// Length in bytes of the part of `block` that earlier frames contained.
    earlier_len: usize,
    /// The encoded fields received so far.
    block: Vec<u8>,
}

impl FieldCounter {
    pub(super) fn new(section_bytes_max: usize) -> Self {
        Self {
            header: [0; 9],
            header_len: 0,
            payload_left: PREFACE_BYTES,
            last_stream: 0,
            has_data: false,
            has_fields: false,
            field_bytes: 0,
            data_frames: 0,
            section: None,
            section_bytes_max,
        }
    }

    /// Number of bytes of header fields received since the last call of `reset_field_bytes`.
    pub(super) fn field_bytes(&self) -> usize {
        self.field_bytes
    }

    /// Whether the next byte belongs to the data of a request's body.
    pub(super) fn is_within_data(&self) -> bool {
        self.has_data && self.payload_left > 0
    }

    pub(super) fn reset_field_bytes(&mut self) {
        self.field_bytes = 0;
    }

    /// Returns whether at least `frames` DATA frames were received, and restarts their count if so.
    pub(super) fn take_data_frames(&mut self, frames: usize) -> bool {
        self.data_frames >= frames && std::mem::take(&mut self.data_frames) > 0
    }

    /// Returns the number of received bytes of the section that is not complete yet.
    pub(super) fn section_bytes(&self) -> usize {
        self.section.as_ref().map_or(0, |section| section.block.len())
    }

    /// Parses the next bytes from the client. Calls `on_section` at the end of each header or trailer section.
    pub(super) fn read(&mut self, mut bytes: &[u8], on_section: &mut impl FnMut(FieldSection)) {
        while !bytes.is_empty() {
            if self.payload_left > 0 {
                let (payload, rest) = bytes.split_at(self.payload_left.min(bytes.len()));
                if let Some(section) = &mut self.section {
                    let room = self.section_bytes_max.saturating_sub(section.block.len());
                    section.block.extend_from_slice(&payload[..payload.len().min(room)]);
                }
                self.payload_left -= payload.len();
                self.field_bytes += if self.has_fields { payload.len() } else { 0 };
                bytes = rest;
            } else {
                let (header, rest) = bytes.split_at((self.header.len() - self.header_len).min(bytes.len()));
                self.header[self.header_len..self.header_len + header.len()].copy_from_slice(header);
                self.header_len += header.len();
                bytes = rest;
                if self.header_len < self.header.len() {
                    return;
                }
                self.begin_frame();
            }
            if self.payload_left == 0 && self.section.is_some() {
                self.end_frame(on_section);
            }
        }
    }

    /// Parses the header of a frame, and determines whether the frame belongs to a section.
    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, stream @ ..] = self.header;
        self.header_len = 0;
        self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        (self.has_data, self.has_fields) = (kind == DATA, matches!(kind, HEADERS | CONTINUATION));
        self.data_frames += usize::from(self.has_data);
        match (kind, &mut self.section) {
            (HEADERS, _) => {
                let is_trailers = stream <= self.last_stream;
                self.last_stream = self.last_stream.max(stream);
                self.section = Some(ReceivedSection { stream, is_trailers, flags, earlier_len: 0, block: Vec::new() });
            }
            (CONTINUATION, Some(section)) => {
                section.earlier_len = section.block.len();
                // Padding and priority exist in HEADERS frames only.
                section.flags = flags & END_HEADERS;
            }
            _ => self.section = None,
        }
    }

    /// Reports the section if the frame that has just ended was its last one.
    fn end_frame(&mut self, on_section: &mut impl FnMut(FieldSection)) {
        let Some(section) = &mut self.section else { return };
        section.remove_padding();
        if section.flags & END_HEADERS != 0 {
            let whole_block = Some(&section.block).filter(|block| block.len() < self.section_bytes_max);
            let fields = whole_block.and_then(|block| field_count(block));
            on_section(FieldSection { stream: section.stream, is_trailers: section.is_trailers, fields });
            self.section = None;
        }
    }
}

impl ReceivedSection {
    /// Removes the padding and the priority fields from the payload of a HEADERS frame.
    fn remove_padding(&mut self) {
        if self.flags & (PADDED | PRIORITY) == 0 {
            return;
        }
        let mut start = self.earlier_len;
        if self.flags & PADDED != 0 {
            let padding = self.block.get(start).copied().unwrap_or(0);
            self.block.truncate(self.block.len().saturating_sub(usize::from(padding)));
            start += 1;
        }
        if self.flags & PRIORITY != 0 {
            start += PRIORITY_BYTES;
        }
        self.block.drain(self.earlier_len..start.min(self.block.len()));
        self.flags &= END_HEADERS;
    }
}

/// Returns the number of fields in a complete field block, or `None` if the block is invalid (RFC 7541 §6).
fn field_count(block: &[u8]) -> Option<usize> {
    let mut fields = 0;
    let mut rest = block;
    while let Some(first) = rest.first().copied() {
        match first {
            // An indexed field.
            0x80.. => _ = take_number(&mut rest, 7)?,
            // A literal field that is added to the table.
            0x40..0x80 => take_literal(&mut rest, 6)?,
            // A change of the table's size, which is not a field.
            0x20..0x40 => {
                take_number(&mut rest, 5)?;
                continue;
            }
            // A literal field that is not added to the table.
            0x00..0x20 => take_literal(&mut rest, 4)?,
        }
        fields += 1;
    }
    Some(fields)
}

/// Skips a literal field. Its name is an index, or a string if the index is 0.
fn take_literal(rest: &mut &[u8], prefix_bits: u32) -> Option<()> {
    if take_number(rest, prefix_bits)? == 0 {
        take_string(rest)?;
    }
    take_string(rest)
}

/// Skips a string, which begins with its length.
fn take_string(rest: &mut &[u8]) -> Option<()> {
    let length = take_number(rest, 7)?;
    *rest = rest.get(length..)?;
    Some(())
}

/// Reads a number whose first byte has `prefix_bits` bits of it (RFC 7541 §5.1).
fn take_number(rest: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let mask = (1 << prefix_bits) - 1;
    let (first, mut after) = rest.split_first()?;
    let mut number = usize::from(first & mask);
    if number == usize::from(mask) {
        // Four further bytes hold more than any length that a frame can have.
        for shift in [0, 7, 14, 21] {
            let (next, others) = after.split_first()?;
            after = others;
            number += usize::from(next & 0x7f) << shift;
            if next & 0x80 == 0 {
                *rest = after;
                return Some(number);
            }
        }
        return None;
    }
    *rest = after;
    Some(number)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    #[test]
    fn fields_are_counted_without_decoding_them() {
        let long = [&[0x00, 0x01, b'a', 0x7f, 0x81, 0x01][..], &[b'v'; 256]].concat();
        for (block, expected) in [
            (&b""[..], Some(0)),
            (&[0x82, 0xbe], Some(2)),
            (&[0x20, 0x82], Some(1)),
            (&[0x3f, 0x81, 0x01, 0x82], Some(1)),
            (&[0x41, 0x01, b'h', 0x04, 0x02, b'/', b'x'], Some(2)),
            (&[0x40, 0x02, b'x', b'y', 0x00, 0x10, 0x01, b'z', 0x01, b'1'], Some(2)),
            (&long, Some(1)),
            (&[0x00, 0x01, b'a'], None),
            (&[0x00, 0x01, b'a', 0x05, b'v'], None),
            (&[0xff, 0xff, 0xff, 0xff, 0xff, 0x01], None),
        ] {
            assert_eq!(field_count(block), expected, "{block:?}");
        }
    }

    #[test]
    fn sections_are_found_however_the_bytes_are_split() {
        let mut bytes = vec![b'.'; PREFACE_BYTES];
        for part in [
            frame(4, 0, 0, &[0; 6]),
            // Two requests.
            frame(HEADERS, 0, 1, &[0x82]),
            frame(CONTINUATION, END_HEADERS, 1, &[0x84]),
            frame(HEADERS, END_HEADERS, 3, &[0x82, 0x84]),
            frame(0, 0, 1, b"data"),
            // Trailers in three frames, the first with padding and priority, the last one empty.
            frame(HEADERS, PADDED | PRIORITY | 1, 1, &[2, 0, 0, 0, 0, 0, 0x82, 0, 0]),
            frame(CONTINUATION, 0, 1, &[0x84, 0x85]),
            frame(CONTINUATION, END_HEADERS, 1, &[]),
            frame(HEADERS, END_HEADERS | 1, 3, &[0x82]),
            frame(HEADERS, END_HEADERS | 1, 3, &[0x82; 100]),
        ] {
            bytes.extend(part);
        }
        for size in [1, 2, 7, 10, 64, bytes.len()] {
            let (mut counter, mut found) = (FieldCounter::new(100), Vec::new());
            for piece in bytes.chunks(size) {
                counter.read(piece, &mut |section| found.push((section.stream, section.is_trailers, section.fields)));
            }
            let requests = [(1, false, Some(2)), (3, false, Some(2))];
            let trailers = [(1, true, Some(3)), (3, true, Some(1)), (3, true, None)];
            assert_eq!(found, [&requests[..], &trailers].concat(), "{size}");
            assert_eq!(counter.field_bytes(), 1 + 1 + 2 + 9 + 2 + 1 + 100, "{size}");
        }
    }
}
