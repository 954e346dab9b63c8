-- `kong.tools.queue`: entries wait in the worker, and a timer gives them to a handler in batches.

local Queue = {}

local DEFAULTS = {
  max_batch_size = 1,
  max_coalescing_delay = 1,
  max_entries = 10000,
  max_retry_time = 60,
  initial_retry_delay = 0.01,
  max_retry_delay = 60,
}

-- How often a timer that waits for a full batch looks at its queue, in seconds.
local POLL_SECONDS = 0.05

-- The queues that have entries or a running timer, by name. The entries are at `first` to `last`.
local queues = {}

local function option(options, name)
  return tonumber(options[name]) or DEFAULTS[name]
end

local function count(queue)
  return queue and queue.last - queue.first + 1 or 0
end

local function size_of(entry)
  return type(entry) == "string" and #entry or 0
end

local function take(queue)
  local entry = queue[queue.first]
  queue[queue.first], queue.first, queue.bytes = nil, queue.first + 1, queue.bytes - size_of(entry)
  return entry
end

local function has_room(queue, options, entry)
  local bytes_max = option(options, "max_bytes") or math.huge
  return count(queue) < option(options, "max_entries") and (queue and queue.bytes or 0) + size_of(entry) <= bytes_max
end

local function deliver(queue, batch)
  local options, start = queue.options, ngx.now()
  local delay = option(options, "initial_retry_delay")
  while true do
    local ran, ok, message = pcall(queue.handler, queue.configuration, batch)
    if ran and ok then
      return
    end
    kong.log.warn("queue ", options.name, ": handler could not process entries: ", tostring(ran and message or ok))
    if ngx.now() - start >= option(options, "max_retry_time") or ngx.worker.exiting() then
      kong.log.err("queue ", options.name, ": could not send entries; ", #batch, " queue entries were lost")
      return
    end
    ngx.sleep(math.min(delay, option(options, "max_retry_delay")))
    delay = delay * 2
  end
end

-- Delivers one batch. Each batch has a timer of its own, and so a time limit of its own.
local function process(is_stopping, queue)
  local batch, batch_size = {}, option(queue.options, "max_batch_size")
  local deadline = ngx.now() + option(queue.options, "max_coalescing_delay")
  while count(queue) < batch_size and ngx.now() < deadline and not (is_stopping or ngx.worker.exiting()) do
    ngx.sleep(math.min(POLL_SECONDS, math.max(deadline - ngx.now(), 0.001)))
  end
  for index = 1, math.min(count(queue), batch_size) do
    batch[index] = take(queue)
  end
  if queue.dropped > 0 then
    kong.log.err("queue ", queue.options.name, " is full; ", queue.dropped, " old entries were dropped")
    queue.dropped = 0
  end
  deliver(queue, batch)
  if count(queue) == 0 then
    queues[queue.options.name] = nil
  elseif not ngx.timer.at(0, process, queue) then
    return process(is_stopping, queue)
  end
end

function Queue.get_plugin_params(plugin_name, configuration, name)
  local options = require("tidegate.pl.tablex").copy(configuration.queue or {})
  options.name = options.name or name or configuration.__plugin_id or plugin_name
  options.log_tag = plugin_name .. " plugin"
  options.max_batch_size = tonumber(configuration.queue_size) or options.max_batch_size
  options.max_coalescing_delay = tonumber(configuration.flush_timeout) or options.max_coalescing_delay
  return options
end

function Queue.exists(name)
  return queues[name] ~= nil
end

function Queue.is_full(options)
  return count(queues[options.name]) >= option(options, "max_entries")
end

function Queue.can_enqueue(options, entry)
  return has_room(queues[options.name], options, entry)
end

-- `handler` gets `configuration` and a list of entries, and returns true, or false and a message to be called again.
-- In a full queue, the oldest entries give way.
function Queue.enqueue(options, handler, configuration, entry)
  assert(type(options.name) == "string", "arg #1 (queue_conf) must include a name")
  if entry == nil then
    return nil, "entry must be a non-nil Lua value"
  elseif not has_room(nil, options, entry) then
    return nil, "entry is larger than max_bytes of the queue"
  end
  local queue = queues[options.name]
  if not queue then
    queue = { first = 1, last = 0, bytes = 0, dropped = 0 }
    local started, message = ngx.timer.at(0, process, queue)
    if not started then
      return nil, message
    end
    queues[options.name] = queue
  end
  queue.options, queue.handler, queue.configuration = options, handler, configuration
  while not has_room(queue, options, entry) do
    take(queue)
    queue.dropped = queue.dropped + 1
  end
  queue.last, queue.bytes = queue.last + 1, queue.bytes + size_of(entry)
  queue[queue.last] = entry
  return true
end

return Queue
