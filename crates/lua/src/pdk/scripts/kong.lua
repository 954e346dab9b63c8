-- The parts of `kong` that wait for the request's body, or that need no Rust.
local internal = ...

local next, rawget, type = next, rawget, type
local receive_body = internal.receive_body

-- Header names are found in any case, and `_` equals `-`, as it does for many services.
internal.set_up_pdk(kong, ngx, {
  __index = function(headers, name)
    if type(name) ~= "string" then
      return nil
    end
    name = name:lower()
    local dashed = name:gsub("_", "-")
    local found = rawget(headers, name) or rawget(headers, dashed)
    if found or not dashed:find("-", 1, true) then
      return found
    end
    for other, value in next, headers do
      if type(other) == "string" and #other == #dashed and other:gsub("_", "-") == dashed then
        return value
      end
    end
    return nil
  end,
})

-- Bodies. For `receive_body`, 0 means the greatest length.

function kong.request.get_raw_body(max_allowed_file_size)
  receive_body(max_allowed_file_size)
  return internal.raw_body(max_allowed_file_size)
end

function kong.request.get_body(mimetype, max_args, max_allowed_file_size)
  receive_body(max_allowed_file_size)
  return internal.decoded_body(mimetype, max_args, max_allowed_file_size)
end

function kong.service.request.set_raw_body(body)
  receive_body(0)
  internal.set_raw_body(body)
end

function kong.service.request.set_body(arguments, mimetype)
  receive_body(0)
  return internal.set_encoded_body(arguments, mimetype)
end

kong.table = {
  new = table.new,
  clear = table.clear,
  merge = function(first, second)
    local merged = {}
    for _, source in ipairs({ first or {}, second or {} }) do
      for key, value in pairs(source) do
        merged[key] = value
      end
    end
    return merged
  end,
}

kong.ip = {
  is_trusted = function(address)
    return internal.is_in_networks(address, kong.configuration.trusted_ips or {})
  end,
}

kong.nginx = {
  get_subsystem = function()
    return "http"
  end,
}

local UNITS = { k = { 2 ^ 10, "KiB" }, m = { 2 ^ 20, "MiB" }, g = { 2 ^ 30, "GiB" } }

-- Reports the Lua state of this worker only.
function kong.node.get_memory_stats(unit, scale)
  unit = (unit or "b"):lower()
  if unit ~= "b" and not UNITS[unit] then
    error(("invalid unit '%s' (expected 'k/K', 'm/M', or 'g/G')"):format(unit), 2)
  end
  local function size(bytes)
    if unit == "b" then
      return math.floor(bytes)
    end
    return ("%." .. (scale or 2) .. "f %s"):format(bytes / UNITS[unit][1], UNITS[unit][2])
  end
  local dicts = {}
  for name, dict in pairs(ngx.shared) do
    dicts[name] = { capacity = size(dict:capacity()), allocated_slabs = size(dict:capacity() - dict:free_space()) }
  end
  local state = { pid = ngx.worker.pid(), http_allocated_gc = size(collectgarbage("count") * 1024) }
  return { workers_lua_vms = { state }, lua_shared_dicts = dicts }
end

-- `kong.tracing` and `kong.telemetry` record nothing, as in a Kong whose tracing is off.

local function ignore()
  return nil
end

local function ignoring(names, members)
  for name in names:gmatch("%S+") do
    members[name] = ignore
  end
  return members
end

local function start_span()
  return ignoring("finish set_attribute add_event record_error set_status release", {
    is_recording = false,
    each_baggage_item = function()
      return ignore
    end,
  })
end

local function new_tracer()
  local names = "get_spans get_root_span init_spans link_span active_span set_active_span process_span "
    .. "set_should_sample get_sampling_decision set_global_tracer"
  return ignoring(names, { name = "noop", start_span = start_span, create_span = start_span, new = new_tracer })
end

kong.tracing = setmetatable(new_tracer(), { __call = new_tracer })

kong.telemetry = {
  log = function()
    return nil, "Telemetry logging is disabled: log entry will not be recorded. Use kong.log instead."
  end,
}
