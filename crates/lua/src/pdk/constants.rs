//! The constants of `ngx`.

use mlua::{Table, Value};
use tidegate_base::version::KONG_VERSION;

use crate::engine::arguments::LuaResult;

/// The methods that Lua code can set, and the values of `ngx.HTTP_GET` and so on.
#[rustfmt::skip]
pub(super) const METHODS: [(&str, i32); 15] = [
    ("GET", 1 << 1), ("HEAD", 1 << 2), ("POST", 1 << 3), ("PUT", 1 << 4), ("DELETE", 1 << 5), ("MKCOL", 1 << 6),
    ("COPY", 1 << 7), ("MOVE", 1 << 8), ("OPTIONS", 1 << 9), ("PROPFIND", 1 << 10), ("PROPPATCH", 1 << 11),
    ("LOCK", 1 << 12), ("UNLOCK", 1 << 13), ("PATCH", 1 << 14), ("TRACE", 1 << 15),
];

/// The values of `ngx.HTTP_OK` and so on.
#[rustfmt::skip]
const STATUSES: &[(&str, i32)] = &[
    ("CONTINUE", 100), ("SWITCHING_PROTOCOLS", 101), ("OK", 200), ("CREATED", 201), ("ACCEPTED", 202),
    ("NO_CONTENT", 204), ("PARTIAL_CONTENT", 206), ("SPECIAL_RESPONSE", 300), ("MOVED_PERMANENTLY", 301),
    ("MOVED_TEMPORARILY", 302), ("SEE_OTHER", 303), ("NOT_MODIFIED", 304), ("TEMPORARY_REDIRECT", 307),
    ("PERMANENT_REDIRECT", 308), ("BAD_REQUEST", 400), ("UNAUTHORIZED", 401), ("PAYMENT_REQUIRED", 402),
    ("FORBIDDEN", 403), ("NOT_FOUND", 404), ("NOT_ALLOWED", 405), ("NOT_ACCEPTABLE", 406), ("REQUEST_TIMEOUT", 408),
    ("CONFLICT", 409), ("GONE", 410), ("UPGRADE_REQUIRED", 426), ("TOO_MANY_REQUESTS", 429), ("CLOSE", 444),
    ("ILLEGAL", 451), ("INTERNAL_SERVER_ERROR", 500), ("NOT_IMPLEMENTED", 501), ("METHOD_NOT_IMPLEMENTED", 501),
    ("BAD_GATEWAY", 502), ("SERVICE_UNAVAILABLE", 503), ("GATEWAY_TIMEOUT", 504), ("VERSION_NOT_SUPPORTED", 505),
    ("INSUFFICIENT_STORAGE", 507),
];

/// Results of phases, and log levels.
#[rustfmt::skip]
const OTHERS: &[(&str, i32)] = &[
    ("OK", 0), ("ERROR", -1), ("AGAIN", -2), ("DONE", -4), ("DECLINED", -5),
    ("STDERR", 0), ("EMERG", 1), ("ALERT", 2), ("CRIT", 3), ("ERR", 4), ("WARN", 5), ("NOTICE", 6), ("INFO", 7),
    ("DEBUG", 8),
];

/// Adds the constants to the tables `kong` and `ngx`.
pub(super) fn define(kong: &Table, ngx: &Table) -> LuaResult<()> {
    for (name, value) in METHODS.iter().chain(STATUSES) {
        ngx.raw_set(format!("HTTP_{name}"), *value)?;
    }
    OTHERS.iter().try_for_each(|(name, value)| ngx.raw_set(*name, *value))?;
    ngx.raw_set("null", Value::NULL)?;
    let parts = KONG_VERSION.split('.').map(|part| part.parse::<u32>().unwrap_or_default());
    kong.raw_set("version_num", parts.fold(0, |number, part| number * 1_000 + part))?;
    kong.raw_set("version", KONG_VERSION)
}
