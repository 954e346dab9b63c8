//! The functions of `ngx` for the time. They read the clock at each call, so `ngx.update_time` has nothing to do.

use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use mlua::Lua;
use tidegate_base::clock::unix_ms;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nothing, one};
use crate::engine::host_function::{HostFunction, plain};

const PLAIN: &str = "%Y-%m-%d %H:%M:%S";
/// The first second of 2038. nginx writes later dates of cookies with four digits.
const LONG_YEARS_FROM_S: f64 = 2_145_916_800.0;
/// The formats of dates in HTTP after the day of the week: those of RFC 1123, RFC 850 and `asctime`.
const HTTP_FORMATS: [&str; 3] = ["%d %b %Y %H:%M:%S GMT", "%d-%b-%y %H:%M:%S GMT", "%b %d %H:%M:%S %Y"];

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("ngx.now", |lua, _| one(lua, unix_ms() as f64 / 1_000.0)),
    plain("ngx.time", |lua, _| one(lua, unix_ms() / 1_000)),
    plain("ngx.update_time", |_, _| nothing()),
    plain("ngx.today", |lua, _| one(lua, local_time("%Y-%m-%d"))),
    plain("ngx.localtime", |lua, _| one(lua, local_time(PLAIN))),
    plain("ngx.utctime", |lua, _| one(lua, Timestamp::now().strftime(PLAIN).to_string())),
    plain("ngx.http_time", |lua, arguments| format_time(lua, arguments, "%a, %d %b %Y %H:%M:%S GMT")),
    plain("ngx.cookie_time", |lua, arguments| {
        let is_late = arguments.number(0, "time")? >= LONG_YEARS_FROM_S;
        format_time(lua, arguments, if is_late { "%a, %d-%b-%Y %H:%M:%S GMT" } else { "%a, %d-%b-%y %H:%M:%S GMT" })
    }),
    plain("ngx.parse_http_time", |lua, arguments| one(lua, parse_http_time(&arguments.text(0, "time")?))),
];

/// Returns the current time in the zone of the system.
pub(super) fn local_time(format: &str) -> String {
    ZonedDateTime::now().strftime(format).to_string()
}

fn format_time(lua: &Lua, arguments: &LuaArguments, format: &str) -> LuaResult {
    let seconds = arguments.number(0, "time")?;
    let time =
        Timestamp::from_second(seconds.max(0.0) as i64).map_err(|_| failure(format!("{seconds} is not a time")))?;
    one(lua, time.strftime(format).to_string())
}

/// Returns the Unix time of a date in a header. As in nginx, the day of the week is ignored.
fn parse_http_time(text: &str) -> Option<i64> {
    let date = text.split_whitespace().skip(1).collect::<Vec<_>>().join(" ");
    let parse = |format| strtime::parse(format, &date).and_then(|parsed| parsed.to_datetime()).ok();
    let time: DateTime = HTTP_FORMATS.into_iter().find_map(parse)?;
    Some(time.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp().as_second())
}
