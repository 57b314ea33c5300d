-- Treaty's barrier for Redis, version 1. Put this file in front of your script:
--
--   return treaty_barrier(function()
--     if tonumber(redis.call('GET', KEYS[2])) < 1 then return treaty_refuse('sold out') end
--     return redis.call('DECR', KEYS[2])
--   end)
--
-- KEYS[1] is treaty:{TAG}:barrier:GID:BRANCH and ARGV[1] is the operation. The
-- other keys and arguments are yours. The reply is an array: {"run", result},
-- {"duplicate", result}, {"empty"}, {"suspended"} or {"refused", reason}.
--
-- The key is a hash. Its fields and values are the columns `op` and `reason` of
-- the SQL barrier, and the field "OP result" has a result in MessagePack.
-- docs/reference/barrier.md has the rules.

local redis, server, treaty_barrier, treaty_refuse = redis
do
  local real = redis
  local key, op = KEYS[1], ARGV[1]
  local ORIGIN = { cancel = 'try', compensate = 'action', rollback = 'action' }
  local REFUSAL = {}
  local WEEK = 604800

  -- Redis does not roll a script back, so the barrier must know whether work
  -- that failed has changed anything. A command that is not listed here counts
  -- as a write. The commands in CONDITIONAL changed nothing if their reply is empty.
  local READS = ' bitcount bitfield_ro bitpos dbsize dump echo exists expiretime geodist geohash'
    .. ' geopos georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists'
    .. ' hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hscan hstrlen'
    .. ' httl hvals info keys lcs lindex llen lpos lrange mget object pexpiretime pfcount ping'
    .. ' pttl randomkey scan scard sdiff sinter sintercard sismember smembers smismember sort_ro'
    .. ' srandmember sscan strlen substr sunion time touch ttl type xinfo xlen xpending xrange'
    .. ' xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember'
    .. ' zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore'
    .. ' zrevrank zscan zscore zunion '
  local CONDITIONAL = ' blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy del'
    .. ' expire expireat getdel getex hdel hsetnx linsert lmove lmpop lpop lpushx lrem move'
    .. ' msetnx persist pexpire pexpireat pfadd renamenx rpop rpoplpush rpushx sadd setnx smove'
    .. ' spop srem unlink xack xadd xdel xtrim zmpop zpopmax zpopmin zrem zremrangebylex'
    .. ' zremrangebyrank zremrangebyscore '
  -- `assigned`: an unconditional HSET or ZADD has run, perhaps with the values that were there.
  local working, marked, wrote, assigned = false, false, false, false

  local function is_error(reply)
    return type(reply) == 'table' and reply.err ~= nil
  end

  local function is_empty(reply)
    if type(reply) == 'table' then return next(reply.set or reply) == nil end
    return not reply or reply == 0 or reply == -1
  end

  -- Returns the set of the options of SET, ZADD or GEOADD, and the index after them.
  local function options_of(name, args)
    local options, i = {}, name == ' set ' and 3 or 2
    while args[i] do
      local word = string.lower(args[i])
      if name ~= ' set ' and not string.find(' nx xx gt lt ch incr ', ' ' .. word .. ' ', 1, true) then
        break
      end
      options[word], i = true, i + 1
    end
    return options, i
  end

  -- HSET and ZADD reply 0 also after an update, so their effect shows only in the values.
  -- Returns those of every second argument from `first`, or nil if they cannot be read.
  local function read_values(command, args, first)
    local values = {}
    for i = first, #args, 2 do
      values[i] = real.pcall(command, args[1], args[i])
      if is_error(values[i]) then return nil end
    end
    return cmsgpack.pack(values)
  end

  -- Runs a write command. Returns its reply, and whether it may have changed anything.
  local function write(call, name, command, ...)
    local args, options, reader, first = { ... }, {}, nil, nil
    if name == ' set ' or name == ' zadd ' or name == ' geoadd ' then
      options, first = options_of(name, args)
    end
    if name == ' hset ' then
      reader, first = 'HGET', 2
    elseif name == ' zadd ' and not (options.nx or options.ch or options.incr) then
      reader, first = 'ZSCORE', first + 1
    end
    local before = reader and read_values(reader, args, first)
    local reply = call(command, ...)

    if is_error(reply) then
      return reply, false
    elseif reader then
      assigned = assigned or next(options) == nil
      return reply, reply ~= 0 or not before or before ~= read_values(reader, args, first)
    elseif name == ' setbit ' then
      return reply, reply ~= tonumber(args[3])
    elseif options.get then -- the reply is the old value
      return reply, not (options.nx and reply or options.xx and not reply)
    end
    local conditional = name == ' set ' or options.nx or options.ch or options.incr
      or string.find(CONDITIONAL, name, 1, true)
    return reply, not (conditional and is_empty(reply))
  end

  local function tracked(call)
    return function(command, ...)
      local name = ' ' .. string.lower(tostring(command)) .. ' '
      if string.find(READS, name, 1, true) then return call(command, ...) end
      if not working then
        error('treaty barrier:' .. name .. 'must be called inside treaty_barrier()', 0)
      end
      -- The mark comes before the first write. If Redis rejects it (out of
      -- memory, ACL, replica), the work has not changed anything.
      if not marked then
        real.call('HSET', key, op, 'partial')
        marked = true
      end
      if wrote then return call(command, ...) end
      local reply
      reply, wrote = write(call, name, command, ...)
      return reply
    end
  end

  -- The rest of the script sees these in place of the globals. `server` is
  -- Valkey's name for `redis`.
  redis = setmetatable({ call = tracked(real.call), pcall = tracked(real.pcall) },
    { __index = real })
  server = redis

  local function fail(text)
    return real.error_reply('ERR treaty barrier ' .. tostring(key) .. ': ' .. text)
  end

  local function fail_partial(field, cause)
    return fail(field .. ' stopped after it had written' .. cause .. '. Undo its writes and HDEL'
      .. ' the field ' .. field .. ', or complete them and HSET it to ' .. field)
  end

  -- A delivery's operation is `action` too, but its BRANCH is a 64-bit branch id,
  -- whereas a saga numbers its tasks in 32 bits.
  local function may_be_saga_step()
    return tonumber(string.match(key, ':(%d+)#?%d*$') or 0) < 2 ^ 32
  end

  -- A key whose loss would change an outcome has no expiry: that of a committed
  -- message, that of a try which waits for its confirm or cancel, and that of a
  -- saga step which can still be compensated, unless the script gives a time.
  local function set_expiry(rows, keep)
    if rows.msg == 'msg' or (rows.try == 'try' and not rows.confirm and not rows.cancel)
      or (rows.action == 'action' and may_be_saga_step()
        and not (keep or rows.compensate or rows.rollback)) then
      real.call('PERSIST', key)
    else
      real.call('EXPIRE', key, keep or WEEK)
    end
  end

  local function run(work, rows, keep)
    working = true
    local ok, result = pcall(work)
    working = false
    local refused = ok and type(result) == 'table' and result[REFUSAL]

    if ok and not refused and not is_error(result) then
      if wrote or assigned or op ~= 'msg' then
        if result == nil then
          real.call('HSET', key, op, op)
        else
          real.call('HSET', key, op, op, op .. ' result', cmsgpack.pack(result))
        end
        if op == 'confirm' then real.call('HSET', key, 'cancel', op) end
        rows[op] = op
        set_expiry(rows, keep)
        return { 'run', result }
      end
      -- Most likely `return 0` for "sold out", which must not send the message.
      result = 'the work wrote nothing; to refuse, return treaty_refuse(reason)'
    end
    local cause = refused or (is_error(result) and tostring(result.err)) or tostring(result)
    if wrote then
      real.call('PERSIST', key)
      return fail_partial(op, ' (' .. cause .. ')')
    end
    if refused and op == 'msg' then
      -- The sender aborts the message now, so no repetition may succeed.
      real.call('HSET', key, op, 'rollback')
      real.call('EXPIRE', key, keep or WEEK)
    elseif marked then
      real.call('HDEL', key, op)
    end
    return refused and { 'refused', refused } or fail(op .. ' failed and changed nothing: ' .. cause)
  end

  treaty_refuse = function(reason)
    return { [REFUSAL] = tostring(reason or 'refused') }
  end

  -- keep: seconds until the key expires, or nil; see set_expiry().
  -- options: { require_try = true } refuses a confirm without a try.
  treaty_barrier = function(work, keep, options)
    keep = keep and (tonumber(keep) or 0)
    if not key or not string.find(key, '^treaty:{[^{}]+}:barrier:[!-~]+:[^: ]+$') then
      return fail('KEYS[1] must be treaty:{TAG}:barrier:GID:BRANCH')
    elseif not op or #op > 45 or not string.find(op, '^[!-~]+$') or op == 'partial' then
      return fail('ARGV[1] must be the operation, such as try, cancel or msg')
    elseif op == 'msg' and string.sub(key, -3) ~= ':00' then
      return fail('the BRANCH of a message must be 00, where the check-back looks for it')
    elseif type(work) ~= 'function' or keep and (keep < 1 or keep > 2e9 or keep % 1 ~= 0) then
      return fail('call treaty_barrier(function() ... end) with optional whole seconds to keep')
    end

    local reply = real.call('HGETALL', key)
    local rows = reply.map or {} -- a map after redis.setresp(3), otherwise an array
    for i = 1, #reply, 2 do rows[reply[i]] = reply[i + 1] end
    for field, reason in pairs(rows) do
      if reason == 'partial' then return fail_partial(field, '') end
    end
    if rows[op] == op then
      real.call('HSET', key, op, op) -- so that a WAIT after this call covers the first call
      local result = rows[op .. ' result']
      return { 'duplicate', result and cmsgpack.unpack(result) }
    elseif rows[op] or (op == 'confirm' and rows.cancel == 'cancel') then
      return { 'suspended' }
    elseif op == 'confirm' and options and options.require_try and not rows.try then
      return { 'refused', 'the branch has no successful try to confirm' }
    end
    local origin = ORIGIN[op]
    if origin and not rows[origin] then
      real.call('HSET', key, origin, op, op, op)
      rows[origin], rows[op] = op, op
      set_expiry(rows, keep)
      return { 'empty' }
    end
    return run(work, rows, keep)
  end
end
