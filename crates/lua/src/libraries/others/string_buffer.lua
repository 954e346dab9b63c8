-- LuaJIT's `string.buffer`, without the functions that serialize or return pointers.
--
-- The content is `text` from `position` on, followed by `pieces`.

local Buffer = {}
Buffer.__index = Buffer

function Buffer:set(text)
  self.text, self.position, self.pieces, self.length = text, 1, {}, #text
  return self
end

function Buffer:reset()
  return self:set("")
end

Buffer.free = Buffer.reset

function Buffer:put(...)
  for index = 1, select("#", ...) do
    local value = select(index, ...)
    if not value then
      error("bad argument #" .. index .. " to 'put' (string/number/__tostring expected)", 2)
    end
    value = tostring(value)
    self.pieces[#self.pieces + 1], self.length = value, self.length + #value
  end
  return self
end

function Buffer:putf(...)
  return self:put(string.format(...))
end

local function join(self)
  if self.pieces[1] then
    self:set(self.text:sub(self.position) .. table.concat(self.pieces))
  end
end

function Buffer:tostring()
  join(self)
  return self.text:sub(self.position)
end

-- Removes and returns a string for each length; without one, all that is left.
function Buffer:get(length, ...)
  join(self)
  length = math.min(length or self.length, self.length)
  local taken = self.text:sub(self.position, self.position + length - 1)
  self.position, self.length = self.position + length, self.length - length
  if select("#", ...) > 0 then
    return taken, self:get(...)
  end
  return taken
end

function Buffer:skip(length)
  self:get(length)
  return self
end

Buffer.__tostring = Buffer.tostring

function Buffer:__len()
  return self.length
end

function Buffer.__concat(left, right)
  return tostring(left) .. tostring(right)
end

return {
  new = function()
    return setmetatable({}, Buffer):reset()
  end,
}
