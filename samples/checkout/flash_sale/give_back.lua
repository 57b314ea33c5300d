-- Returns the item of a cancelled order to stock. Runs behind barrier.lua,
-- which alone prevents a repeated delivery from returning it twice.
local stock, log = KEYS[2], KEYS[4]
local xid, buyer = ARGV[2], ARGV[3]

return treaty_barrier(function()
  redis.call('RPUSH', log, 'returned ' .. xid .. ' ' .. buyer)
  return redis.call('INCR', stock)
end)
