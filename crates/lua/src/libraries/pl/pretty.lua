-- Penlight's `pl.pretty`, for writing.

local inspect = require "inspect"

local pretty = {}

-- Returns a value as Lua source; in one line if `indent` is empty.
function pretty.write(value, indent)
  return inspect(value, { indent = indent, newline = indent == "" and "" or nil })
end

function pretty.dump(value, path)
  if path then
    return require("tidegate.pl.utils").writefile(path, pretty.write(value))
  end
  print(pretty.write(value))
  return true
end

return setmetatable(pretty, { __call = function(_, value) return pretty.dump(value) end })
