/**
 * The script that runs the exchanges of many job names. ARGV holds the requests as JSON, followed by the large strings, which
 * requests refer to by index. The script runs even when Redis is out of memory, because it is what drains a backlog.
 *
 * For each name, `forName` at the end of this file runs four steps in order: apply the writes, do the maintenance,
 * lease jobs, and count the jobs of each group. The script is assembled from one text for each step. `encoding.ts`
 * builds the requests and parses the replies.
 *
 * `prelude.ts` describes the keys, and defines `base`, `now`, the fields of a job's row and the helpers used here. Its
 * `put` and `move` only buffer their changes to sorted sets, so a step must call `flush` before it reads one that an
 * earlier step may have changed.
 *
 * The Lua text is sent to Redis with its comments, and the script's digest covers them. Longer explanations therefore
 * stand outside it.
 */
import {
  maintenanceBatchMax,
  maintenanceBytesMax,
  reportWithinMs,
  takeLengthMax,
} from '../../../core/ports/jobs/job-exchange.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { completePlain, leasePlain } from './plain-jobs.ts'
import {
  expiryFunctions,
  forEachName,
  holderFunction,
  inlineFields,
  prelude,
  sequenceLimit,
} from './prelude.ts'

/** Reads the hash `name` at most once for each request. */
const nameFields = `
local cachedName
local function nameFields()
  if not cachedName then
    local values = call('HMGET', base .. 'name', 'paused', 'gate', 'rate', 'linger', 'pausedUntil')
    local pausedUntil = values[5] and tonumber(values[5]) > now and values[5]
    cachedName = { isPaused = values[1] == '1' or pausedUntil, pausedUntil = pausedUntil, gate = values[2], rate = values[3], linger = values[4] }
  end
  return cachedName
end
`

/**
 * `write` applies the writes of one request, and publishes each kind of notification once. For each write `w`,
 * `writeOne` reads the job, and `outcomeOf` checks the write's conditions without changing anything:
 * - `repeated`: the job already has the write's receipt or entry key, so this is a retry.
 * - `refused`: the lease, status or state is not the expected one, or the job that a successor replaces has changed.
 * - `behind`: the journal has another length than the writer has seen.
 * - `applied`: `apply` then changes the journal, output and tags, moves the job, and saves its row.
 *
 * `takeKey` gives a retried job its unique key again, unless another job holds it. `addSuccessor` creates a job under
 * the id of one that the same write has deleted.
 */
const writeFunctions = `
local function outcomeOf(w, job)
  if w.receipt and w.receipt == job[RECEIPT] then return 'repeated' end
  if w.key and call('HGET', base .. 'keys:' .. w.id, w.key) then return 'repeated' end
  if w.lease and w.lease ~= job[LEASE] then return 'refused' end
  if w.from and not string.find(w.from, job[STATUS], 1, true) then return 'refused' end
  if not string.find(w.states, job[STATE], 1, true) then return 'refused' end
  local successor = w.successor
  if successor and (successor.createdAtMs ~= tonumber(job[CREATED]) or successor.changedAtMs ~= tonumber(job[CHANGED])) then return 'refused' end
  if w.keepsLater and w.seen < job[ENTRIES] then return 'applied' end
  return w.seen and w.seen ~= job[ENTRIES] and 'behind' or 'applied'
end
local function appendOutput(key, job, first, count)
  local length, fields = job[OUTPUT] or 0, {}
  for at = 0, count - 1 do fields[2 * at + 1], fields[2 * at + 2] = 'o' .. (length + at), ARGV[first + at] end
  send('HSET', key, fields)
  setOptional(job, OUTPUT, length + count)
end
local function reschedule(w, job)
  local id, due = w.id, w.at or (w.ms and now + w.ms)
  if w.priority then
    job[PRIORITY], job[ORDER] = w.priority, orderOf(w.priority, tonumber(job[ORDER]) % ${sequenceLimit})
    if job[STATE] == 'waiting' then put('ready:' .. job[GROUP], id, job[ORDER]) markGroup(job[GROUP], 'grown') end
  end
  if due and due > now then move(id, job, 'delayed', integerText(math.min(${neverMs}, due)))
  elseif due and job[STATE] == 'delayed' then move(id, job, 'waiting', nowText) end
  if w.input then call('HSET', base .. 'job:' .. id, 'input', ARGV[w.input], 'meta', w.meta) end
end
local function apply(w, job, notifications)
  local id, to, key = w.id, w.move, base .. 'job:' .. w.id
  if not w.lease and job[STATE] == 'running' then notifications.interrupted = true end
  if w.pin or w.progress or w.output or (to and to ~= 'renew') then notifications.changed = true end
  if to == 'delete' then return deleteJob(id, job) end
  local later = w.keepsLater and call('LRANGE', base .. 'log:' .. id, integerText(w.seen), '-1')
  if w.clears then call('DEL', base .. 'log:' .. id, base .. 'keys:' .. id) job[ENTRIES] = 0 end
  if w.entries then for _, entry in ipairs(w.entries) do append(id, job, ARGV[entry[1]], entry[2]) end end
  if later then
    for _, text in ipairs(later) do
      local entryKey, value = splitEntry(text)
      append(id, job, value, entryKey)
    end
  end
  if w.output then appendOutput(key, job, w.output[1], w.output[2]) end
  if w.tags then setTags(id, job, w.tags) end
  if to == 'renew' then move(id, job, 'running', integerText(now + w.ms))
  elseif to == 'end' then
    job[RETAIN] = integerText(w.ms)
    if job[CHILD] then move(id, job, 'reporting', integerText(now + ${reportWithinMs})) else move(id, job, 'ended', integerText(now + w.ms)) end
  elseif to == 'release' then
    if w.requeue then job[ORDER] = orderOf(job[PRIORITY], call('HINCRBY', base .. 'name', 'seq', 1)) end
    move(id, job, w.ms == 0 and 'waiting' or 'delayed', integerText(math.min(${neverMs}, now + w.ms)))
    if w.ms < ${neverMs} then notifications.ready = true end
  elseif to == 'reschedule' then reschedule(w, job) notifications.ready = true
  elseif to == 'reported' then move(id, job, 'ended', integerText(now + tonumber(job[RETAIN])))
  elseif to == 'retry' or to == 'promote' or (to == 'wake' and job[STATE] == 'delayed' and job[PINNED]) then
    move(id, job, 'waiting', nowText)
    notifications.ready = true
    if to == 'retry' then job[PINNED] = false call('HDEL', key, 'progress', 'result') end
  end
  if w.pin then job[PINNED] = true end
  setStatus(id, job, w.ending or w.pin or ((job[PINNED] or job[STATE] == 'ended') and job[STATUS]) or job[STATE])
  job[RECEIPT], job[ATTEMPT] = w.receipt or job[RECEIPT], w.attempt or job[ATTEMPT]
  if w.result then call('HSET', key, 'r', encode(job), 'result', ARGV[w.result]) else call('HSET', key, 'r', encode(job)) end
  if w.progress then call('HSET', key, 'progress', ARGV[w.progress]) end
end
local function takeKey(id, job, key)
  ${holderFunction}
  flush()
  local holder, isHeld = holderOf(key, 'ended')
  if isHeld then return false end
  if holder then put('tags', uniqueMember(key, holder), false) end
  setOptional(job, UNIQUE, key)
  put('tags', uniqueMember(key, id), '0')
  return true
end
local function addSuccessor(id, given)
  local due = math.max(now, given.at or now + given.delay)
  local state, created = due > now and 'delayed' or 'waiting', integerText(math.max(now, given.createdAtMs + 1))
  local order = orderOf(given.priority, call('HINCRBY', base .. 'name', 'seq', 1))
  local job = { state, state, given.group, given.priority, 0, '', 0, created, '', nowText, '', order, false, false, '', '', '', '' }
  enter(id, job, state, integerText(due))
  put('at:' .. state, id, nowText)
  setTags(id, job, given.tags)
  for _, entry in ipairs(given.entries) do append(id, job, ARGV[entry[1]], entry[2]) end
  call('HSET', base .. 'job:' .. id, 'r', encode(job), 'input', ARGV[given.input], 'meta', given.meta)
  return job
end
-- A plain completion is sent as [id, lease, receipt, retainMs, index of the result], and any other write as an object.
local function writeOne(w, notifications)
  local key = base .. 'job:' .. (w[1] or w.id)
  local text = call('HGET', key, 'r')
  if not text then return 'absent' end
  if w[1] then
    if completePlain(key, text, w[1], w[2], w[3], w[4], ARGV[w[5]]) then notifications.changed = true return 'completed' end
    w = { id = w[1], lease = w[2], receipt = w[3], ms = w[4], result = w[5], move = 'end', ending = 'completed', states = 'running' }
  end
  local job = decode(text)
  if isExpired(job) then return 'absent' end
  local outcome = outcomeOf(w, job)
  local unique = outcome == 'applied' and w.unique and (w.unique.key or job[UNIQUE])
  if unique and not takeKey(w.id, job, unique) then outcome = 'refused' end
  if outcome == 'applied' and not w.probe then
    apply(w, job, notifications)
    if w.successor then job, notifications.ready = addSuccessor(w.id, w.successor), true end
  end
  return format('%s %s %s %d', outcome, job[STATE], job[STATUS], job[ENTRIES])
end
local function write(writes, channel)
  local written, notifications = {}, {}
  for place = 1, #writes do written[place] = writeOne(writes[place], notifications) end
  for kind in pairs(notifications) do notify(channel, kind) end
  return table.concat(written, ',')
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
-- Only a report copies a job's values. Promotion leaves them alone, and long journals are freed in the background.
local maintained, reportedBytes = 0, 0
local function firstDue(state)
  return tonumber(call('ZRANGE', base .. 'due:' .. state, '0', '0', 'WITHSCORES')[2]) or ${neverMs}
end
local function save(id, job) call('HSET', base .. 'job:' .. id, 'r', encode(job)) end
local function promote(id, job)
  move(id, job, 'waiting', job[DUE])
  if not job[PINNED] then setStatus(id, job, 'waiting') end
  save(id, job)
end
-- The receipt keeps the expired lease, from which the next worker learns of the crash.
local function reclaim(id, job) job[RECEIPT] = job[LEASE] promote(id, job) end
-- Hands an ended child to this worker, because its parent may not have been notified.
local function reportAgain(id, job, unreported)
  move(id, job, 'reporting', integerText(now + ${reportWithinMs}))
  save(id, job)
  local reply = readForReply(id)
  unreported[#unreported + 1] = reply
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
    if job then actionWhenDue[state](id, job, unreported) else put('due:' .. state, id, false) end
  end
  flushExpired()
end
-- Removes the members that release 0.3 has left without a job, in one pass. Returns whether it found any, and has more to check.
local function sweepTags(nameKey)
  if call('EXISTS', base .. 'tags') == 0 or call('HEXISTS', nameKey, 'isSwept') == 1 then return false end
  local from, stale = call('HGET', nameKey, 'swept') or '-', {}
  local members = call('ZRANGEBYLEX', base .. 'tags', from, '+', 'LIMIT', '0', '${tagSweepSizeMax}')
  for _, member in ipairs(members) do
    local name, value, id = string.match(member, '^(%Z*)%z(%Z*)%z(.*)$')
    local job = read(id)
    local current = job and (name == '' and job[UNIQUE] or job[TAGS] and job[TAGS][name])
    if current ~= value then stale[#stale + 1] = member end
  end
  send('ZREM', base .. 'tags', stale)
  local last = members[${tagSweepSizeMax}]
  if last then call('HSET', nameKey, 'swept', '(' .. last) else call('HDEL', nameKey, 'swept') call('HSET', nameKey, 'isSwept', '1') end
  return last and #stale > 0
end
local function maintain(sweepsTags, nameKey)
  local hasBudget, unreported, nextDue, hasMoreDue = maintained < ${maintainedMax}, {}, ${neverMs}, 0
  flush()
  for _, state in ipairs(states) do
    local due = firstDue(state)
    if due <= now and hasBudget then processDue(state, unreported) due = firstDue(state) end
    if due <= now and state == 'delayed' then hasMoreDue = 1 end
    nextDue = math.min(nextDue, due)
  end
  -- Only a take with limits stores rates, and it also sets gate.
  if nameFields().gate then
    local expired = call('ZRANGEBYSCORE', base .. 'rate-ends', '-inf', nowText, 'LIMIT', '0', '${maintenanceBatchMax}')
    send('HDEL', base .. 'rates', expired)
    send('ZREM', base .. 'rate-ends', expired)
  end
  return { unreported, integerText(nextDue), hasMoreDue, sweepsTags and sweepTags(nameKey) and 1 or 0 }
end
`

/**
 * `lease` performs a take. `sharesOf` divides the limit among the groups after the worker's cursor, or accepts the worker's own
 * shares if `gate` still matches (see `TakeShares`). Jobs then move from `ready:GROUP` to `due:running`, one from each group in
 * turn, and their score there is the lease's expiry. `prelude.ts` describes the keys.
 */
const takeFunctions = `
local takenLength = 0
local function groupsAfter(after, count)
  if after == '' then
    local first = call('ZRANGE', base .. 'groups', '0', integerText(count))
    if first[1] == '' then table.remove(first, 1) first[#first + 1] = '' end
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
local function sharesOf(take, nameKey)
  local shares = {}
  if take.limit then
    local found = groupsAfter(take.after, take.limit)
    if #found == 0 or nameFields().isPaused then return shares end
    for place, group in ipairs(found) do shares[place] = { group = group, count = math.floor((take.limit - place + #found) / #found) } end
    return shares
  end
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
  job[LEASE], job[PINNED] = take.lease, job[PINNED] or take.pins
  if attempt < (take.countedAttemptsMax or math.huge) then job[ATTEMPT] = attempt + 1 else uncounted = attempt + 1 end
  if job[STARTED] == '' then job[STARTED] = nowText end
  return encode(job), readyAt, uncounted
end
local function lease(take, nameKey)
  if takenLength >= ${takeLengthMax} then return {}, 1 end
  if next(groups) then flush() end
  local shares, offers, turns, taken = sharesOf(take, nameKey), {}, 0, {}
  for place, share in ipairs(shares) do
    offers[place] = share.count == 0 and {} or call('ZRANGE', base .. 'ready:' .. share.group, '0', integerText(share.count - 1))
    turns = math.max(turns, #offers[place])
    if share.rate then call('HSET', base .. 'rates', share.group, share.rate) put('rate-ends', share.group, integerText(now + take.rateMs)) end
  end
  local due = integerText(now + take.ttlMs)
  local leaseJson = turns > 0 and not take.pins and (take.countedAttemptsMax or 1) > 0 and encode(take.lease)
  for turn = 1, turns do
    for place, ids in ipairs(offers) do
      local id = ids[turn]
      if id and takenLength >= ${takeLengthMax} then return taken, 1 end
      local key = id and base .. 'job:' .. id
      local fields = id and call('HMGET', key, 'r', 'input', 'meta', 'progress', 'result')
      if fields and fields[1] then
        local text, readyAt, uncounted
        if leaseJson then text, readyAt = leasePlain(id, fields[1], leaseJson, due) end
        if not text then text, readyAt, uncounted = leaseOne(id, decode(fields[1]), take, due) end
        call('HSET', key, 'r', text)
        taken[#taken + 1] = { id, text, fields[2], fields[3], fields[4], fields[5], readyAt, uncounted }
        takenLength = takenLength + #fields[2]
      elseif id then
        -- Its key was evicted or deleted by hand.
        put('ready:' .. shares[place].group, id, false) put('due:waiting', id, false) put('at:waiting', id, false)
        markGroup(shares[place].group, 'shrunk')
      end
    end
  end
  for place, share in ipairs(shares) do
    if #offers[place] < share.count then groups[share.group] = 'emptied' end
  end
  return taken, 0
end
`

/**
 * `survey` counts the waiting and running jobs of the next groups, from which a worker with limits computes its shares.
 */
const groupCountsFunction = `
local function survey(asked)
  local name, found = nameFields(), {}
  if name.isPaused then return false end
  local names = groupsAfter(asked.after, asked.groupsMax)
  if #names > 0 then
    local running, rates = call('HMGET', base .. 'busy', unpack(names)), call('HMGET', base .. 'rates', unpack(names))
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
local function forName(request, nameKey)
  cachedName = nil
  local written = request.writes and write(request.writes, request.channel) or ''
  local maintenance = request.tends and maintain(request.sweepsTags, nameKey) or false
  local taken, isTruncated = {}, 0
  if request.take then taken, isTruncated = lease(request.take, nameKey) end
  flush()
  local surveyed = request.survey and survey(request.survey) or false
  return { written, taken, isTruncated, maintenance, surveyed, cachedName and cachedName.pausedUntil or nil }
end
local requests = decode(ARGV[1])
${forEachName}`),
)
