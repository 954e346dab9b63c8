-- Penlight's `pl.file`.

local utils = require "tidegate.pl.utils"

local file = { read = utils.readfile, write = utils.writefile }

function file.copy(from, to)
  local text, message = file.read(from)
  if not text then
    return nil, message
  end
  return file.write(to, text)
end

function file.delete(path)
  return os.remove(path)
end

return file
