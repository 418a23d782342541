-- Moves a temporary key to a merging key of a site, which refuses RESTORE and RENAME.
-- ARGV has 1 to replace an existing key, the expiry time or 0, and optionally the temporary key's dump.
-- An error does not undo a script's writes, so all checks precede the first write to the merging key.

local temporary, key = KEYS[1], KEYS[2]
local replace, expires_at, payload = ARGV[1] == '1', ARGV[2], ARGV[3]
local MAX_VALUE_BYTES = 8 * 1024 * 1024

local function refusal(what)
  return redis.error_reply('MERGING a merging key cannot hold ' .. what)
end

-- `items` alternates names and values if `step` is 2.
local function copy_collection(items, step, add)
  redis.call('DEL', key)
  for i = 1, #items, step do
    add(items[i], items[i + 1])
  end
end

-- Returns an error reply, or nil.
local function copy(kind)
  if kind == 'string' then
    redis.call('SET', key, redis.call('GET', temporary))
  elseif kind == 'set' then
    copy_collection(redis.call('SMEMBERS', temporary), 1, function(member)
      redis.call('SADD', key, member)
    end)
  elseif kind == 'zset' then
    local members = redis.call('ZRANGE', temporary, 0, -1, 'WITHSCORES')
    copy_collection(members, 2, function(member, score)
      redis.call('ZADD', key, score, member)
    end)
  elseif kind == 'hash' then
    local fields = redis.call('HGETALL', temporary)
    for i = 1, #fields, 2 do
      if redis.call('HPEXPIRETIME', temporary, 'FIELDS', 1, fields[i])[1] ~= -1 then
        return refusal('a field with a TTL')
      elseif #fields[i + 1] > MAX_VALUE_BYTES then
        return refusal('a field of more than 8 MiB')
      end
    end
    copy_collection(fields, 2, function(field, value)
      redis.call('HSET', key, field, value)
    end)
  elseif kind == 'none' then
    return redis.error_reply('ERR no such key')
  else
    return refusal('a ' .. kind)
  end
end

if not replace and redis.call('EXISTS', key) == 1 then
  return redis.error_reply('BUSYKEY the key exists')
end
if payload then
  redis.call('RESTORE', temporary, 0, payload, 'REPLACE')
end
local failure = copy(redis.call('TYPE', temporary).ok)
if not failure and expires_at ~= '0' then
  redis.call('PEXPIREAT', key, expires_at)
end
redis.call('UNLINK', temporary)
return failure or redis.status_reply('OK')
