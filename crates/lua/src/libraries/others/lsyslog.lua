-- `lsyslog`: messages for the system's log, which are sent to its socket.

local socket = require "socket"

local SOCKET = "unix:/dev/log"

local lsyslog = {}

for number, name in ipairs { "EMERG", "ALERT", "CRIT", "ERR", "WARNING", "NOTICE", "INFO", "DEBUG" } do
  lsyslog["LOG_" .. name] = number - 1
end
local FACILITIES = {
  "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP",
}
for number, name in ipairs(FACILITIES) do
  lsyslog["FACILITY_" .. name] = (number - 1) * 8
end
for number = 0, 7 do
  lsyslog["FACILITY_LOCAL" .. number] = (16 + number) * 8
end

local sender, facility

function lsyslog.open(name, new_facility)
  sender, facility = name, new_facility
end

function lsyslog.close()
  sender, facility = nil, nil
end

-- As with the C library, a message that cannot be delivered is dropped.
function lsyslog.log(level, message)
  local priority = (facility or lsyslog.FACILITY_USER) + level
  local line = ("<%d>%s %s: %s"):format(priority, os.date("%b %e %H:%M:%S"), sender or "tidegate", message)
  local udp = socket.udp()
  udp:settimeout(0.1)
  udp:sendto(line, SOCKET)
  udp:close()
end

return lsyslog
