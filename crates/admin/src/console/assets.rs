//! The style sheet, the script and the pictures of the console. They are part of the program.
//!
//! Their addresses contain a checksum, so browsers keep them until another release changes them.

use std::sync::{LazyLock, OnceLock};

use bytes::Bytes;
use flate2::Compression;
use http::StatusCode;
use http::header::CACHE_CONTROL;
use http::request::Parts;
use tidegate_admin_http::reply::Reply;

use crate::console::response;
use crate::negotiation::accepts_gzip;

const FOLDER: &str = "/console/assets/";
const SVG: &str = "image/svg+xml";

pub(super) static STYLE: LazyLock<Asset> = LazyLock::new(|| {
    let text = concat!(include_str!("assets/console.css"), include_str!("assets/forms.css"));
    Asset::new("console.css", "text/css; charset=utf-8", text)
});
pub(super) static SCRIPT: LazyLock<Asset> = LazyLock::new(|| {
    let text = concat!(include_str!("assets/console.js"), include_str!("assets/forms.js"));
    Asset::new("console.js", "text/javascript; charset=utf-8", text)
});
pub(super) static ICON: LazyLock<Asset> =
    LazyLock::new(|| Asset::new("icon.svg", SVG, include_str!("assets/icon.svg")));
pub(super) static WORLD: LazyLock<Asset> =
    LazyLock::new(|| Asset::new("world.svg", SVG, include_str!("assets/world.svg")));

/// A file that browsers load.
pub(super) struct Asset {
    name: &'static str,
    media_type: &'static str,
    text: &'static str,
    /// The address for pages, with the checksum.
    pub href: String,
    compressed: OnceLock<Option<Bytes>>,
}

impl Asset {
    fn new(name: &'static str, media_type: &'static str, text: &'static str) -> Self {
        let href = format!("{FOLDER}{name}?v={:08x}", crc32fast::hash(text.as_bytes()));
        Self { name, media_type, text, href, compressed: OnceLock::new() }
    }
}

pub(super) fn find(path: &str) -> Option<&'static Asset> {
    let name = path.strip_prefix(FOLDER)?;
    [&*STYLE, &*SCRIPT, &*ICON, &*WORLD].into_iter().find(|asset| asset.name == name)
}

/// Responds with an asset. A request with another checksum comes from the page of another release, so it is not cached.
pub(super) fn respond(asset: &Asset, head: &Parts) -> Reply {
    let mut reply = response::of_type(StatusCode::OK, asset.media_type, asset.text);
    if head.uri.path_and_query().is_some_and(|target| *target == asset.href) {
        reply = response::with_header(reply, CACHE_CONTROL, "public, max-age=31536000, immutable");
    }
    let compress = || response::gzip(asset.text.as_bytes(), Compression::default());
    let compressed = accepts_gzip(&head.headers).then(|| asset.compressed.get_or_init(compress).clone());
    compressed.flatten().into_iter().fold(reply, response::with_gzip)
}
