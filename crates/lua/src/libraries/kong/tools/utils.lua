-- `kong.tools.utils`: the functions of several other modules in one table.

local utils = {}

for _, module in ipairs { "http", "ip", "rand", "string", "table", "time", "uuid" } do
  require("tidegate.pl.tablex").update(utils, require("kong.tools." .. module))
end

return utils
