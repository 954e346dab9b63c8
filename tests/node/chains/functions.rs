//! The Lua code of `pre-function` and `post-function`: checks and removals as users write them.

use serde_json::json;
use tidegate_base::random::Random;

use crate::chains::promises::Promise::{Forbids, Guards, GuardsBy, HidesFromClient, HidesFromService, Supplies};
use crate::chains::promises::{Input, Instance, Part, Promise};
use crate::chains::requests::Facet;
use crate::chains::service::{SECRET_HEADER, SECRET_MEMBER};

pub struct Function {
    /// Phases with their code.
    code: &'static [(&'static str, &'static str)],
    promises: &'static [Promise],
    facet: Option<Facet>,
}

pub const REPLACES_500_BY_503: &str = "if ngx.status == 500 then kong.response.exit(503, {message = 'later'}) end";

const DEBUG_HEADER: &str = "the-debug-header";
const DEBUG_ARGUMENT: &str = "the-debug-argument";
const TENANT: &str = "the-forged-tenant";

/// The functions for any position in a chain.
pub const ANYWHERE: &[Function] = &[
    refusal_of_debug_header(&[("access", "if kong.request.get_header('x-debug') then kong.response.exit(403) end")]),
    refusal_of_debug_header(&[("access", "if ngx.var.http_x_debug then ngx.exit(403) end")]),
    refusal_of_debug_header(&[("access", "if ngx.var.http_x_debug then ngx.status = 403 ngx.exit(ngx.OK) end")]),
    Function {
        code: &[("access", "if kong.request.get_query_arg('debug') then kong.response.exit(403) end")],
        promises: &[Guards, Forbids(DEBUG_ARGUMENT)],
        facet: Some(|random, request| {
            if random.chance(0.4) {
                request.add_argument("debug", DEBUG_ARGUMENT);
            }
        }),
    },
    Function {
        code: &[("access", "if ngx.var.uri:find('^/v1/items/private') then kong.response.error(403) end")],
        promises: &[Guards],
        facet: None,
    },
    Function {
        code: &[(
            "access",
            "if kong.request.get_method() ~= 'POST' then return end
             local body = kong.request.get_body()
             if not body or body.debug then kong.response.exit(400) end",
        )],
        promises: &[GuardsBy(Input::Body)],
        facet: Some(|random, request| {
            if random.chance(0.4) {
                request.add_member("debug", "1");
            }
        }),
    },
    removal_of_tenant(&[("access", "kong.service.request.clear_header('x-tenant')")]),
    removal_of_tenant(&[(
        "access",
        "if kong.request.get_header('x-tenant') then ngx.req.clear_header('x-tenant') end",
    )]),
    removal_of_secret(&[("header_filter", "kong.response.clear_header('x-secret')")]),
    removal_of_secret(&[(
        "header_filter",
        "for name in pairs(kong.response.get_headers(1000)) do
           if name:find('^x%-sec') then ngx.header[name] = nil end
         end",
    )]),
    without_promise(&[("access", "kong.service.request.enable_buffering()")]),
    without_promise(&[("body_filter", "ngx.arg[1] = ngx.arg[1]")]),
    without_promise(&[("header_filter", "if ngx.status == 204 then kong.response.set_status(202) end")]),
    without_promise(&[("header_filter", "if ngx.status == 206 then kong.response.set_status(204) end")]),
    without_promise(&[("header_filter", REPLACES_500_BY_503)]),
    Function {
        code: &[("access", "kong.client.authenticate(kong.client.load_consumer('ann', true), {id = 'lua'})")],
        promises: &[Supplies(Input::Consumer)],
        facet: None,
    },
];

/// The functions that edit the JSON of responses. This one removes a member, and sorts the remaining texts.
pub const AFTER_TRANSCODING: &[Function] = &[Function {
    code: &[
        ("access", "kong.service.request.clear_header('accept-encoding')"),
        (
            "header_filter",
            "local type = (kong.response.get_header('content-type') or ''):lower()
             kong.ctx.plugin.edits = type:find('json') and not type:find('grpc')
             if kong.ctx.plugin.edits then kong.response.clear_header('content-encoding') end",
        ),
        (
            "body_filter",
            "local body = kong.ctx.plugin.edits and kong.response.get_raw_body()
             if not body then return end
             local cjson = require('cjson.safe')
             local document = cjson.decode(body)
             if type(document) ~= 'table' then document = {} end
             document.password_hash = nil
             local members = {}
             for name, value in pairs(document) do
               if type(value) == 'string' then members[#members + 1] = cjson.encode(name) .. ':' .. cjson.encode(value) end
             end
             table.sort(members)
             kong.response.set_raw_body('{' .. table.concat(members, ',') .. '}')",
        ),
    ],
    promises: &[HidesFromClient(Part::Member, SECRET_MEMBER)],
    facet: None,
}];

/// Returns an instance with one or two of `functions`.
pub fn instance(random: &mut Random, functions: &[Function]) -> Instance {
    let mut instance = Instance::new(json!({"access": [], "header_filter": [], "body_filter": []}));
    let mut functions = Vec::from_iter(functions);
    for _ in 0..functions.len().min(random.pick(&[1, 2])) {
        let function = functions.swap_remove(random.below(functions.len()));
        for (phase, code) in function.code {
            instance.config[phase].as_array_mut().unwrap().push((*code).into());
        }
        instance.promises.extend(function.promises);
        instance.facets.extend(function.facet);
    }
    instance
}

const fn refusal_of_debug_header(code: &'static [(&'static str, &'static str)]) -> Function {
    let facet: Facet = |random, request| {
        if random.chance(0.4) {
            request.add_header("X-Debug", DEBUG_HEADER);
        }
    };
    Function { code, promises: &[Guards, Forbids(DEBUG_HEADER)], facet: Some(facet) }
}

const fn removal_of_tenant(code: &'static [(&'static str, &'static str)]) -> Function {
    let facet: Facet = |_, request| request.add_header("X-Tenant", TENANT);
    Function { code, promises: &[HidesFromService(Part::Header, TENANT)], facet: Some(facet) }
}

const fn removal_of_secret(code: &'static [(&'static str, &'static str)]) -> Function {
    Function { code, promises: &[HidesFromClient(Part::Header, SECRET_HEADER)], facet: None }
}

const fn without_promise(code: &'static [(&'static str, &'static str)]) -> Function {
    Function { code, promises: &[], facet: None }
}
