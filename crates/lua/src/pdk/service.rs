//! `kong.service`, `kong.service.request` and the functions of `ngx.req` that change the head of the request for the
//! upstream, and where it is sent.

use std::net::Ipv6Addr;

use http::Method;
use http::header::{CONTENT_TYPE, HOST};
use mlua::{Lua, Value};
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_members::MembersRead;
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};
use tidegate_core::plugin::exchange::response_control::ResponseBuffering;
use tidegate_core::plugin::values::parameter::decode;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::syntax::path;
use tidegate_plugin_kit::decode::header_config::is_changeable;

use crate::context::LuaContext;
use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, nothing, one};
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::constants::METHODS;
use crate::pdk::headers::{FieldValues, header_name, kong_header, kong_headers, nginx_values};
use crate::pdk::phases::{ACCESS, AllowedPhases, REQUEST, REWRITE_ACCESS, UNTIL_FORWARDED};
use crate::pdk::query::encode_arguments;
use crate::pdk::values::{integer, is_true, string};

/// Greatest timeout in milliseconds.
const TIMEOUT_MAX_MS: u32 = 2_147_483_646;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    // As in Kong, the header `Host` has no port.
    plain("kong.service.set_target", |_, arguments| {
        edit(UNTIL_FORWARDED, |exchange| {
            let host = set_target(exchange, arguments)?;
            let header = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
            exchange.request_edits.host = utf8_value(header).ok();
            Ok(())
        })
    }),
    plain("internal.set_target", |_, arguments| {
        edit(UNTIL_FORWARDED, |exchange| set_target(exchange, arguments).map(drop))
    }),
    plain("kong.service.set_upstream", |lua, arguments| {
        ACCESS.with(|call| {
            let name = String::from_utf8_lossy(&string(arguments, 0, "host")?).into_owned();
            if !call.exchange.details.has_upstream(&name) {
                return nil_and(lua, &format!("could not find an Upstream named '{name}'"));
            }
            destination(call.exchange).target = Some(TargetEdit::Upstream(name.into()));
            one(lua, true)
        })
    }),
    plain("kong.service.set_retries", |_, arguments| {
        edit(ACCESS, |exchange| {
            destination(exchange).retries = Some(integer(arguments, 0, "retries", 0..=32_767)?);
            Ok(())
        })
    }),
    plain("kong.service.set_timeouts", |_, arguments| {
        edit(ACCESS, |exchange| {
            let timeout = |position, name| integer(arguments, position, name, 1..=TIMEOUT_MAX_MS).map(u64::from);
            let timeouts = [timeout(0, "connect_timeout")?, timeout(1, "write_timeout")?, timeout(2, "read_timeout")?];
            destination(exchange).timeouts_ms = Some(timeouts);
            Ok(())
        })
    }),
    plain("kong.service.request.enable_buffering", |_, _| {
        edit(UNTIL_FORWARDED, |exchange| {
            ResponseBuffering::enable(exchange.extensions);
            Ok(())
        })
    }),
    plain("kong.service.request.set_scheme", |_, arguments| {
        edit(UNTIL_FORWARDED, |exchange| set_scheme(exchange, &string(arguments, 0, "scheme")?))
    }),
    plain("kong.service.request.set_method", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| {
            let name = string(arguments, 0, "method")?;
            let known = METHODS.iter().find(|(known, _)| known.as_bytes() == &*name);
            set_method(exchange, known.ok_or_else(|| failure(format!("invalid method: {}", name.escape_ascii())))?.0)
        })
    }),
    plain("kong.service.request.set_path", |_, arguments| {
        edit(UNTIL_FORWARDED, |exchange| set_path(exchange, &string(arguments, 0, "path")?))
    }),
    plain("kong.service.request.set_raw_query", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| set_query(exchange, &string(arguments, 0, "query")?))
    }),
    plain("kong.service.request.set_query", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| set_query(exchange, encode_arguments(arguments.table(0, "args")?)?.as_bytes()))
    }),
    plain("kong.service.request.clear_query_arg", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| {
            let name = string(arguments, 0, "query argument name")?;
            exchange.extensions.insert(MembersRead);
            let is_kept = |pair: &&[u8]| *decode(pair.split(|byte| *byte == b'=').next().unwrap_or_default()) != *name;
            let kept = exchange.query().split(|byte| *byte == b'&').filter(is_kept).collect::<Vec<_>>().join(&b'&');
            set_query(exchange, &kept)
        })
    }),
    plain("kong.service.request.set_header", set_one_header),
    plain("kong.service.request.add_header", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| {
            let Some((name, values)) = kong_header(arguments.value(0), arguments.value(1))? else { return Ok(()) };
            if name == HOST {
                set_header(exchange, &name, values);
            } else if is_changeable(&name) {
                values.into_iter().for_each(|value| exchange.request_edits.headers.append_spelled(&name, value));
            }
            Ok(())
        })
    }),
    plain("kong.service.request.set_headers", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| {
            let headers = kong_headers(arguments.table(0, "headers")?)?;
            headers.into_iter().for_each(|(name, values)| set_header(exchange, &name, values));
            Ok(())
        })
    }),
    plain("kong.service.request.clear_header", |_, arguments| {
        edit(REWRITE_ACCESS, |exchange| {
            string(arguments, 0, "header")?;
            if let Some(name) = header_name(arguments.value(0))? {
                set_header(exchange, &name, FieldValues::new());
            }
            Ok(())
        })
    }),
    // As in OpenResty, these work in later phases too, where they only change what plugins read.
    plain("ngx.req.set_header", |_, arguments| {
        edit(REQUEST, |exchange| {
            match (header_name(arguments.value(0))?, nginx_values(arguments.value(1))?) {
                // As in Kong, the upstream gets its own `Host` all the same.
                (Some(name), values) if name == HOST => {
                    LuaContext::of(exchange.extensions).pdk().host = values.into_iter().next();
                }
                (Some(name), values) => set_header(exchange, &name, values),
                (None, _) => {}
            }
            Ok(())
        })
    }),
    plain("ngx.req.set_method", |_, arguments| {
        edit(REQUEST, |exchange| {
            let number = arguments.number(0, "method")?;
            let known = METHODS.iter().find(|(_, known)| f64::from(*known) == number);
            set_method(exchange, known.ok_or_else(|| failure(format!("unsupported HTTP method: {number}")))?.0)
        })
    }),
    plain("ngx.req.set_uri_args", |_, arguments| {
        edit(REQUEST, |exchange| match arguments.value(0) {
            Value::Table(table) => set_query(exchange, encode_arguments(table)?.as_bytes()),
            _ => set_query(exchange, &arguments.bytes(0, "args")?),
        })
    }),
    // As in Kong, this changes `ngx.var.uri`, and neither the route nor the path for the upstream.
    plain("ngx.req.set_uri", |_, arguments| {
        edit(REQUEST, |exchange| {
            if is_true(arguments.value(1)) {
                return Err(failure("ngx.req.set_uri cannot jump: use kong.service.request.set_path"));
            }
            LuaContext::of(exchange.extensions).pdk().uri = Some(arguments.bytes(0, "uri")?);
            Ok(())
        })
    }),
];

pub(super) fn set_scheme(exchange: &mut Exchange<'_>, scheme: &[u8]) -> LuaResult<()> {
    destination(exchange).uses_tls = Some(match scheme {
        b"http" => false,
        b"https" => true,
        other => return Err(failure(format!("invalid scheme: {}", other.escape_ascii()))),
    });
    Ok(())
}

pub(super) fn set_path(exchange: &mut Exchange<'_>, path: &[u8]) -> LuaResult<()> {
    exchange.request_edits.set_path(path).map_err(|_| failure("path must start with /"))
}

pub(super) fn set_query(exchange: &mut Exchange<'_>, query: &[u8]) -> LuaResult<()> {
    // A fragment cannot be part of a request.
    exchange.request_edits.query = Some(path::escape(query).replace('#', "%23"));
    Ok(())
}

fn edit(phases: AllowedPhases, change: impl FnOnce(&mut Exchange<'_>) -> LuaResult<()>) -> LuaResult {
    phases.with(|call| change(call.exchange))?;
    nothing()
}

/// Returns the changes to where the request is sent.
fn destination<'e>(exchange: &'e mut Exchange<'_>) -> &'e mut DestinationEdits {
    exchange.request_edits.destination.get_or_insert_default()
}

/// Takes the host and the port, and returns the host.
fn set_target(exchange: &mut Exchange<'_>, arguments: &LuaArguments) -> LuaResult<String> {
    let host = String::from_utf8_lossy(&string(arguments, 0, "host")?).into_owned();
    let port = integer(arguments, 1, "port", 0..=65_535)? as u16;
    destination(exchange).target = Some(TargetEdit::Host { host: host.as_str().into(), port });
    Ok(host)
}

fn set_method(exchange: &mut Exchange<'_>, name: &str) -> LuaResult<()> {
    exchange.request_edits.method = Some(Method::try_from(name).map_err(|error| failure(error.to_string()))?);
    Ok(())
}

fn set_one_header(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    UNTIL_FORWARDED.with(|call| {
        if arguments.value(0).as_string().is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b":authority")) {
            let content_type = call.exchange.request.fields().first(&CONTENT_TYPE);
            if !content_type.is_some_and(|stated| stated.starts_with(b"application/grpc")) {
                return nil_and(lua, "cannot set :authority pseudo-header on non-grpc requests");
            }
            set_header(call.exchange, &HOST.into(), nginx_values(arguments.value(1))?);
        } else if let Some((name, values)) = kong_header(arguments.value(0), arguments.value(1))? {
            set_header(call.exchange, &name, values);
        }
        nothing()
    })
}

/// Replaces all values of a header, also those that the client sent with `_` in place of `-`. Headers that describe the
/// connection or the length of the body remain.
fn set_header(exchange: &mut Exchange<'_>, name: &SpelledName, values: FieldValues) {
    let mut values = values.into_iter();
    if *name == HOST {
        exchange.request_edits.host = values.next();
        LuaContext::of(exchange.extensions).pdk().host.clone_from(&exchange.request_edits.host);
    } else if is_changeable(name) {
        let headers = &mut exchange.request_edits.headers;
        match values.next() {
            Some(first) => headers.set_spelled(name, first),
            None => headers.remove(name),
        }
        values.for_each(|value| headers.append_spelled(name, value));
    }
}
