-- The uses of patterns that keep state or call the script. Rust never calls back into Lua, so its frames
-- cannot pile up on the thread's stack.

local inner = ...
local type, error, sub, concat = type, error, string.sub, table.concat
local scan, gsub, expect = inner.scan, inner.gsub, inner.expect

local function text_of(value, at, name)
  if type(value) == 'number' then return tostring(value) end
  expect(value, 'string', at, name)
  return value
end

function string.gmatch(text, pattern)
  text, pattern = text_of(text, 1, 'gmatch'), text_of(pattern, 2, 'gmatch')
  -- Here it is no anchor.
  if sub(pattern, 1, 1) == '^' then pattern = '%' .. pattern end
  local from = 0
  local function advance(start, stop, ...)
    if not start then return end
    from = stop > start and stop or stop + 1
    return ...
  end
  return function() return advance(scan(text, pattern, from)) end
end
string.gfind = string.gmatch

local function look_up(source, start, stop, ...)
  if not start then return end
  if type(source) == 'table' then return start, stop, source[(...)] end
  return start, stop, (source(...))
end

function string.gsub(text, pattern, source, most)
  if type(source) ~= 'function' and type(source) ~= 'table' then
    return gsub(text, pattern, source, most)
  end
  text, pattern = text_of(text, 1, 'gsub'), text_of(pattern, 2, 'gsub')
  most = most == nil and #text + 1 or tonumber(most) or expect(most, 'number', 4, 'gsub')
  if most > 1 and sub(pattern, 1, 1) == '^' then most = 1 end
  local parts, copied, from, matches = {}, 0, 0, 0
  while matches + 1 <= most do
    local start, stop, value = look_up(source, scan(text, pattern, from))
    if not start then break end
    if value then
      local kind = type(value)
      if kind ~= 'string' and kind ~= 'number' then error('invalid replacement value (a ' .. kind .. ')') end
      parts[#parts + 1] = sub(text, copied + 1, start)
      parts[#parts + 1] = value
      copied = stop
    end
    from, matches = stop > start and stop or stop + 1, matches + 1
  end
  parts[#parts + 1] = sub(text, copied + 1)
  return concat(parts), matches
end
