//! The versions that the gateway reports.

/// Version of tidegate, shown by `tidegate version` and in the response header `Server: tidegate/VERSION`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Version of Kong whose Admin API and behaviour tidegate reproduces.
pub const KONG_VERSION: &str = "3.9.3";

/// Splits the version that a node reports, `RELEASE` or `RELEASE+BUILD`. Builds of one release behave alike, so only
/// the release decides what a peer supports.
pub fn split_build(version: &str) -> (&str, Option<&str>) {
    version.split_once('+').map_or((version, None), |(release, build)| (release, Some(build)))
}
