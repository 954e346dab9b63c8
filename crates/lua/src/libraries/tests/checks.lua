-- Assertions, and a socket that plays the server.

local checks = {}

local inspect = require "inspect"

function checks.equal(actual, expected)
  if inspect(actual) ~= inspect(expected) then
    error("expected " .. inspect(expected) .. ", got " .. inspect(actual), 2)
  end
end

-- Checks the results of a function that failed.
function checks.refused(part, result, message)
  if result or not tostring(message):find(part, 1, true) then
    error("expected a failure with '" .. part .. "', got " .. inspect { result, message }, 2)
  end
end

-- Makes all new sockets read `input`. Returns a table with what was `sent`, the `peer` and the `pool`, the arguments of
-- the `handshake`, and the `fate` of the connection.
function checks.serve(input)
  local log, socket, position = { sent = "" }, {}, 1
  function socket.settimeout() end
  function socket.getreusedtimes() return 0 end
  function socket.connect(_, host, port, options)
    log.peer, log.pool = host .. ":" .. port, options and options.pool
    return 1
  end
  function socket.sslhandshake(_, _, name, verify)
    log.handshake = { name, verify }
    return true
  end
  function socket.send(_, data)
    log.sent = log.sent .. (type(data) == "table" and table.concat(data) or data)
    return 1
  end
  function socket.receive(_, pattern)
    local start = position
    local stop = pattern == "*l" and (input:find("\n", start, true) or math.huge) or start + pattern - 1
    if stop > #input then
      position = #input + 1
      return nil, "closed", input:sub(start)
    end
    position = stop + 1
    return pattern == "*l" and input:sub(start, stop):gsub("\r?\n", "") or input:sub(start, stop)
  end
  for method, fate in pairs { close = "closed", setkeepalive = "pooled" } do
    socket[method] = function()
      log.fate = fate
      return 1
    end
  end
  rawset(ngx, "socket", { tcp = function() return socket end })
  return log
end

return checks
