-- Makes Lua's own functions pay for the time that they spend in C, where the hook does not count.
-- The originals keep their names as locals, because Lua's errors name a function after its variable.

local inner = ...
local type, select, error, next, rawget = type, select, error, next, rawget
local tonumber, tostring, unpack, gcinfo = tonumber, tostring, unpack, gcinfo
local settle, pay_for_long = inner.settle, inner.pay_for_long

-- Calling the meter has its own cost, so small amounts are gathered.
local MAX_OWED = 20000
local FREE_BYTES = 64
-- As in `chains.rs`.
local LONG_BYTES = 32
local MAX_INDEX = 2 ^ 31 - 2
local MAX_RESULTS = 8000
-- Steps for a value moved on the stack, for one moved in a table, and for a call of C's printf.
local SLOT, ELEMENT, PRINT = 8, 10, 200

local owed = 0
local function spend(steps)
  owed = owed + steps
  if owed > MAX_OWED then
    steps, owed = owed, 0
    settle(steps)
  end
end

local function weigh(value)
  if type(value) == 'string' and #value > FREE_BYTES then spend(#value / 4) end
  return value
end

local function count(...)
  spend(select('#', ...) * SLOT)
  return ...
end

-- Some of its parts may have been numbers.
local function joined(value)
  if type(value) == 'string' and #value >= LONG_BYTES then
    pay_for_long(value)
    spend(#value / 16)
  end
  spend(4 * PRINT)
end

_G['(weigh)'], _G['(count)'], _G['(joined)'] = weigh, count, joined

-- Whoever empties a table by taking its first key again and again makes Lua pass ever more empty slots.
local draining, taken = setmetatable({}, { __mode = 'v' }), 0
function inner.pay_for_first(list, key)
  if not rawequal(list, draining.list) then taken = 0 end
  if not rawequal(key, draining.key) then taken = taken + 1 end
  draining.list, draining.key = list, key
  spend(taken * 2)
  if key == nil then taken = 0 end
end

local function bad(at, name, why)
  error('bad argument #' .. at .. " to '" .. name .. "' (" .. why .. ')')
end

local function expect(value, wanted, at, name)
  if type(value) ~= wanted then bad(at, name, wanted .. ' expected, got ' .. type(value)) end
end
inner.bad, inner.expect = bad, expect

-- C cuts indices to 32 bits, and then overflows in reckoning with them (CVE-2025-46817).
local function index(value, at, name)
  local number = tonumber(weigh(value))
  if not number then expect(value, 'number', at, name) end
  if not (number >= -MAX_INDEX and number <= MAX_INDEX) then bad(at, name, 'out of range') end
  return number
end

function _G.unpack(list, first, last)
  expect(list, 'table', 1, 'unpack')
  first = first == nil and 1 or index(first, 2, 'unpack')
  last = last == nil and #list or last
  if (tonumber(weigh(last)) or first) - first >= MAX_RESULTS then error('too many results to unpack') end
  last = index(last, 3, 'unpack')
  if last > first then spend((last - first) * ELEMENT) end
  -- Arguments count against the same limit as results.
  if first == 1 and last == #list then return unpack(list) end
  return unpack(list, first, last)
end

function _G.tonumber(value, base)
  if type(value) == 'string' then spend(#value * SLOT) end
  return tonumber(value, base)
end

function _G.tostring(value)
  spend(PRINT)
  return tostring(value)
end

-- The collector's pace is the meter's matter: its settings are accepted and change nothing.
local SETTINGS = { stop = 0, restart = 0, setpause = 200, setstepmul = 200 }
function _G.collectgarbage(option)
  if option == 'count' then return gcinfo() end
  if option == nil or option == 'collect' or option == 'step' then
    settle(0)
    inner.collect()
    return option == 'step' or 0
  end
  return SETTINGS[option] or bad(1, 'collectgarbage', "invalid option '" .. tostring(option) .. "'")
end

local sub, byte, format, dump = string.sub, string.byte, string.format, string.dump

function string.sub(text, first, last)
  local part = sub(text, first, last)
  if #part >= LONG_BYTES then pay_for_long(part) end
  return part
end

function string.byte(text, first, last)
  if last == nil then return byte(text, first) end
  return count(byte(text, first, last))
end

function string.format(pattern, ...)
  spend(select('#', ...) * PRINT + (type(pattern) == 'string' and #pattern * 4 or 0))
  local text = format(pattern, ...)
  spend(#text * 4)
  if #text >= LONG_BYTES then pay_for_long(text) end
  return text
end

function string.dump(callback)
  local code = dump(callback)
  spend(#code * 4)
  return code
end

local insert, remove, sort = table.insert, table.remove, table.sort

-- Keyed by the read-only tables, of which `guards.lua` tells. C writes past their metatables.
local contents = {}
local function refuse() error('Attempt to modify a readonly table') end
inner.contents, inner.refuse = contents, refuse

local function pay_for_shift(list, position, name)
  expect(list, 'table', 1, name)
  local moved = #list - index(position, 2, name)
  if moved > 0 then spend(moved * ELEMENT) end
end

function table.insert(list, ...)
  if contents[list] then refuse() end
  if select('#', ...) == 2 then pay_for_shift(list, (...), 'insert') end
  insert(list, ...)
end

function table.remove(list, position)
  if position ~= nil then pay_for_shift(list, position, 'remove') end
  return remove(list, position)
end

local function ascending(a, b)
  if type(a) == 'string' and #a > FREE_BYTES then spend(#a / 4) end
  return a < b
end

-- Every comparison runs some Lua, even if the order is a function of C.
function table.sort(list, order)
  if order == nil then return sort(list, ascending) end
  expect(order, 'function', 2, 'sort')
  sort(list, function(a, b) return order(a, b) end)
end

function table.maxn(list)
  expect(list, 'table', 1, 'maxn')
  local most = 0
  for key in next, list do
    if type(key) == 'number' and key > most then most = key end
  end
  return most
end

function table.foreach(list, visit)
  for key, value in pairs(list) do
    local result = visit(key, value)
    if result ~= nil then return result end
  end
end

function table.foreachi(list, visit)
  expect(list, 'table', 1, 'foreachi')
  for at = 1, #list do
    local result = visit(at, rawget(list, at))
    if result ~= nil then return result end
  end
end
