-- What keeps a script inside: it cannot catch a halt, load bytecode, or change what another will see.
-- A read-only table is an empty one that stands for its contents, which no script ever gets hold of.

local inner = ...
local type, error, pcall, next, pairs = type, error, pcall, next, pairs
local rawget, rawset, setmetatable = rawget, rawset, setmetatable
local contents, refuse, caught, expect = inner.contents, inner.refuse, inner.caught, inner.expect

-- These reach files, other functions' environments, or finalizers, which run without the hook.
print, dofile, loadfile, getfenv, setfenv, newproxy = nil

local hidden = {}
contents[hidden] = {}
setmetatable(hidden, { __newindex = refuse, __metatable = hidden })

function inner.read_only(content)
  local meta = { __index = content, __newindex = refuse, __metatable = hidden }
  local front = setmetatable({}, meta)
  contents[front] = content
  return front, meta
end

function _G.rawset(target, key, value)
  if contents[target] then refuse() end
  return rawset(target, key, value)
end

function _G.setmetatable(target, ...)
  if contents[target] then refuse() end
  return setmetatable(target, ...)
end

function _G.rawget(target, key) return rawget(contents[target] or target, key) end

local function next_of(target, after)
  local key, value = next(contents[target] or target, after)
  if after == nil then inner.pay_for_first(target, key) end
  if key == nil then return nil end
  return key, value
end
_G.next = next_of

function _G.pairs(target)
  if contents[target] then return next_of, target, nil end
  return pairs(target)
end

local function checked(is_done, ...)
  if is_done then return true, ... end
  return false, caught((...))
end

-- As in Redis, `pcall` gives a command's error as a string, and the other ways of catching as a table.
local function flattened(is_done, ...)
  if is_done then return true, ... end
  local failure = caught((...))
  if type(failure) == 'table' and type(failure.err) == 'string' then return false, failure.err end
  return false, failure
end

function _G.pcall(...) return flattened(pcall(...)) end

-- The handler runs after the unwinding: before it, the hook is off if the error was the hook's.
local function handled(handler, is_done, ...)
  if is_done then return true, ... end
  local is_handled, result = checked(pcall(handler, caught((...))))
  if is_handled then return false, result end
  return false, 'error in error handling'
end

inner.pcall, inner.xpcall = pcall, xpcall

function _G.xpcall(body, handler) return handled(handler, pcall(body)) end

local create, resume = coroutine.create, coroutine.resume

function coroutine.resume(...) return checked(resume(...)) end

local function raised(is_done, ...)
  if is_done then return ... end
  error(caught((...)), 0)
end

function coroutine.wrap(body)
  local thread = create(body)
  return function(...) return raised(resume(thread, ...)) end
end

function _G.loadstring(source, name)
  local is_done, result = checked(pcall(inner.loadstring, source, name or source, inner.globals))
  if is_done then return result end
  return nil, result
end

local function read_all(reader)
  local parts = {}
  for part in function() return reader() end do
    if part == '' then break end
    parts[#parts + 1] = part
  end
  return table.concat(parts)
end

function _G.load(reader, name)
  expect(reader, 'function', 1, 'load')
  local is_done, source = checked(pcall(read_all, reader))
  if is_done then return loadstring(source, name or '=(load)') end
  return nil, source
end
