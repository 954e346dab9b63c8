-- `kong.reports`. Tidegate sends no usage reports, so these functions have no effect.

local reports = {}

for _, name in ipairs { "add_immutable_value", "add_ping_value", "retrieve_redis_version", "send", "toggle" } do
  reports[name] = function() end
end

return reports
