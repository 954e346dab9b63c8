//! Finds the end of HTTP/1.1 messages, for load and backend. Each body must have a `Content-Length`.
//!
//! Heads are parsed in place and copied only if they arrive in several parts. Bodies are counted and not stored.

/// Reads one message that may arrive in several parts.
#[derive(Default)]
pub struct MessageReader {
    /// The received part of an incomplete head.
    partial_head: Vec<u8>,
    /// Number of bytes of the body that have not arrived. `None` until the head is complete.
    remaining: Option<usize>,
    pub head: MessageHead,
}

/// Properties of a message head.
#[derive(Clone, Copy, Default)]
pub struct MessageHead {
    /// Status of a response; 0 for a request.
    pub status: u16,
    /// Whether the head contains `Connection: close`.
    pub closes: bool,
    pub body_len: usize,
}

/// Maximum length of a head in bytes.
const HEAD_MAX: usize = 64 * 1024;

impl MessageReader {
    /// Adds received bytes. Returns whether the message is complete, or `None` if the bytes are invalid. No bytes may
    /// follow the message, because the benchmarks do not use pipelining.
    pub fn push(&mut self, bytes: &[u8]) -> Option<bool> {
        let body = match self.remaining {
            Some(_) => bytes,
            None if self.partial_head.is_empty() => match end_of_head(bytes) {
                Some(end) => {
                    self.parse_head(&bytes[..end])?;
                    &bytes[end..]
                }
                None => {
                    self.partial_head.extend_from_slice(bytes);
                    return Some(false);
                }
            },
            None => {
                self.partial_head.extend_from_slice(bytes);
                if self.partial_head.len() > HEAD_MAX {
                    return None;
                }
                let Some(end) = end_of_head(&self.partial_head) else { return Some(false) };
                let head = std::mem::take(&mut self.partial_head);
                self.parse_head(&head[..end])?;
                let body = head.len() - end;
                &bytes[bytes.len() - body..]
            }
        };
        self.remaining = self.remaining?.checked_sub(body.len());
        Some(self.remaining? == 0)
    }

    fn parse_head(&mut self, head: &[u8]) -> Option<()> {
        if head.starts_with(b"HTTP/1.") {
            self.head.status = std::str::from_utf8(head.get(9..12)?).ok()?.parse().ok()?;
        }
        for line in head.split(|byte| *byte == b'\n') {
            if let Some(value) = value(line, b"content-length:") {
                self.head.body_len = value.parse().ok()?;
            } else if let Some(value) = value(line, b"connection:") {
                self.head.closes = value.eq_ignore_ascii_case("close");
            }
        }
        self.remaining = Some(self.head.body_len);
        Some(())
    }
}

fn end_of_head(bytes: &[u8]) -> Option<usize> {
    memchr::memmem::find(bytes, b"\r\n\r\n").map(|at| at + 4)
}

fn value<'l>(line: &'l [u8], name: &[u8]) -> Option<&'l str> {
    let (start, rest) = line.split_at_checked(name.len())?;
    if !start.eq_ignore_ascii_case(name) {
        return None;
    }
    std::str::from_utf8(rest).ok().map(str::trim)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_message_is_found_however_it_is_divided() {
        for (text, status, body_len) in
            [("GET / HTTP/1.1\r\nHost: a\r\n\r\n", 0, 0), ("HTTP/1.1 200 OK\r\ncontent-LENGTH: 3\r\n\r\nabc", 200, 3)]
        {
            for size in [1, 2, 7, text.len()] {
                let mut message = MessageReader::default();
                let mut ends = text.as_bytes().chunks(size).map(|part| message.push(part).unwrap()).collect::<Vec<_>>();
                assert_eq!((ends.pop(), ends.contains(&true)), (Some(true), false), "{text:?} by {size}");
                assert_eq!((message.head.status, message.head.body_len), (status, body_len), "{text:?} by {size}");
            }
        }
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for text in ["HTTP/1.1 x\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nab"] {
            assert_eq!(MessageReader::default().push(text.as_bytes()), None, "{text:?}");
        }
    }
}
