-- The object behind all digests and MACs: it collects data, and hashes it at the end.

local native = require "tidegate.native"

local Hasher = {}
Hasher.__index = Hasher

-- Returns a hasher with the methods of `class`, or nil and a message. With a key, it computes an HMAC.
function Hasher.create(class, algorithm, key)
  local hasher = setmetatable({ algorithm = algorithm, key = key, pieces = {} }, class)
  local empty, message = Hasher.final(hasher)
  if not empty then
    return nil, message
  end
  return hasher
end

-- Returns a class that inherits the methods below.
function Hasher.class()
  local class = setmetatable({}, Hasher)
  class.__index = class
  function class.istype(value)
    return getmetatable(value) == class
  end
  return class
end

function Hasher:update(...)
  for index = 1, select("#", ...) do
    local piece = select(index, ...)
    if type(piece) ~= "string" then
      error("expected a string to hash, got " .. type(piece), 2)
    end
    self.pieces[#self.pieces + 1] = piece
  end
  return true
end

function Hasher:message()
  return table.concat(self.pieces)
end

function Hasher:final(last)
  local message = self:message() .. (last or "")
  if self.key then
    return native.hmac(self.algorithm, self.key, message)
  end
  return native.digest(self.algorithm, message)
end

function Hasher:reset()
  self.pieces = {}
  return true
end

return Hasher
