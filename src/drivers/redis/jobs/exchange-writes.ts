/**
 * The first step of `exchange-script.ts`, which applies the writes of one request. It uses the helpers of `prelude.ts`.
 *
 * A write `w` is a `JobWrite` as `encodeWrite` in `encoding.ts` sends it. Its large values (`input`, `result`, `progress`,
 * and those of `entries` and `output`) are indexes into ARGV.
 *
 * | fields | meaning |
 * | --- | --- |
 * | `receipt`, `key` | what shows that the write was applied before: the job's receipt, or a key in its journal |
 * | `lease`, `from`, `states`, `seen` | the lease, statuses, states and length of the journal that the write requires |
 * | `clears`, `keepsLater`, `entries` | empties the journal; keeps its entries after `seen`; appends entries |
 * | `move`, `ms`, `at` | the change of state, and its duration or time |
 * | `ending`, `pin` | the status of a job that ends; a status that stays when the state changes |
 * | `probe` | only checks the conditions |
 *
 * Redis undoes nothing, so each write checks all of its conditions before it changes anything.
 */
import { reportWithinMs } from '../../../core/ports/jobs/job-exchange.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { holderFunction, sequenceLimit } from './prelude.ts'

export const writeFunctions: string = `
-- Checks the conditions of a write, as decideOutcome in shared/jobs/write-rules.ts does.
local function outcomeOf(w, job)
  if w.receipt and w.receipt == job[RECEIPT] then return 'repeated' end
  if w.key and call('HGET', base .. 'keys:' .. w.id, w.key) then return 'repeated' end

  if w.lease and w.lease ~= job[LEASE] then return 'refused' end
  if w.from and not string.find(w.from, job[STATUS], 1, true) then return 'refused' end
  if not string.find(w.states, job[STATE], 1, true) then return 'refused' end
  if w.successor then
    -- A successor replaces only the very job that its writer has read.
    local isSameJob = w.successor.createdAtMs == tonumber(job[CREATED]) and w.successor.changedAtMs == tonumber(job[CHANGED])
    if not isSameJob then return 'refused' end
  end

  if w.keepsLater and w.seen < job[ENTRIES] then return 'applied' end
  if w.seen and w.seen ~= job[ENTRIES] then return 'behind' end
  return 'applied'
end

-- Stores count values from ARGV[first] on as the next fields o0, o1, ... of the job's hash.
local function appendOutput(key, job, first, count)
  local length = job[OUTPUT] or 0
  local fields = {}
  for at = 0, count - 1 do
    fields[2 * at + 1] = 'o' .. (length + at)
    fields[2 * at + 2] = ARGV[first + at]
  end
  send('HSET', key, fields)
  setOptional(job, OUTPUT, length + count)
end

-- Changes the priority, due time or input of a delayed or waiting job.
local function reschedule(w, job)
  local id = w.id
  if w.priority then
    -- The job keeps its sequence number, which is the low part of its order.
    job[PRIORITY] = w.priority
    job[ORDER] = orderOf(w.priority, tonumber(job[ORDER]) % ${sequenceLimit})
    if job[STATE] == 'waiting' then
      put('ready:' .. job[GROUP], id, job[ORDER])
      markGroup(job[GROUP], 'grown')
    end
  end
  local due = w.at or (w.ms and now + w.ms)
  if due and due > now then
    move(id, job, 'delayed', integerText(math.min(${neverMs}, due)))
  elseif due and job[STATE] == 'delayed' then
    move(id, job, 'waiting', nowText)
  end
  if w.input then call('HSET', base .. 'job:' .. id, 'input', ARGV[w.input], 'meta', w.meta) end
end

-- Performs a write whose conditions hold, and notes which notifications it causes.
local function apply(w, job, notifications)
  local id, to = w.id, w.move
  local key = base .. 'job:' .. id
  -- A write without the lease comes from outside, and the worker that runs the job must learn of it.
  if not w.lease and job[STATE] == 'running' then notifications.interrupted = true end
  if w.pin or w.progress or w.output or (to and to ~= 'renew') then notifications.changed = true end
  if to == 'delete' then return deleteJob(id, job) end

  -- 1. The journal, output and tags. Entries that the writer has not seen are appended again, after the new ones.
  local unseen = w.keepsLater and call('LRANGE', base .. 'log:' .. id, integerText(w.seen), '-1')
  if w.clears then
    call('DEL', base .. 'log:' .. id, base .. 'keys:' .. id)
    job[ENTRIES] = 0
  end
  if w.entries then
    for _, entry in ipairs(w.entries) do append(id, job, ARGV[entry[1]], entry[2]) end
  end
  if unseen then
    for _, text in ipairs(unseen) do
      local entryKey, value = splitEntry(text)
      append(id, job, value, entryKey)
    end
  end
  if w.output then appendOutput(key, job, w.output[1], w.output[2]) end
  if w.tags then setTags(id, job, w.tags) end

  -- 2. The state.
  if to == 'renew' then
    move(id, job, 'running', integerText(now + w.ms))
  elseif to == 'end' then
    -- The retention of a child begins only when its parent has been told.
    job[RETAIN] = integerText(w.ms)
    if job[CHILD] then
      move(id, job, 'reporting', integerText(now + ${reportWithinMs}))
    else
      move(id, job, 'ended', integerText(now + w.ms))
    end
  elseif to == 'reported' then
    move(id, job, 'ended', integerText(now + tonumber(job[RETAIN])))
  elseif to == 'release' then
    -- A new sequence number puts the job behind the others of its priority.
    if w.requeue then job[ORDER] = orderOf(job[PRIORITY], call('HINCRBY', base .. 'name', 'seq', 1)) end
    move(id, job, w.ms == 0 and 'waiting' or 'delayed', integerText(math.min(${neverMs}, now + w.ms)))
    if w.ms < ${neverMs} then notifications.ready = true end
  elseif to == 'reschedule' then
    reschedule(w, job)
    notifications.ready = true
  elseif to == 'retry' then
    -- A retry begins anew, without the pin, the progress and the result.
    move(id, job, 'waiting', nowText)
    notifications.ready = true
    job[PINNED] = false
    call('HDEL', key, 'progress', 'result')
  elseif to == 'promote' or (to == 'wake' and job[STATE] == 'delayed' and job[PINNED]) then
    move(id, job, 'waiting', nowText)
    notifications.ready = true
  end

  -- 3. The status, which follows the state unless the write gives one, or the job is pinned or has ended.
  if w.pin then job[PINNED] = true end
  local keepsStatus = job[PINNED] or job[STATE] == 'ended'
  setStatus(id, job, w.ending or w.pin or (keepsStatus and job[STATUS]) or job[STATE])

  -- 4. The row.
  job[RECEIPT] = w.receipt or job[RECEIPT]
  job[ATTEMPT] = w.attempt or job[ATTEMPT]
  if w.result then
    call('HSET', key, 'r', encode(job), 'result', ARGV[w.result])
  else
    call('HSET', key, 'r', encode(job))
  end
  if w.progress then call('HSET', key, 'progress', ARGV[w.progress]) end
end

-- Gives a retried job its unique key again. Returns false if an unfinished job holds that key.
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

-- Creates a job under the id of one that the same write has deleted. Its creation time is later, which tells the two apart.
local function addSuccessor(id, given)
  local due = math.max(now, given.at or now + given.delay)
  local state = due > now and 'delayed' or 'waiting'
  local created = integerText(math.max(now, given.createdAtMs + 1))
  local order = orderOf(given.priority, call('HINCRBY', base .. 'name', 'seq', 1))
  local job = {
    state, state, given.group, given.priority, -- state, status, group, priority
    0, '', 0, -- attempt, lease, entries
    created, '', nowText, '', order, -- created, started, changed, due, order
    false, false, '', '', '', '', -- pinned, child, receipt, retain, debounce, latest
  }
  enter(id, job, state, integerText(due))
  put('at:' .. state, id, nowText)
  setTags(id, job, given.tags)
  for _, entry in ipairs(given.entries) do append(id, job, ARGV[entry[1]], entry[2]) end
  call('HSET', base .. 'job:' .. id, 'r', encode(job), 'input', ARGV[given.input], 'meta', given.meta)
  return job
end

-- Returns "absent", "completed", or the outcome with the job's state, status and number of entries.
local function writeOne(w, notifications)
  -- A plain completion is sent as [id, lease, receipt, retainMs, index of the result], and any other write as an object.
  local plainId = w[1]
  local key = base .. 'job:' .. (plainId or w.id)
  local row = call('HGET', key, 'r')
  if not row then return 'absent' end
  if plainId then
    if completePlain(key, row, plainId, w[2], w[3], w[4], ARGV[w[5]]) then
      notifications.changed = true
      return 'completed'
    end
    -- The job is not plain, or has another lease, so the general code decides.
    w = { id = plainId, lease = w[2], receipt = w[3], ms = w[4], result = w[5], move = 'end', ending = 'completed', states = 'running' }
  end

  local job = decode(row)
  if isExpired(job) then return 'absent' end
  local outcome = outcomeOf(w, job)
  -- The unique key is the last condition, because taking it is a change.
  local uniqueKey = outcome == 'applied' and w.unique and (w.unique.key or job[UNIQUE])
  if uniqueKey then
    local isTaken = takeKey(w.id, job, uniqueKey)
    if not isTaken then outcome = 'refused' end
  end
  if outcome == 'applied' and not w.probe then
    apply(w, job, notifications)
    if w.successor then
      job = addSuccessor(w.id, w.successor)
      notifications.ready = true
    end
  end
  return format('%s %s %s %d', outcome, job[STATE], job[STATUS], job[ENTRIES])
end

-- Applies the writes in order, and publishes each kind of notification once. Returns their results, joined by commas.
local function write(writes, channel)
  local written, notifications = {}, {}
  for place = 1, #writes do written[place] = writeOne(writes[place], notifications) end
  for kind in pairs(notifications) do notify(channel, kind) end
  return table.concat(written, ',')
end
`
