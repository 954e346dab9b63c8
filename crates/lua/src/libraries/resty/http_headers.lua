-- `resty.http_headers`: a table whose keys are found in any case, and keep the case in which they were first set.

local http_headers = { _VERSION = "0.17.2" }

function http_headers.new()
  local spellings = {}
  return setmetatable({}, {
    __index = function(headers, name)
      local spelling = type(name) == "string" and spellings[name:lower()]
      if spelling then
        return rawget(headers, spelling)
      end
    end,
    __newindex = function(headers, name, value)
      local lower = name:lower()
      spellings[lower] = spellings[lower] or name
      rawset(headers, spellings[lower], value)
    end,
  })
end

return http_headers
