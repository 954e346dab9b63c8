-- `kong.plugins.acl.groups`. A set of groups is a list of their names, in which each name is a key, too.

local groups = {}

local function add(set, name)
  set[#set + 1], set[name] = name, name
end

function groups.get_consumer_groups(consumer_id)
  local set = {}
  for acl, message in kong.db.acls:each_for_consumer { id = consumer_id } do
    if message then
      return nil, message
    end
    add(set, acl.group)
  end
  return set
end

function groups.get_authenticated_groups()
  local names = kong.ctx.shared.authenticated_groups or ngx.ctx.authenticated_groups
  if type(names) ~= "table" then
    return nil
  end
  local set = {}
  for _, name in ipairs(names) do
    add(set, name)
  end
  return set
end

function groups.get_current_consumer_id()
  local consumer, credential = kong.client.get_consumer(), kong.client.get_credential()
  return consumer and consumer.id or credential and credential.consumer_id
end

function groups.group_in_groups(wanted, set)
  for _, name in ipairs(wanted) do
    if set[name] then
      return true
    end
  end
  return false
end

groups.consumer_in_groups = groups.group_in_groups

return groups
