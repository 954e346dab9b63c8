-- Lua code runs with the globals of OpenResty and Kong.
std = "ngx_lua"
read_globals = { "kong" }
max_line_length = 120
self = false

-- The built-in code defines those globals.
files["crates/lua/src"] = {
  globals = { "coroutine", "debug", "io", "kong", "math", "ngx", "os", "package", "string", "table" },
}
