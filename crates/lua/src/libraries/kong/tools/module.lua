-- `kong.tools.module`.

-- Returns true and a module, or false and the reason if there is none. An error in the module is raised.
local function load_module_if_exists(name)
  local is_loaded, result = pcall(require, name)
  if not is_loaded and not tostring(result):find("module '" .. name .. "' not found", 1, true) then
    error("error loading module '" .. name .. "':\n" .. tostring(result), 2)
  end
  return is_loaded, result
end

return { load_module_if_exists = load_module_if_exists }
