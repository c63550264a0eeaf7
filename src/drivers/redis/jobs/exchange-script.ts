/**
 * The script that runs the exchanges of many job names. ARGV holds the requests as JSON, followed by the large strings, which
 * requests refer to by index. The script runs even when Redis is out of memory, because it is what drains a backlog.
 *
 * For each name, `forName` at the end of this file runs four steps in order: apply the writes, do the maintenance,
 * lease jobs, and count the jobs of each group. The script is assembled from one text for each step, and the first is in
 * `exchange-writes.ts`. `encoding.ts` builds the requests and parses the replies.
 *
 * `prelude.ts` describes the keys, and defines `base`, `now`, the fields of a job's row and the helpers used here. Its
 * `put` and `move` only buffer their changes to sorted sets, so a step must call `flush` before it reads one that an
 * earlier step may have changed.
 *
 * Redis creates every Lua function anew on each call, so a step is not split into more functions than it needs.
 */
import {
  maintenanceBatchMax,
  maintenanceBytesMax,
  reportWithinMs,
  takeLengthMax,
} from '../../../core/ports/jobs/job-exchange.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { writeFunctions } from './exchange-writes.ts'
import { completePlain, leasePlain } from './plain-jobs.ts'
import { expiryFunctions, forEachName, inlineFields, prelude } from './prelude.ts'

/** Reads the hash `name` at most once for each request. */
const nameFields = `
local cachedName
local function nameFields()
  if not cachedName then
    local values = call('HMGET', base .. 'name', 'paused', 'gate', 'rate', 'linger', 'pausedUntil')
    -- The end of a timed pause, or false if none is in force.
    local pausedUntil = values[5] and tonumber(values[5]) > now and values[5]
    cachedName = {
      isPaused = values[1] == '1' or pausedUntil,
      pausedUntil = pausedUntil,
      gate = values[2],
      rate = values[3],
      linger = values[4],
    }
  end
  return cachedName
end
`

/** Once a script has changed this many due jobs, the remaining names are left for the next call. */
const maintainedMax = 2 * maintenanceBatchMax
/** How many members of `tags` one sweep checks. */
const tagSweepSizeMax = 500

/**
 * `maintain` handles a batch of the due jobs of each state, as `actionWhenDue` lists, and deletes expired rates. It
 * returns the ended children that must be reported again, the next due time, and whether delayed jobs or stale tags
 * remain.
 */
const maintenanceFunctions = `
-- The budgets of the whole script. Only a report counts bytes, because only it copies a job's values: promotion leaves them
-- alone, and long journals are freed in the background.
local maintained, reportedBytes = 0, 0

local function firstDue(state)
  return tonumber(call('ZRANGE', base .. 'due:' .. state, '0', '0', 'WITHSCORES')[2]) or ${neverMs}
end
local function save(id, job) call('HSET', base .. 'job:' .. id, 'r', encode(job)) end

-- The job keeps its due time, which becomes the time since when it is ready.
local function promote(id, job)
  move(id, job, 'waiting', job[DUE])
  if not job[PINNED] then setStatus(id, job, 'waiting') end
  save(id, job)
end

-- The receipt keeps the expired lease, from which the next worker learns of the crash.
local function reclaim(id, job)
  job[RECEIPT] = job[LEASE]
  promote(id, job)
end

-- Hands an ended child to this worker, because its parent may not have been notified.
local function reportAgain(id, job, unreported)
  move(id, job, 'reporting', integerText(now + ${reportWithinMs}))
  save(id, job)
  local reply = readForReply(id)
  unreported[#unreported + 1] = reply
  -- These fields are the input, meta, progress and result.
  for place = 3, 6 do reportedBytes = reportedBytes + #(reply[place] or '') end
end

local function deleteExpired(id, job) expire(id, job, nameFields().linger) end

local states = { 'reporting', 'delayed', 'running', 'ended' }
local actionWhenDue = { reporting = reportAgain, delayed = promote, running = reclaim, ended = deleteExpired }
local function processDue(state, unreported)
  for _, id in ipairs(call('ZRANGEBYSCORE', base .. 'due:' .. state, '-inf', nowText, 'LIMIT', '0', '${maintenanceBatchMax}')) do
    if state == 'reporting' and reportedBytes >= ${maintenanceBytesMax} then break end
    local job = read(id)
    maintained = maintained + 1
    if job then
      actionWhenDue[state](id, job, unreported)
    else
      -- Its key was evicted or deleted by hand.
      put('due:' .. state, id, false)
    end
  end
  flushExpired()
end

-- Checks one page of the set "tags" for members that release 0.3 has left without a job, and removes them. The field "swept"
-- of the name is the cursor, and "isSwept" ends the sweep for good. Returns whether it found any, and has more to check.
local function sweepTags(nameKey)
  if call('EXISTS', base .. 'tags') == 0 or call('HEXISTS', nameKey, 'isSwept') == 1 then return false end
  local from = call('HGET', nameKey, 'swept') or '-'
  local stale = {}
  local members = call('ZRANGEBYLEX', base .. 'tags', from, '+', 'LIMIT', '0', '${tagSweepSizeMax}')
  for _, member in ipairs(members) do
    local name, value, id = string.match(member, '^(%Z*)%z(%Z*)%z(.*)$')
    local job = read(id)
    -- A member with the empty name stands for a unique key.
    local current = job and (name == '' and job[UNIQUE] or job[TAGS] and job[TAGS][name])
    if current ~= value then stale[#stale + 1] = member end
  end
  send('ZREM', base .. 'tags', stale)
  local last = members[${tagSweepSizeMax}]
  if last then
    call('HSET', nameKey, 'swept', '(' .. last)
  else
    call('HDEL', nameKey, 'swept')
    call('HSET', nameKey, 'isSwept', '1')
  end
  return last and #stale > 0
end

local function maintain(sweepsTags, nameKey)
  local hasBudget = maintained < ${maintainedMax}
  local unreported, nextDue, hasMoreDue = {}, ${neverMs}, 0
  flush()
  for _, state in ipairs(states) do
    local due = firstDue(state)
    if due <= now and hasBudget then
      processDue(state, unreported)
      due = firstDue(state)
    end
    if due <= now and state == 'delayed' then hasMoreDue = 1 end
    nextDue = math.min(nextDue, due)
  end

  -- Only a take with limits stores rates, and it also sets gate.
  if nameFields().gate then
    local expired = call('ZRANGEBYSCORE', base .. 'rate-ends', '-inf', nowText, 'LIMIT', '0', '${maintenanceBatchMax}')
    send('HDEL', base .. 'rates', expired)
    send('ZREM', base .. 'rate-ends', expired)
  end
  local hasStaleTags = sweepsTags and sweepTags(nameKey)
  return { unreported, integerText(nextDue), hasMoreDue, hasStaleTags and 1 or 0 }
end
`

/**
 * `lease` performs a take. `sharesOf` divides the limit among the groups after the worker's cursor, or accepts the worker's own
 * shares if `gate` still matches (see `TakeShares`). Jobs then move from `ready:GROUP` to `due:running`, one from each group in
 * turn, and their score there is the lease's expiry. `prelude.ts` describes the keys.
 */
const takeFunctions = `
-- The bytes of input that the whole script has leased.
local takenLength = 0

-- Up to count groups with waiting jobs, in the order of their names. They begin after the cursor and wrap around.
local function groupsAfter(after, count)
  if after == '' then
    -- One command suffices here. The default group sorts first, but it is the cursor, so it moves to the end.
    local first = call('ZRANGE', base .. 'groups', '0', integerText(count))
    if first[1] == '' then
      table.remove(first, 1)
      first[#first + 1] = ''
    end
    first[count + 1] = nil
    return first
  end
  local found = call('ZRANGEBYLEX', base .. 'groups', '(' .. after, '+', 'LIMIT', '0', count)
  if #found == count then return found end
  for _, group in ipairs(call('ZRANGEBYLEX', base .. 'groups', '-', '[' .. after, 'LIMIT', '0', count - #found)) do
    found[#found + 1] = group
  end
  return found
end

-- How many jobs the take may lease from each group.
local function sharesOf(take, nameKey)
  local shares = {}
  if take.limit then
    local found = groupsAfter(take.after, take.limit)
    if #found == 0 or nameFields().isPaused then return shares end
    -- The limit is divided evenly, and the first groups get the remainder.
    for place, group in ipairs(found) do
      shares[place] = { group = group, count = math.floor((take.limit - place + #found) / #found) }
    end
    return shares
  end

  -- The worker has computed its shares from the counts of the groups. "gate" is a version that each such take increments, so
  -- the shares are void if another worker has taken since.
  local name = nameFields()
  if name.isPaused or take.gate ~= tonumber(name.gate or 0) then return shares end
  name.gate, name.rate = integerText(take.gate + 1), take.rate or ''
  call('HSET', nameKey, 'gate', name.gate, 'rate', name.rate)
  return take.shares
end

-- Returns the new row, since when the job was ready, and its attempt if the row does not count that.
local function leaseOne(id, job, take, due)
  local readyAt, attempt, uncounted = job[DUE], job[ATTEMPT], nil
  move(id, job, 'running', due)
  if not job[PINNED] then setStatus(id, job, 'running') end
  job[LEASE] = take.lease
  job[PINNED] = job[PINNED] or take.pins
  if attempt < (take.countedAttemptsMax or math.huge) then
    job[ATTEMPT] = attempt + 1
  else
    uncounted = attempt + 1
  end
  if job[STARTED] == '' then job[STARTED] = nowText end
  return encode(job), readyAt, uncounted
end

-- Returns the leased jobs, and 1 if the limit on bytes has cut the take short.
local function lease(take, nameKey)
  if takenLength >= ${takeLengthMax} then return {}, 1 end
  -- Earlier steps may have made jobs ready.
  if next(groups) then flush() end

  -- 1. Read the ids that each group offers, and store the group's new rate.
  local shares = sharesOf(take, nameKey)
  local offers, turns, taken = {}, 0, {}
  for place, share in ipairs(shares) do
    offers[place] = share.count == 0 and {} or call('ZRANGE', base .. 'ready:' .. share.group, '0', integerText(share.count - 1))
    turns = math.max(turns, #offers[place])
    if share.rate then
      call('HSET', base .. 'rates', share.group, share.rate)
      put('rate-ends', share.group, integerText(now + take.rateMs))
    end
  end

  -- 2. Lease one job of each group in turn. leasePlain neither pins a job nor leaves its first attempt uncounted.
  local due = integerText(now + take.ttlMs)
  local mayBePlain = not take.pins and (take.countedAttemptsMax or 1) > 0
  local leaseJson = turns > 0 and mayBePlain and encode(take.lease)
  for turn = 1, turns do
    for place, ids in ipairs(offers) do
      local id = ids[turn]
      if id then
        if takenLength >= ${takeLengthMax} then return taken, 1 end
        local key = base .. 'job:' .. id
        local fields = call('HMGET', key, 'r', 'input', 'meta', 'progress', 'result')
        local oldRow, input = fields[1], fields[2]
        if oldRow then
          local row, readyAt, uncounted
          if leaseJson then row, readyAt = leasePlain(id, oldRow, leaseJson, due) end
          if not row then row, readyAt, uncounted = leaseOne(id, decode(oldRow), take, due) end
          call('HSET', key, 'r', row)
          taken[#taken + 1] = { id, row, input, fields[3], fields[4], fields[5], readyAt, uncounted }
          takenLength = takenLength + #input
        else
          -- Its key was evicted or deleted by hand.
          put('ready:' .. shares[place].group, id, false)
          put('due:waiting', id, false)
          put('at:waiting', id, false)
          markGroup(shares[place].group, 'shrunk')
        end
      end
    end
  end

  -- 3. A group that offered less than its share is now empty, which saves flush from checking that.
  for place, share in ipairs(shares) do
    if #offers[place] < share.count then groups[share.group] = 'emptied' end
  end
  return taken, 0
end
`

/**
 * `countGroups` counts the waiting and running jobs of the next groups, from which a worker with limits computes its shares.
 */
const groupCountsFunction = `
local function countGroups(asked)
  local name, found = nameFields(), {}
  if name.isPaused then return false end
  local names = groupsAfter(asked.after, asked.groupsMax)
  if #names > 0 then
    local running = call('HMGET', base .. 'busy', unpack(names))
    local rates = call('HMGET', base .. 'rates', unpack(names))
    for place, group in ipairs(names) do
      local waiting = math.min(asked.waitingMax, call('ZCARD', base .. 'ready:' .. group))
      found[place] = { group, waiting, tonumber(running[place] or 0), rates[place] or '' }
    end
  end
  return encode({ name.gate or '0', call('ZCARD', base .. 'due:running'), name.rate or '', found })
end
`

export const exchangeScript: string = allowOom(
  inlineFields(`${prelude}${expiryFunctions}${nameFields}${completePlain}${leasePlain}${writeFunctions}${maintenanceFunctions}${takeFunctions}${groupCountsFunction}
-- Returns an ExchangeReply.
local function forName(request, nameKey)
  cachedName = nil
  local written = request.writes and write(request.writes, request.channel) or ''
  local maintenance = request.tends and maintain(request.sweepsTags, nameKey) or false
  local taken, isTruncated = {}, 0
  if request.take then taken, isTruncated = lease(request.take, nameKey) end
  flush()
  local groupCounts = request.survey and countGroups(request.survey) or false
  return { written, taken, isTruncated, maintenance, groupCounts, cachedName and cachedName.pausedUntil or nil }
end
local requests = decode(ARGV[1])
${forEachName}`),
)
