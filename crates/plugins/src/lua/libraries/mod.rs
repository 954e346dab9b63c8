//! Stand-ins for the Lua libraries that come with Kong, and for those that plugins install but that need `ffi`.
//!
//! They are written in Lua over `ngx.socket.tcp` and the primitives of `native`. The modules `tidegate.*` are parts that
//! several of them share. Nothing is compiled before its first `require`.

mod native;

use crate::lua::engine::library::{Library, Module, Script};

pub(super) const LIBRARY: Library =
    Library { functions: &[], scripts: &[Script::new("globals", include_str!("globals.lua"))], modules: MODULES };

/// A `fallback` gives way to an installed library: the original is plain Lua, and has more functions or versions.
const MODULES: &[Module] = &[
    Module::lua("ffi-zlib", include_str!("others/ffi-zlib.lua")),
    Module::fallback("inspect", include_str!("others/inspect.lua")),
    Module::lua("kong.constants", include_str!("kong/constants.lua")),
    Module::lua("kong.meta", include_str!("kong/meta.lua")),
    Module::lua("kong.plugins.acl.groups", include_str!("kong/acl_groups.lua")),
    Module::lua("kong.plugins.jwt.jwt_parser", include_str!("kong/jwt_parser.lua")),
    Module::lua("kong.reports", include_str!("kong/reports.lua")),
    Module::lua("kong.tools.cjson", include_str!("kong/tools/cjson.lua")),
    Module::lua("kong.tools.gzip", include_str!("kong/tools/gzip.lua")),
    Module::lua("kong.tools.http", include_str!("kong/tools/http.lua")),
    Module::lua("kong.tools.ip", include_str!("kong/tools/ip.lua")),
    Module::lua("kong.tools.queue", include_str!("kong/tools/queue.lua")),
    Module::lua("kong.tools.rand", include_str!("kong/tools/rand.lua")),
    Module::lua("kong.tools.sha256", include_str!("kong/tools/sha256.lua")),
    Module::lua("kong.tools.string", include_str!("kong/tools/string.lua")),
    Module::lua("kong.tools.table", include_str!("kong/tools/table.lua")),
    Module::lua("kong.tools.time", include_str!("kong/tools/time.lua")),
    Module::lua("kong.tools.timestamp", include_str!("kong/tools/timestamp.lua")),
    Module::lua("kong.tools.utils", include_str!("kong/tools/utils.lua")),
    Module::lua("kong.tools.uuid", include_str!("kong/tools/uuid.lua")),
    Module::lua("ltn12", include_str!("socket/ltn12.lua")),
    Module::lua("luatz", include_str!("others/luatz.lua")),
    Module::lua("mime", include_str!("socket/mime.lua")),
    Module::fallback("multipart", include_str!("others/multipart.lua")),
    Module::lua("ngx.base64", include_str!("ngx/base64.lua")),
    Module::lua("ngx.errlog", include_str!("ngx/errlog.lua")),
    Module::lua("ngx.ssl", include_str!("ngx/ssl.lua")),
    Module::lua("pl.file", include_str!("pl/file.lua")),
    Module::lua("pl.path", include_str!("pl/path.lua")),
    Module::fallback("pl.pretty", include_str!("pl/pretty.lua")),
    Module::fallback("pl.stringx", include_str!("pl/stringx.lua")),
    Module::fallback("pl.tablex", include_str!("pl/tablex.lua")),
    Module::fallback("pl.utils", include_str!("pl/utils.lua")),
    Module::lua("resty.aes", include_str!("resty/aes.lua")),
    Module::lua("resty.core.utils", include_str!("resty/core_utils.lua")),
    Module::lua("resty.evp", include_str!("resty/evp.lua")),
    Module::lua("resty.hmac", include_str!("resty/hmac.lua")),
    Module::lua("resty.http", include_str!("resty/http.lua")),
    Module::lua("resty.http_headers", include_str!("resty/http_headers.lua")),
    Module::lua("resty.ipmatcher", include_str!("resty/ipmatcher.lua")),
    Module::lua("resty.jit-uuid", include_str!("resty/jit-uuid.lua")),
    Module::lua("resty.jwt", include_str!("resty/jwt.lua")),
    Module::fallback("resty.jwt-validators", include_str!("resty/jwt-validators.lua")),
    Module::lua("resty.md5", include_str!("resty/sha.lua")),
    Module::lua("resty.openssl", include_str!("resty/openssl/init.lua")),
    Module::lua("resty.openssl.bn", include_str!("resty/openssl/bn.lua")),
    Module::lua("resty.openssl.cipher", include_str!("resty/openssl/cipher.lua")),
    Module::lua("resty.openssl.digest", include_str!("resty/openssl/digest.lua")),
    Module::lua("resty.openssl.hmac", include_str!("resty/openssl/hmac.lua")),
    Module::lua("resty.openssl.kdf", include_str!("resty/openssl/kdf.lua")),
    Module::lua("resty.openssl.mac", include_str!("resty/openssl/mac.lua")),
    Module::lua("resty.openssl.pkey", include_str!("resty/openssl/pkey.lua")),
    Module::lua("resty.openssl.rand", include_str!("resty/random.lua")),
    Module::lua("resty.openssl.x509", include_str!("resty/openssl/x509.lua")),
    Module::lua("resty.random", include_str!("resty/random.lua")),
    Module::fallback("resty.redis", include_str!("resty/redis.lua")),
    Module::fallback("resty.session", include_str!("resty/session.lua")),
    Module::lua("resty.sha1", include_str!("resty/sha.lua")),
    Module::lua("resty.sha224", include_str!("resty/sha.lua")),
    Module::lua("resty.sha256", include_str!("resty/sha.lua")),
    Module::lua("resty.sha384", include_str!("resty/sha.lua")),
    Module::lua("resty.sha512", include_str!("resty/sha.lua")),
    Module::lua("resty.string", include_str!("resty/string.lua")),
    Module::lua("socket", include_str!("socket/init.lua")),
    Module::lua("socket.http", include_str!("socket/http.lua")),
    Module::lua("socket.url", include_str!("socket/url.lua")),
    Module::lua("ssl.https", include_str!("socket/http.lua")),
    Module::lua("string.buffer", include_str!("others/string_buffer.lua")),
    Module::lua("tidegate.encoding", include_str!("tidegate/encoding.lua")),
    Module::lua("tidegate.hasher", include_str!("tidegate/hasher.lua")),
    Module::lua("tidegate.http_request", include_str!("tidegate/http_request.lua")),
    Module::lua("tidegate.http_response", include_str!("tidegate/http_response.lua")),
    Module::lua("tidegate.jws", include_str!("tidegate/jws.lua")),
    Module::native("tidegate.native", native::open),
    Module::lua("tidegate.session_cookie", include_str!("tidegate/session_cookie.lua")),
    Module::lua("zlib", include_str!("others/zlib.lua")),
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
