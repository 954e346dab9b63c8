-- Penlight's `pl.path`.

local path = { sep = "/", dirsep = ":", is_windows = false }

function path.splitpath(text)
  local directory, name = text:match("^(.*)/([^/]*)$")
  return directory or "", name or text
end

function path.dirname(text)
  return (path.splitpath(text))
end

function path.basename(text)
  return (select(2, path.splitpath(text)))
end

function path.splitext(text)
  local stem, extension = text:match("^(.*)(%.[^./]*)$")
  return stem or text, extension or ""
end

function path.extension(text)
  return (select(2, path.splitext(text)))
end

function path.isabs(text)
  return text:sub(1, 1) == "/"
end

function path.join(first, second, ...)
  if not second then
    return first
  elseif path.isabs(second) or first == "" then
    return path.join(second, ...)
  end
  return path.join(first:gsub("/$", "") .. "/" .. second, ...)
end

function path.normpath(text)
  local kept = {}
  for name in text:gmatch("[^/]+") do
    if name == ".." and #kept > 0 and kept[#kept] ~= ".." then
      kept[#kept] = nil
    elseif name ~= "." then
      kept[#kept + 1] = name
    end
  end
  local joined = (path.isabs(text) and "/" or "") .. table.concat(kept, "/")
  return joined == "" and "." or joined
end

function path.abspath(text, directory)
  return path.normpath(path.join(directory or os.getenv("PWD") or "/", text))
end

-- The size in bytes, or nil if the file cannot be opened.
function path.getsize(text)
  local file = io.open(text, "rb")
  if file then
    local size = file:seek("end")
    file:close()
    return size or 0
  end
end

function path.exists(text)
  return path.getsize(text) ~= nil and text
end

function path.isdir(text)
  return path.getsize(text .. "/.") ~= nil
end

function path.isfile(text)
  return path.getsize(text) ~= nil and not path.isdir(text)
end

return path
