"""
Define the Lua script that performs the Redis backend's atomic operations.

The script stores, compares, orders and claims entries, but never parses or merges them. Its keys begin with the queue's
name in braces, so that Redis Cluster keeps them on one node:

    format                      the format version, written with the first entry; without it, the version is 1
    queues                      `[resource, controller]` of each queue
    entries:QUEUE               the queued entries by UID, as "PRIORITY STORED DUE TEXT", with times in microseconds
    0:QUEUE 1:QUEUE 2:QUEUE     the UIDs of each priority, by due time
    blocked:QUEUE               the UIDs whose objects are claimed, kept apart so that `take` need not skip them
    failed:QUEUE                the UIDs whose entries have had a failure; listing them removes the outdated ones
    held:RESOURCE               the claims by UID, as four lines: token, expiry, `[controller, holder]`, entry
    token                       the last issued token
    identity                    a random value, set by the first client
    operator                    the name of the first operator that has used the queue
    news                        the channel: "DUE QUEUE" of the earliest entry that a call has made available
"""

FORMAT = 1
"""The version of the queue's storage format in Redis, which the module docstring describes."""

UNKNOWN_FORMAT = "UNKNOWNFORMAT"
"""The error code that the Lua script returns if the queue in Redis has another storage format version."""

SCRIPT = f"local FORMAT, UNKNOWN_FORMAT = '{FORMAT}', '{UNKNOWN_FORMAT}'"
SCRIPT += r"""
local call, null = redis.call, cjson.null
local name, command, request = KEYS[1], ARGV[1], cjson.decode(ARGV[2])
local time = call('TIME')
local now = time[1] * 1000000 + time[2]

-- Checked in every call: during a rolling update, a newer release may migrate the queue while this client runs.
local format = call('GET', name .. ':format')
if (format or '1') ~= FORMAT then
  return redis.error_reply(UNKNOWN_FORMAT .. ' ' .. cjson.encode(string.sub(format or '1', 1, 20)))
end

local written = {}

-- Lua's default number format drops digits. Many entries of one call have the same times.
local function digits(number)
  if not written[number] then
    written[number] = string.format('%.0f', number)
  end
  return written[number]
end

-- The queues that this call uses, by resource and controller.
local queues = {}

local function queue(resource, controller)
  local of_resource = queues[resource] or {}
  queues[resource] = of_resource
  if not of_resource[controller] then
    local id = cjson.encode({resource, controller})
    local keys = {id = id, resource = resource, controller = controller}
    keys.entries, keys.blocked = name .. ':entries:' .. id, name .. ':blocked:' .. id
    keys.held, keys.failed = name .. ':held:' .. resource, name .. ':failed:' .. id
    for priority = 0, 2 do
      keys[priority] = name .. ':' .. priority .. ':' .. id
    end
    of_resource[controller] = keys
  end
  return of_resource[controller]
end

local all

local function all_queues()
  if not all then
    all = {}
    for _, id in ipairs(call('SMEMBERS', name .. ':queues')) do
      local q = queue(unpack(cjson.decode(id)))
      q.is_known = true
      all[#all + 1] = q
    end
  end
  return all
end

local function priority_and_due(entry)
  local priority, due = string.match(entry, '^(%d) %d+ (%d+) ')
  return tonumber(priority), tonumber(due)
end

-- An entry that is already in the sorted set `before` is moved to the right one.
local function line_up(q, uid, priority, due, before)
  local line = q[priority]
  if call('HEXISTS', q.held, uid) == 1 then
    line = q.blocked
  else
    q.news = math.min(q.news or due, due)
  end
  call('ZADD', line, due, uid)
  if before and before ~= line then
    call('ZREM', before, uid)
  end
end

local function has_failed(entry)
  return entry and string.find(entry, ',"e":', 1, true) and entry
end

-- Returns the stored entry instead, if it differs from the one that the client has seen.
local function store(q, uid, seen, entry)
  if seen == '' then
    if call('HSETNX', q.entries, uid, entry) == 0 then
      return call('HGET', q.entries, uid)
    end
  else
    local before = call('HGET', q.entries, uid) or ''
    if before ~= seen then
      return before
    end
    call('HSET', q.entries, uid, entry)
  end
  if has_failed(entry) then
    call('ZADD', q.failed, 0, uid)
  end
  if not format then
    format = FORMAT
    call('SET', name .. ':format', format)
  end
  if not q.is_known then
    call('SADD', name .. ':queues', q.id)
    q.is_known, all = true, nil
  end
end

local function held_until(resource, uid, token)
  local hold = call('HGET', name .. ':held:' .. resource, uid)
  if hold then
    local holds, till = string.match(hold, '^(%d+)\n(%d+)\n')
    return holds == token and tonumber(till), hold
  end
end

local function let_go(resource, uid)
  call('HDEL', name .. ':held:' .. resource, uid)
  for _, q in ipairs(all_queues()) do
    if q.resource == resource and call('ZREM', q.blocked, uid) == 1 then
      line_up(q, uid, priority_and_due(call('HGET', q.entries, uid)))
    end
  end
end

local commands = {}

-- Runs only the format check above.
function commands.check()
end

-- Each change releases a claim, stores an entry, or both. It is rejected if the claim is lost, or if the stored entry
-- differs from the one that the client merged with.
function commands.change(changes)
  local lost, outdated = {}, {}
  for index, change in ipairs(changes) do
    local hold, entry = change[1], change[2]
    if hold ~= null and not held_until(unpack(hold)) then
      lost[#lost + 1] = index
    else
      local q, waiting, due
      if entry ~= null then
        q = queue(entry[1], entry[2])
        local stored = entry[5] == 0 and now or entry[5]
        due = stored + entry[6]
        local text = entry[7] .. ' ' .. digits(stored) .. ' ' .. digits(due) .. ' ' .. entry[8]
        waiting = store(q, entry[3], entry[4], text)
      end
      if waiting then
        outdated[#outdated + 1] = {index, waiting}
      else
        if hold ~= null then
          let_go(hold[1], hold[2])
        end
        if entry ~= null then
          line_up(q, entry[3], entry[7], due, entry[4] ~= '' and q[priority_and_due(entry[4])])
        end
      end
    end
  end
  return lost, outdated
end

local function next_due(q, priorities)
  local first
  for _, priority in ipairs(priorities) do
    local found = call('ZRANGE', q[priority], 0, 0, 'WITHSCORES')
    while found[1] and call('HEXISTS', q.held, found[1]) == 1 do
      call('ZADD', q.blocked, found[2], found[1])
      call('ZREM', q[priority], found[1])
      found = call('ZRANGE', q[priority], 0, 0, 'WITHSCORES')
    end
    if found[1] then
      first = math.min(first or math.huge, found[2])
    end
  end
  return first and digits(first)
end

-- Returns the UIDs of up to `most` due entries of these priorities, the longest due first.
local function oldest(q, priorities, most)
  if #priorities == 1 then
    return call('ZRANGEBYSCORE', q[priorities[1]], '-inf', now, 'LIMIT', 0, most)
  end
  local one = call('ZRANGEBYSCORE', q[priorities[1]], '-inf', now, 'WITHSCORES', 'LIMIT', 0, most)
  local other = call('ZRANGEBYSCORE', q[priorities[2]], '-inf', now, 'WITHSCORES', 'LIMIT', 0, most)
  local uids, i, j = {}, 1, 1
  while #uids < most and (one[i] or other[j]) do
    if not other[j] or (one[i] and tonumber(one[i + 1]) <= tonumber(other[j + 1])) then
      uids[#uids + 1], i = one[i], i + 2
    else
      uids[#uids + 1], j = other[j], j + 2
    end
  end
  return uids
end

function commands.take(resource, controller, limit, holder, hold, low_limit)
  local q, holds = queue(resource, controller), {}
  local till = '\n' .. digits(now + hold) .. '\n' .. cjson.encode({controller, holder}) .. '\n'
  -- Greater than all earlier tokens, even if the data was lost.
  local token = math.max(call('GET', name .. ':token') or 0, now)
  local exhausted = {}

  -- Claims entries of these priorities until there are `total` claims.
  local function claim(priorities, total)
    while #holds < total do
      local uids = oldest(q, priorities, math.min(total - #holds, 1000))
      if #uids == 0 then
        for _, priority in ipairs(priorities) do
          exhausted[#exhausted + 1] = priority
        end
        return
      end
      local entries, taken = call('HMGET', q.entries, unpack(uids)), {}
      for index, uid in ipairs(uids) do
        local entry = entries[index]
        if entry and call('HSETNX', q.held, uid, digits(token + 1) .. till .. entry) == 1 then
          token = token + 1
          taken[#taken + 1] = uid
          holds[#holds + 1] = {uid, digits(token), entry}
        elseif entry then
          local _, due = priority_and_due(entry)
          call('ZADD', q.blocked, due, uid)
        end
      end
      for _, priority in ipairs(priorities) do
        call('ZREM', q[priority], unpack(uids))
      end
      if #taken > 0 then
        call('HDEL', q.entries, unpack(taken))
      end
    end
  end

  claim({0}, limit)
  if (low_limit or null) == null then
    claim({1}, limit)
    claim({2}, limit)
    exhausted = #holds < limit and exhausted or {}
  else
    claim({1, 2}, #holds + low_limit)
  end
  if #holds > 0 then
    call('SET', name .. ':token', digits(token))
  end
  return holds, next_due(q, exhausted) or null
end

function commands.extend(holds, time)
  local lost = {}
  for index, one in ipairs(holds) do
    local till, hold = held_until(unpack(one))
    if till and till > now then
      hold = string.gsub(hold, '\n%d+', '\n' .. digits(now + time), 1)
      call('HSET', name .. ':held:' .. one[1], one[2], hold)
    else
      lost[#lost + 1] = index
    end
  end
  return lost
end

-- Lists the claims, optionally of one resource and one object, up to a limit.
local function all_held(wanted, uid, limit, latest)
  local found, seen = {}, {}
  for _, q in ipairs(all_queues()) do
    if not seen[q.held] and (wanted == null or wanted == q.resource) then
      seen[q.held] = true
      local holds = uid == null and call('HGETALL', q.held) or {uid, call('HGET', q.held, uid)}
      for index = 2, #holds, 2 do
        if #found < limit and holds[index] and tonumber(string.match(holds[index], '\n(%d+)')) <= latest then
          found[#found + 1] = {q.resource, holds[index - 1], holds[index]}
        end
      end
    end
  end
  return found
end

function commands.expired()
  return all_held(null, null, math.huge, now)
end

function commands.record_operator(operator)
  call('SET', name .. ':operator', operator, 'NX')
  return call('GET', name .. ':operator')
end

function commands.cancel(places)
  for _, place in ipairs(places) do
    local q, uid = queue(place[1], place[2]), place[3]
    local entry = call('HGET', q.entries, uid)
    if entry then
      call('HDEL', q.entries, uid)
      call('ZREM', q[priority_and_due(entry)], uid)
      call('ZREM', q.blocked, uid)
    end
  end
end

local function first_entries(q, uid, limit)
  local found = {}
  if uid ~= null then
    local entry = call('HGET', q.entries, uid)
    local _, due = priority_and_due(entry or '')
    return {due and {due = due, uid = uid, q = q}}
  end
  for _, key in ipairs({q[0], q[1], q[2], q.blocked}) do
    local uids = call('ZRANGE', key, 0, limit - 1, 'WITHSCORES')
    for index = 1, #uids, 2 do
      found[#found + 1] = {due = tonumber(uids[index + 1]), uid = uids[index], q = q}
    end
  end
  return found
end

function commands.waiting(wanted, uid, limit)
  local found, entries = {}, {}
  for _, q in ipairs(all_queues()) do
    if wanted == null or wanted == q.resource then
      for _, one in ipairs(first_entries(q, uid, limit)) do
        found[#found + 1] = one
      end
    end
  end
  table.sort(found, function(one, other) return one.due < other.due end)
  for index = 1, math.min(#found, limit) do
    local one = found[index]
    local entry = call('HGET', one.q.entries, one.uid)
    if entry then
      entries[#entries + 1] = {one.q.resource, one.q.controller, one.uid, entry}
    end
  end
  return all_held(wanted, uid, limit, math.huge), entries
end

function commands.failed(limit)
  local found = {}
  for _, q in ipairs(all_queues()) do
    local kept = 0
    while #found < limit do
      local uids = call('ZRANGE', q.failed, kept, kept + limit - #found - 1)
      if #uids == 0 then
        break
      end
      for _, uid in ipairs(uids) do
        local names, claimed = string.match(call('HGET', q.held, uid) or '', '(%[[^\n]*)\n(.*)')
        local entry = has_failed(call('HGET', q.entries, uid))
          or has_failed(names and cjson.decode(names)[1] == q.controller and claimed)
        if entry then
          found[#found + 1], kept = {q.resource, q.controller, uid, entry}, kept + 1
        else
          call('ZREM', q.failed, uid)
        end
      end
    end
  end
  return found
end

function commands.counts()
  local found = {}
  for _, q in ipairs(all_queues()) do
    local due, sum, held = 0, call('HLEN', q.entries), 0
    for _, key in ipairs({q[0], q[1], q[2], q.blocked}) do
      due = due + call('ZCOUNT', key, '-inf', now)
    end
    for _, hold in ipairs(call('HVALS', q.held)) do
      held = held + (cjson.decode(string.match(hold, '%[[^\n]*'))[1] == q.controller and 1 or 0)
    end
    found[#found + 1] = {q.resource, q.controller, due, sum - due, held}
  end
  return found
end

local answer = cjson.encode({digits(now), commands[command](unpack(request))})
for _, of_resource in pairs(queues) do
  for _, q in pairs(of_resource) do
    if q.news then
      call('PUBLISH', name .. ':news', digits(q.news) .. ' ' .. q.id)
    end
  end
end
return answer
"""
