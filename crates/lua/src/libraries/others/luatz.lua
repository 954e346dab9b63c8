-- `luatz`, for UTC.

local timetable, parse = {}, {}
local luatz = { timetable = timetable, parse = parse, time = require("kong.tools.time").get_updated_now }

local Date = {}
Date.__index = Date

-- Seconds since 1970. A field may be outside of its range, as the month 13 is.
function timetable.timestamp(year, month, day, hour, min, sec)
  -- In years that begin in March, the leap day is the last one.
  local months = year * 12 + month - 3
  local years, floor = math.floor(months / 12), math.floor
  local leap_days = floor(years / 4) - floor(years / 100) + floor(years / 400)
  local days = years * 365 + leap_days + floor((months % 12 * 153 + 2) / 5) + day - 719469
  return ((days * 24 + hour) * 60 + min) * 60 + sec
end

function timetable.new(year, month, day, hour, min, sec)
  return setmetatable({ year = year, month = month, day = day, hour = hour, min = min, sec = sec }, Date)
end

function timetable.new_from_timestamp(seconds)
  local date = os.date("!*t", math.floor(seconds))
  date.sec, date.isdst = date.sec + seconds % 1, nil
  return setmetatable(date, Date)
end

function Date:unpack()
  return self.year, self.month, self.day, self.hour, self.min, self.sec
end

function Date:timestamp()
  return timetable.timestamp(self:unpack())
end

function Date:clone()
  return timetable.new(self:unpack())
end

function Date:normalise()
  return require("tidegate.pl.tablex").update(self, timetable.new_from_timestamp(self:timestamp()))
end

Date.normalize = Date.normalise

function Date:strftime(format)
  return os.date("!" .. format, math.floor(self:timestamp()))
end

function Date:rfc_3339()
  local milliseconds = math.floor(self:timestamp() * 1000 + 0.5)
  return os.date("!%Y-%m-%dT%H:%M:%S", math.floor(milliseconds / 1000)) .. string.format(".%03d", milliseconds % 1000)
end

Date.__tostring = Date.rfc_3339

function Date.__eq(left, right)
  return left:timestamp() == right:timestamp()
end

function Date.__lt(left, right)
  return left:timestamp() < right:timestamp()
end

function Date.__sub(left, right)
  return left:timestamp() - right:timestamp()
end

-- Returns the date as it is written, and its offset from UTC in seconds.
function parse.rfc_3339(text)
  local fields = { text:match("^(%d%d%d%d)%-(%d%d)%-(%d%d)[Tt](%d%d):(%d%d):(%d%d%.?%d*)(.*)") }
  local zone = table.remove(fields)
  if not zone then
    return nil, "Invalid RFC 3339 timestamp"
  end
  local sign, hours, minutes = zone:match("^([+-])(%d%d):(%d%d)")
  local offset = sign and (sign .. "1") * (hours * 3600 + minutes * 60) or zone:find("^[Zz]") and 0 or nil
  return timetable.new(unpack(require("tidegate.pl.tablex").imap(tonumber, fields))), offset
end

function luatz.gmtime(seconds)
  return timetable.new_from_timestamp(seconds or luatz.time())
end

luatz.now = luatz.gmtime

return luatz
