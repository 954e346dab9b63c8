-- `ngx.errlog`, for writing to the log.

local errlog = {}

function errlog.raw_log(level, message)
  ngx.log(level, message)
end

function errlog.get_sys_filter_level()
  return ngx[({ error = "ERR" })[kong.configuration.log_level] or tostring(kong.configuration.log_level):upper()]
    or ngx.NOTICE
end

return errlog
