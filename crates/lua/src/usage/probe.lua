-- Returns why code cannot use a member of a global or of a module, or a regular expression,
-- or nil if it can.
local kind, name, options = ...

if kind == "pattern" then
  local function value(literal)
    return load("return " .. literal)()
  end
  return (select(3, ngx.re.find("", value(name), value(options))))
elseif kind == "module" then
  return require(name)[options] == nil and options or nil
end

-- The members of these are known only while a request runs.
local OF_REQUEST = " kong.ctx ngx.arg ngx.ctx ngx.header ngx.var "

-- The result is the shortest beginning of the name that does not exist.
local member, path = _G, nil
for part in name:gmatch("[^.]+") do
  path = path and path .. "." .. part or part
  if OF_REQUEST:find(" " .. path .. " ", 1, true) then
    return nil
  end
  member = (type(member) == "table" or type(member) == "userdata" or type(member) == "string") and member[part] or nil
  if member == nil then
    return path
  end
end
