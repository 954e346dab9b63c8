//! URLs by the standard of the WHATWG, under which `0x7f.1` and `2130706433` are both the host `127.0.0.1`.
//!
//! `url::quirks` has the getters and setters of that standard, which ada has too.

use std::collections::HashMap;

use mlua::BString;
use url::{Url, quirks};

/// Maximum length in bytes of a URL or of a new part. The limits of Lua code do not cover the parser.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The parts by the names of their getters.
type UrlParts = HashMap<&'static str, String>;

pub(super) fn parse(text: BString) -> Result<UrlParts, String> {
    read(&text).map(|url| parts(&url))
}

/// Takes a URL, the name of a part, and its new value.
pub(super) fn change((text, name, value): (BString, String, BString)) -> Result<UrlParts, String> {
    let url = &mut read(&text)?;
    let value = &checked_text(&value)?;
    let refusal = |()| format!("unable to set {name}");
    match name.as_str() {
        "href" => quirks::set_href(url, value).map_err(drop).map_err(refusal)?,
        "username" => quirks::set_username(url, value).map_err(refusal)?,
        "password" => quirks::set_password(url, value).map_err(refusal)?,
        "host" => quirks::set_host(url, value).map_err(refusal)?,
        "hostname" => quirks::set_hostname(url, value).map_err(refusal)?,
        "port" => quirks::set_port(url, value).map_err(refusal)?,
        // The standard ignores a change between a scheme such as `http` and an unknown one.
        "protocol" => _ = quirks::set_protocol(url, value),
        "pathname" => quirks::set_pathname(url, value),
        "search" => quirks::set_search(url, value),
        "hash" => quirks::set_hash(url, value),
        _ => return Err(refusal(())),
    }
    Ok(parts(url))
}

fn read(text: &[u8]) -> Result<Url, String> {
    Url::parse(&checked_text(text)?).map_err(|_| "invalid url".to_owned())
}

/// Percent-encodes the bytes that are not UTF-8, so that a path keeps them.
fn checked_text(text: &[u8]) -> Result<String, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("invalid url: it has {} bytes, and the maximum is {TEXT_BYTES_MAX}", text.len()));
    }

    let mut encoded = String::new();
    for chunk in text.utf8_chunks() {
        encoded.push_str(chunk.valid());
        encoded.extend(chunk.invalid().iter().copied().map(percent_encoding::percent_encode_byte));
    }
    Ok(encoded)
}

fn parts(url: &Url) -> UrlParts {
    // The crate recurses for each `blob:`, while the standard gives only those of HTTP an origin.
    let is_opaque = url.scheme() == "blob" && !url.path().starts_with("http");
    let origin = if is_opaque { "null".to_owned() } else { quirks::origin(url) };
    let parts = [
        ("href", quirks::href(url)),
        ("origin", origin.as_str()),
        ("protocol", quirks::protocol(url)),
        ("username", quirks::username(url)),
        ("password", quirks::password(url)),
        ("host", quirks::host(url)),
        ("hostname", quirks::hostname(url)),
        ("port", quirks::port(url)),
        ("pathname", quirks::pathname(url)),
        ("search", quirks::search(url)),
        ("hash", quirks::hash(url)),
    ];
    parts.into_iter().map(|(name, part)| (name, part.to_owned())).collect()
}
