-- Penlight's `pl.utils`.

local utils = { lua51 = true, jit = true, is_windows = false, dir_separator = "/" }

function utils.pack(...)
  return { n = select("#", ...), ... }
end

function utils.unpack(list, first, last)
  return unpack(list, first or 1, last or list.n or #list)
end

function utils.escape(text)
  return (text:gsub("[][^$()%%.*+?-]", "%%%0"))
end

function utils.choose(condition, if_true, if_false)
  if condition then
    return if_true
  end
  return if_false
end

-- Splits at a pattern, by default at white space, into at most `limit` pieces. An empty last piece is left out.
function utils.split(text, separator, is_plain, limit)
  if separator == "" then
    return { text }
  end
  local pieces, position = {}, 1
  while position <= #text do
    local first, last = text:find(separator or "%s+", position, is_plain)
    if not first or last < first or #pieces + 1 == limit then
      first, last = #text + 1, #text
    end
    pieces[#pieces + 1], position = text:sub(position, first - 1), last + 1
  end
  return #pieces == 1 and pieces[1] == "" and not is_plain and {} or pieces
end

function utils.splitv(...)
  return unpack(utils.split(...))
end

local function with_file(path, mode, use)
  local file, message = io.open(path, mode)
  if not file then
    return nil, message
  end
  local result, reason = use(file)
  file:close()
  if not result then
    return nil, path .. ": " .. tostring(reason)
  end
  return result
end

function utils.readfile(path)
  return with_file(path, "rb", function(file) return file:read("*a") end)
end

function utils.writefile(path, text)
  return with_file(path, "wb", function(file)
    local written, message = file:write(text)
    return written and true, message
  end)
end

function utils.readlines(path)
  local text, message = utils.readfile(path)
  return text and require("tidegate.pl.stringx").splitlines(text), message
end

function utils.assert_arg(position, value, expected)
  if type(value) ~= expected then
    error(string.format("argument %d expected a '%s', got a '%s'", position, expected, type(value)), 2)
  end
  return value
end

function utils.assert_string(position, value)
  return utils.assert_arg(position, value, "string")
end

function utils.bind1(action, first)
  return function(...)
    return action(first, ...)
  end
end

function utils.memoize(action)
  return setmetatable({}, {
    __call = function(results, key)
      if results[key] == nil then
        results[key] = action(key)
      end
      return results[key]
    end,
  })
end

return utils
