-- The members of `ngx` that belong to the running request, and the functions of `ngx.req` that wait for its body.
local internal = ...

local req, receive_body, set_raw_body = ngx.req, internal.receive_body, kong.service.request.set_raw_body

-- Returns a table whose members are read and written by these functions.
local function computed(read, write)
  return setmetatable({}, {
    __index = function(_, name)
      return read(name)
    end,
    __newindex = function(_, name, value)
      write(name, value)
    end,
  })
end

ngx.is_subrequest = false
ngx.var = computed(internal.read_variable, internal.write_variable)
ngx.header = computed(internal.read_header, internal.write_header)
ngx.arg = computed(internal.read_chunk, internal.write_chunk)

local READERS = {
  ctx = internal.read_context,
  status = internal.read_status,
  headers_sent = internal.has_sent_headers,
}
local WRITERS = { ctx = internal.write_context, status = internal.write_status }

setmetatable(ngx, {
  __index = function(_, name)
    local read = READERS[name]
    return read and read()
  end,
  __newindex = function(_, name, value)
    if WRITERS[name] then
      WRITERS[name](value)
    else
      rawset(ngx, name, value)
    end
  end,
})

-- The output is sent when the phase ends, so these only make sure that there is a response.
local print = ngx.print
for _, name in ipairs({ "send_headers", "flush", "eof" }) do
  ngx[name] = function()
    return print()
  end
end

function req.clear_header(name)
  req.set_header(name, nil)
end

function req.read_body()
  receive_body(0)
end

-- Code takes nil as a request without a body. So a body that was too long for a function of `kong` is received here.
function req.get_body_data()
  if internal.is_body_demanded() then
    receive_body(0)
  end
  return internal.body_data()
end

function req.get_post_args(max_args)
  receive_body(0)
  return internal.post_arguments(max_args)
end

-- A body is never written to a file.
function req.get_body_file()
  return nil
end

function req.set_body_data(body)
  set_raw_body(type(body) == "number" and tostring(body) or body)
end

function req.discard_body()
  set_raw_body("")
end

req.init_body = req.discard_body

function req.append_body(piece)
  set_raw_body((req.get_body_data() or "") .. piece)
end

function req.finish_body() end

-- With `raw`, OpenResty keeps the spelling of names, and plugins replace members by it. The spelling is not stored
-- here, so names get the usual one, and are still found in any other.

local function capitalised(name)
  return (name:lower():gsub("%f[^-%z]%l", string.upper))
end

local RawHeaders = {
  __index = function(headers, name)
    return type(name) == "string" and rawget(headers, capitalised(name)) or nil
  end,
}

local lower_case_response_headers = ngx.resp.get_headers

function ngx.resp.get_headers(max_headers, raw)
  if not raw then
    return lower_case_response_headers(max_headers)
  end
  local headers, problem = lower_case_response_headers(max_headers)
  local spelled = setmetatable({}, RawHeaders)
  for name, value in pairs(headers) do
    spelled[capitalised(name)] = value
  end
  return spelled, problem
end
