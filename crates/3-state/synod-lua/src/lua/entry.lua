-- Seals the globals, and is where every run begins. A halt can end a run anywhere, so each begins by
-- setting all that it depends on.

local inner = ...
local xpcall, read_only, caught = inner.xpcall, inner.read_only, inner.caught
local runs_scripts, select = inner.runs_scripts, select

local strict = {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
}

local running = setmetatable({}, strict)
for name, value in pairs(_G) do
  if value ~= _G then running[name] = type(value) == 'table' and read_only(value) or value end
end

local loading_redis = read_only(setmetatable(inner.loading_redis, strict))
local loading = setmetatable({
  redis = loading_redis,
  server = loading_redis,
  ['(weigh)'] = running['(weigh)'],
  ['(joined)'] = running['(joined)'],
  ['(count)'] = running['(count)'],
}, strict)

local globals, view = read_only(running)
running._G, inner.globals = globals, globals
getmetatable('').__metatable = read_only({ __index = running.string })

-- It runs before the unwinding, perhaps with the hook off, and so calls nothing of the script's.
local place
local function locate(failure)
  local is_done, result = inner.pcall(caught, failure)
  if not is_done then return failure end
  place = inner.place()
  return result
end

local function message_of(failure)
  failure = caught(failure)
  if type(failure) ~= 'table' then return 'ERR ' .. tostring(failure) end
  local message = rawget(failure, 'err')
  return type(message) == 'string' and message or 'ERR unknown error'
end

-- Gives true, the result and whether RESP3 was chosen; or false, a message and a place.
-- It takes the count of keys and all words, or nil and two tables.
function inner.run(code, count, ...)
  inner.is_resp3, inner.registered, view.__index, place = false, false, running, nil
  local keys, args = ...
  if count == 1 then
    keys, args = { keys }, { select(2, ...) }
  elseif count then
    keys, args = { ... }, { select(count + 1, ...) }
    for at = #keys, count + 1, -1 do keys[at] = nil end
  end
  local is_done, result
  if runs_scripts then
    running.KEYS, running.ARGV = keys, args
    is_done, result = xpcall(code, locate)
    running.KEYS, running.ARGV = false, false
  else
    is_done, result = xpcall(function() return code(keys, args) end, locate)
  end
  if is_done then return true, result, inner.is_resp3 end
  return false, message_of(result), place
end

-- Gives the list of a library's functions, or a message.
function inner.register(code)
  inner.registered, view.__index = {}, loading
  local is_done, failure = xpcall(code, locate)
  return is_done and inner.registered or message_of(failure)
end
