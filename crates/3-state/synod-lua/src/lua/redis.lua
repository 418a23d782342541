-- The tables `redis` and `server`: as a running script sees them, and as a library does while it is loaded.

local inner = ...
local type, select, error, ask = type, select, error, inner.ask

-- More words go to the host in a table: Rust can hold fewer values at once than `unpack` gives.
local MAX_LOOSE_WORDS = 1000

local function fail(why) error({ err = 'ERR ' .. why }) end

-- Nothing below the server writes a log, so the message is checked and dropped.
local function log(...)
  if select('#', ...) < 2 then fail('server.log() requires two arguments or more.') end
  local level = tonumber((...)) or fail('First argument must be a number (log level).')
  if level < 0 or level > 3 then fail('Invalid log level.') end
end

local function common()
  return {
    log = log, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REDIS_VERSION = '7.2.4', REDIS_VERSION_NUM = 0x070204,
    SERVER_NAME = 'valkey', VALKEY_VERSION = '9.1.0', VALKEY_VERSION_NUM = 0x090100,
  }
end

redis = common()
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3

local function asking(is_check, raises)
  return function(...)
    local count, value, is_error = select('#', ...)
    if count > MAX_LOOSE_WORDS then
      value, is_error = ask(is_check, inner.is_resp3, count, { ... })
    else
      value, is_error = ask(is_check, inner.is_resp3, nil, ...)
    end
    if is_error == nil then return { ok = 'OK' } end
    if is_error and raises then error(value) end
    return value
  end
end

redis.call, redis.pcall, redis.acl_check_cmd = asking(false, true), asking(false, false), asking(true, true)

function redis.setresp(...)
  if select('#', ...) ~= 1 then fail('server.setresp() requires one argument.') end
  local version = tonumber((...))
  if version ~= 2 and version ~= 3 then fail('RESP version must be 2 or 3.') end
  inner.is_resp3 = version == 3
end

-- All effects are replicated whatever is asked for, or replicas would differ.
function redis.set_repl(...)
  if select('#', ...) ~= 1 then fail('server.set_repl() requires one argument.') end
  local flags = tonumber((...)) or 0
  if flags < 0 or flags > 3 then
    fail('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
  end
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then fail('wrong number of arguments') end
  return inner.sha1hex(...)
end

local function misuse(...)
  if select('#', ...) ~= 1 or type((...)) ~= 'string' then
    return { err = 'ERR wrong number or type of arguments' }
  end
end

function redis.status_reply(...) return misuse(...) or { ok = (...) } end

local function with_code(text)
  if text:sub(1, 1) == '-' then text = text:sub(2) end
  local code, message = text:match('^([^ ]*) (.*)')
  return (code or 'ERR') .. ' ' .. (message or text):match('^[\r\n]*(.-)[\r\n]*$')
end

function redis.error_reply(...) return misuse(...) or { err = with_code(...) } end

if inner.runs_scripts then
  function redis.replicate_commands() return true end
  function redis.breakpoint() return false end
  function redis.debug() end
end

local FIELDS = { function_name = 'string', description = 'string', callback = 'function', flags = 'table' }

local function named(given)
  if type(given) ~= 'table' then
    fail('calling server.register_function with a single argument is only applicable to Lua table '
      .. '(representing named arguments).')
  end
  local fields = { flags = {} }
  for key, value in pairs(given) do
    if type(key) ~= 'string' then
      fail('named argument key given to server.register_function is not a string')
    end
    local field = key:lower()
    local wanted = FIELDS[field] or fail('unknown argument given to server.register_function')
    if type(value) == wanted then
      fields[field] = value
    elseif field == 'flags' then
      fail('flags argument to server.register_function must be a table representing function flags')
    else
      fail(field .. ' argument given to server.register_function must be a ' .. wanted)
    end
  end
  if not fields.function_name then fail('server.register_function must get a function name argument') end
  if not fields.callback then fail('server.register_function must get a callback argument') end
  return fields
end

local function positional(name, callback)
  if type(name) == 'number' then name = tostring(name) end
  if type(name) ~= 'string' then fail('first argument to server.register_function must be a string') end
  if type(callback) ~= 'function' then
    fail('second argument to server.register_function must be a function')
  end
  return { function_name = name, callback = callback, flags = {} }
end

inner.loading_redis = common()

function inner.loading_redis.register_function(...)
  local list = inner.registered or fail('server.register_function can only be called on FUNCTION LOAD command')
  local read = ({ named, positional })[select('#', ...)]
  if not read then fail('wrong number of arguments to server.register_function') end
  local fields = read(...)
  local name = fields.function_name:lower()
  if list[name] then fail('Function already exists in the library') end
  list[#list + 1], list[name] = fields, true
end

-- Valkey's name for the same API.
server = redis
