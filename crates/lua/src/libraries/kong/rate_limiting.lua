-- `kong.pdk.private.rate_limiting`: response headers that a plugin collects in `ngx.ctx` and then sets at once.

local MEMBER = "__rate_limiting_context__"

local headers = {}

function headers.store_response_header(context, name, value)
  if type(name) ~= "string" or type(value) ~= "string" and type(value) ~= "number" then
    error("the name of a header must be a string, and its value a string or a number", 2)
  end
  context[MEMBER] = context[MEMBER] or {}
  context[MEMBER][name] = value
end

function headers.get_stored_response_header(context, name)
  return (context[MEMBER] or {})[name]
end

function headers.apply_response_headers(context)
  for name, value in pairs(context[MEMBER] or {}) do
    ngx.header[name] = tostring(value)
  end
end

return headers
