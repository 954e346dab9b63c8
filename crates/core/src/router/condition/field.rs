//! The fields of a request that expressions can compare.

use http::HeaderName;

/// A field of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestField {
    /// `net.protocol`: `http` or `https`; of a stream `tcp`, `tls` or `udp`.
    Protocol,
    /// `tls.sni`
    ServerName,
    /// `http.method`
    Method,
    /// `http.host`, without the port.
    Host,
    /// `http.path`, normalised.
    Path,
    /// `http.path.segments.1` or `http.path.segments.0_2`: the segments from `first` to `last`, joined by `/`.
    Segments { first: usize, last: usize },
    /// `http.path.segments.len`
    SegmentCount,
    /// `http.headers.x_name`; the name has `-` for `_`.
    Header(HeaderName),
    /// `http.queries.name`
    QueryArgument(Box<str>),
    /// `net.src.ip`
    SourceAddress,
    /// `net.src.port`
    SourcePort,
    /// `net.dst.ip`
    DestinationAddress,
    /// `net.dst.port`
    DestinationPort,
}

/// The type of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperandType {
    Text,
    Number,
    Address,
}

/// The reason why a name is no field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldError {
    Unknown,
    /// A name that begins with `http.path.segments.`, but has no valid positions.
    Segments,
}

impl RequestField {
    /// Parses the name of a field. Streams have no fields that begin with `http.`.
    pub(crate) fn parse(name: &str, is_stream: bool) -> Result<RequestField, FieldError> {
        if is_stream && name.starts_with("http.") {
            return Err(FieldError::Unknown);
        }
        Ok(match name {
            "net.protocol" => RequestField::Protocol,
            "tls.sni" => RequestField::ServerName,
            "http.method" => RequestField::Method,
            "http.host" => RequestField::Host,
            "http.path" => RequestField::Path,
            "http.path.segments.len" => RequestField::SegmentCount,
            "net.src.ip" => RequestField::SourceAddress,
            "net.src.port" => RequestField::SourcePort,
            "net.dst.ip" => RequestField::DestinationAddress,
            // The first name is deprecated in Kong.
            "net.port" | "net.dst.port" => RequestField::DestinationPort,
            _ => return RequestField::parse_member(name),
        })
    }

    /// Parses a name whose last part names a header, a query argument or path segments.
    fn parse_member(name: &str) -> Result<RequestField, FieldError> {
        let (group, member) =
            name.rsplit_once('.').filter(|(_, member)| !member.is_empty()).ok_or(FieldError::Unknown)?;
        match group {
            "http.headers" => {
                let name = HeaderName::from_bytes(member.replace('_', "-").as_bytes());
                name.map(RequestField::Header).map_err(|_| FieldError::Unknown)
            }
            "http.queries" => Ok(RequestField::QueryArgument(member.into())),
            "http.path.segments" => segments(member).ok_or(FieldError::Segments),
            _ => Err(FieldError::Unknown),
        }
    }

    pub(crate) fn operand_type(&self) -> OperandType {
        match self {
            RequestField::Protocol
            | RequestField::ServerName
            | RequestField::Method
            | RequestField::Host
            | RequestField::Path
            | RequestField::Segments { .. }
            | RequestField::Header(_)
            | RequestField::QueryArgument(_) => OperandType::Text,
            RequestField::SegmentCount | RequestField::SourcePort | RequestField::DestinationPort => {
                OperandType::Number
            }
            RequestField::SourceAddress | RequestField::DestinationAddress => OperandType::Address,
        }
    }
}

/// Parses `1` or `0_2`. As in Kong, a range has at least two segments and numbers have no leading zeros.
fn segments(text: &str) -> Option<RequestField> {
    let number = |text: &str| {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit()) && (text == "0" || !text.starts_with('0'));
        text.parse::<usize>().ok().filter(|_| is_plain)
    };
    let (first, last) = match text.split_once('_') {
        Some((first, last)) => (number(first)?, number(last)?),
        None => (number(text)?, number(text)?),
    };
    (first < last || !text.contains('_')).then_some(RequestField::Segments { first, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_part_of_a_name_varies() {
        let header = RequestField::Header(HeaderName::from_static("x-a"));
        for (name, expected) in [
            ("http.headers.x_a", Ok(header.clone())),
            ("http.headers.X_A", Ok(header)),
            ("http.headers.a.b", Err(FieldError::Unknown)),
            ("http.headers.", Err(FieldError::Unknown)),
            ("http.queries.A", Ok(RequestField::QueryArgument("A".into()))),
            ("http.path.segments.0", Ok(RequestField::Segments { first: 0, last: 0 })),
            ("http.path.segments.1_3", Ok(RequestField::Segments { first: 1, last: 3 })),
            ("http.path.segments.len", Ok(RequestField::SegmentCount)),
            ("http.path.segments.1_1", Err(FieldError::Segments)),
            ("http.path.segments.01", Err(FieldError::Segments)),
            ("http.path.segments.x", Err(FieldError::Segments)),
            ("http.port", Err(FieldError::Unknown)),
            ("path", Err(FieldError::Unknown)),
        ] {
            assert_eq!(RequestField::parse(name, false), expected, "{name}");
        }
        assert_eq!(RequestField::parse("http.path", true), Err(FieldError::Unknown));
        assert_eq!(RequestField::parse("net.port", true), Ok(RequestField::DestinationPort));
    }
}
