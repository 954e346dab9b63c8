-- LuaFileSystem's `lfs`.

local native = require "tidegate.native"

local lfs = {
  _VERSION = "LuaFileSystem 1.8.0",
  currentdir = native.current_folder,
  mkdir = native.create_folder,
  rmdir = native.remove_folder,
}

for name, follows_links in pairs { attributes = true, symlinkattributes = false } do
  -- `wanted` is the name of one attribute, or a table to fill.
  lfs[name] = function(path, wanted)
    local found, problem = native.file_attributes(path, follows_links)
    if not found then
      return nil, problem
    elseif type(wanted) == "string" then
      return found[wanted] or error("invalid attribute name '" .. wanted .. "'", 2)
    end
    return require("tidegate.pl.tablex").update(wanted or {}, found)
  end
end

function lfs.dir(path)
  local names, at = assert(native.folder_entries(path)), 0
  local function next_name()
    at = at + 1
    return names[at]
  end
  return next_name, { next = next_name, close = function() end }
end

-- LuaFileSystem sets this global.
_G.lfs = lfs

return lfs
