-- `kong.tools.sandbox`: runs code from a config as `untrusted_lua` allows, in the sandbox of `pre-function`.
local _, internal = ...

local access, requires, granted = internal.sandbox_policy()
local of_functions = require "tidegate.sandbox"

local configuration = {
  enabled = access ~= "off",
  sandbox_enabled = access == "sandbox",
  err_msg = "loading of untrusted Lua code disabled because 'untrusted_lua' config option is set to 'off'",
  requires = {},
  env_vars = table.clone(granted),
  -- Only what the settings add to the sandbox.
  environment = of_functions.granted_globals(requires, granted),
}
for _, name in ipairs(requires) do
  configuration.requires[name] = true
end

local sandbox = { configuration = configuration }

-- Compiles code. `options.env` has further globals for it.
function sandbox.sandbox(code, options)
  if not configuration.enabled then
    error(configuration.err_msg, 2)
  end
  options = options or {}
  local globals = of_functions.globals_with(options.env or {}, access == "on", requires, granted)
  return assert(load(code, options.chunk_name, "t", globals))
end

local function compile(code, options)
  local is_valid, result = pcall(sandbox.sandbox, code, options)
  return is_valid and result, not is_valid and "Error parsing function: " .. result or nil
end

-- Checks the syntax of code, without running it.
function sandbox.validate_safe(code, options)
  local chunk, problem = compile(code, options)
  return chunk and true, problem
end

-- Runs code, and returns the function that it has to return.
function sandbox.validate_function(code, options)
  local chunk, problem = compile(code, options)
  if not chunk then
    return false, problem
  end
  local has_run, result = pcall(chunk)
  if has_run and type(result) == "function" then
    return result
  end
  return false, has_run and "Bad return value from function, expected function type, got " .. type(result) or result
end

function sandbox.validate(code, options)
  local result, problem = sandbox.validate_function(code, options)
  return result and true, problem
end

function sandbox.parse(code, options)
  return assert(sandbox.validate_function(code, options))
end

return sandbox
