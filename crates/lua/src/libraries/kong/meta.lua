-- `kong.meta`: the version of Kong whose interface tidegate has.

local major, minor, patch = kong.version:match("^(%d+)%.(%d+)%.(%d+)")
local version = major .. "." .. minor .. "." .. patch
local numbers = { major = tonumber(major), minor = tonumber(minor), patch = tonumber(patch) }

return {
  version = version,
  core_version = version,
  _NAME = "kong",
  _VERSION = version,
  _VERSION_TABLE = setmetatable(numbers, { __tostring = function() return version end }),
  _SERVER_TOKENS = "kong/" .. version,
}
