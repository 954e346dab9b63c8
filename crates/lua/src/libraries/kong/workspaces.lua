-- `kong.workspaces`. There is only the default one.

local workspaces = {}

function workspaces.get_workspace_id()
  return kong.default_workspace
end

function workspaces.get_workspace_name()
  return "default"
end

function workspaces.get_workspace()
  return { id = kong.default_workspace, name = "default" }
end

return workspaces
