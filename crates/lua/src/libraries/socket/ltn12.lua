-- LuaSocket's `ltn12`. A source returns pieces until nil, a sink takes them, and a filter maps them.

local source, sink, filter, pump = {}, {}, {}, {}
local ltn12 = { _VERSION = "LTN12 1.0.3", BLOCKSIZE = 2048, source = source, sink = sink, filter = filter, pump = pump }

function source.error(message)
  return function()
    return nil, message
  end
end

source.empty, sink.error = source.error, source.error

function source.string(text)
  local position = 1
  return function()
    local piece = (text or ""):sub(position, position + ltn12.BLOCKSIZE - 1)
    position = position + #piece
    return piece ~= "" and piece or nil
  end
end

function source.table(pieces)
  local index = 0
  return function()
    index = index + 1
    return pieces[index]
  end
end

function source.file(file, message)
  if not file then
    return source.error(message or "unable to open file")
  end
  return function()
    local piece = file:read(ltn12.BLOCKSIZE)
    if not piece then
      file:close()
    end
    return piece
  end
end

function source.cat(...)
  local sources = { ... }
  return function()
    while sources[1] do
      local piece, message = sources[1]()
      if piece or message then
        return piece, message
      end
      table.remove(sources, 1)
    end
  end
end

-- Returns all that a filter makes of a piece. After a piece, a filter is called with "" until it returns "". After the
-- end, it is called with nil until it returns nil.
local function drain(map, piece)
  local pieces, output = {}, map(piece)
  while output and output ~= "" do
    pieces[#pieces + 1] = output
    output = map(piece and "")
  end
  return table.concat(pieces)
end

function filter.chain(...)
  local filters, has_ended = { ... }, false
  return function(piece)
    if has_ended then
      return nil
    end
    has_ended = piece == nil
    local output = piece or ""
    for _, map in ipairs(filters) do
      output = drain(map, output) .. (has_ended and drain(map, nil) or "")
    end
    return not (has_ended and output == "") and output or nil
  end
end

function filter.cycle(step, context, extra)
  return function(piece)
    local output
    output, context = step(context, piece, extra)
    return output
  end
end

function source.chain(input, ...)
  local map, has_ended = filter.chain(...), false
  return function()
    while not has_ended do
      local piece, message = input()
      if message then
        return nil, message
      end
      has_ended = piece == nil
      local output = map(piece)
      if output ~= "" then
        return output
      end
    end
  end
end

function sink.chain(map, output)
  map = filter.chain(map)
  return function(piece, message)
    local ok, reason = output(map(piece) or "")
    if ok and not piece then
      return output(nil, message)
    end
    return ok, reason
  end
end

function sink.table(pieces)
  pieces = pieces or {}
  return function(piece)
    pieces[#pieces + 1] = piece
    return 1
  end, pieces
end

function sink.null()
  return function()
    return 1
  end
end

function sink.file(file, message)
  if not file then
    return sink.error(message or "unable to open file")
  end
  return function(piece)
    if piece then
      return file:write(piece)
    end
    return file:close()
  end
end

function pump.step(input, output)
  local piece, message = input()
  local ok, reason = output(piece, message)
  if piece and ok then
    return 1
  end
  return nil, message or reason
end

function pump.all(input, output, step)
  while true do
    local ok, message = (step or pump.step)(input, output)
    if not ok then
      return not message and 1 or nil, message
    end
  end
end

-- LuaSocket sets this global, and plugins rely on it.
_G.ltn12 = ltn12

return ltn12
