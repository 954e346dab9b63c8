-- `kong.tools.timestamp`. Results are milliseconds since 1970.

local luatz = require "luatz"

local timestamp = { timestamp_table_fields = { "second", "minute", "hour", "day", "month", "year" } }

-- The year 20000 in seconds. A greater number is taken as milliseconds.
local SECONDS_MAX = 568971820800

function timestamp.get_utc_ms()
  return luatz.time() * 1000
end

function timestamp.get_utc()
  return math.floor(luatz.time()) * 1000
end

function timestamp.get_timetable(time)
  time = time or timestamp.get_utc()
  return luatz.timetable.new_from_timestamp(time > SECONDS_MAX and time / 1000 or time)
end

-- Returns the start of each period that contains the time.
function timestamp.get_timestamps(time)
  local date = timestamp.get_timetable(time)
  local seconds, starts = date:timestamp(), {}
  for period, length in pairs { second = 1, minute = 60, hour = 3600, day = 86400 } do
    starts[period] = math.floor(seconds / length) * length * 1000
  end
  starts.month = luatz.timetable.new(date.year, date.month, 1, 0, 0, 0):timestamp() * 1000
  starts.year = luatz.timetable.new(date.year, 1, 1, 0, 0, 0):timestamp() * 1000
  return starts
end

return timestamp
