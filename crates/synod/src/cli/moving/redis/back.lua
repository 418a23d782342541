-- Runs the commands in ARGV. Each is preceded by the number of its words.
local at = 1
while at <= #ARGV do
  local last = at + tonumber(ARGV[at])
  local reply = redis.pcall(unpack(ARGV, at + 1, last))
  if type(reply) == 'table' and reply.err then
    return redis.error_reply(reply.err .. ' (' .. ARGV[at + 1] .. ' ' .. ARGV[at + 2] .. ')')
  end
  at = last + 1
end
