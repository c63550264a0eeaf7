/**
 * What all scripts for jobs share: the keys of one name, and how a job is read, moved and saved.
 *
 * A script has one key for each name. All keys of a name begin with one hash tag, which is that key without its last part:
 *
 * | part | type | contents |
 * | --- | --- | --- |
 * | `name` | hash | `paused`, `pausedUntil`, `gate`, `rate`; `seq`, which numbers the jobs; `swept`, the cursor of the sweep of `tags`, and `isSwept` after it; `linger`, until when expired jobs are kept |
 * | `job:ID` | hash | `r`, the small fields as one JSON array; `input`, `meta`, `progress`, `result`; and the output as `o0`, `o1`, … |
 * | `log:ID`, `keys:ID` | list, hash | the journal, and the keys of its entries |
 * | `due:STATE` | sorted set | ids by `dueAtMs`; an expired job that is kept, by the time of its deletion |
 * | `at:STATUS` | sorted set | ids by `changedAtMs` |
 * | `expired:STATUS` | sorted set | the same for expired jobs that are kept, which have left `at:STATUS` |
 * | `ready:GROUP` | sorted set | waiting ids by priority and number |
 * | `groups` | sorted set | the groups with waiting jobs, all with the score 0 |
 * | `busy` | hash | the number of running jobs in each group |
 * | `tags` | sorted set | name, value and id of every tag of every job, separated by NUL, all with the score 0. The last job of a unique key has that key under the empty name |
 * | `debounce` | hash | the delayed job of each key |
 * | `rates`, `rate-ends` | hash, sorted set | the rate state of each group, and when it expires |
 *
 * `tags` has no status or time. It and `expired:STATUS` can have members whose job release 0.3 has deleted, so readers verify them.
 *
 * Consecutive additions to a sorted set, or removals from it, are sent as one command. A script calls `flush` before it reads a set
 * that it has changed.
 */
import { deletionDelayMs } from '../../../core/ports/jobs/job-admin.ts'

/** The fields of `r`. Large numbers are strings, because `cjson` keeps only 14 digits. An absent string is `''`. */
const rowFields = [
  'state',
  'status',
  'group',
  'priority',
  'attempt',
  'lease',
  'entries',
  'created',
  'started',
  'changed',
  'due',
  'order',
  'pinned',
  'child',
  'receipt',
  'retain',
  'debounce',
  'latest',
  // These fields are absent until a job uses them: the tags object, the length of the output, the unique key, and whether the
  // job is in `expired:STATUS`. An unused field before a used one is `false`.
  'tags',
  'output',
  'unique',
  'kept',
] as const

/** The exclusive upper bound of job sequence numbers. */
export const sequenceLimit: number = 2 ** 43

const fieldConstants = rowFields
  .map((field, index) => `local ${field.toUpperCase()} = ${index + 1}`)
  .join('\n')

/**
 * Replaces field constants with their numbers. Redis recreates a script's closures on each call, and every captured variable
 * adds to that cost.
 */
export const inlineFields = (script: string): string =>
  rowFields.reduce(
    (text, field, index) => text.replaceAll(`[${field.toUpperCase()}]`, `[${index + 1}]`),
    script,
  )

/** The part of the prelude that adding a plain job needs. */
export const basics: string = `
local call, decode, encode, format = redis.call, cjson.decode, cjson.encode, string.format
-- The prefix of the name's keys: its key without the final "name".
local base = string.sub(KEYS[1], 1, -5)
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local texts = {}
-- Formatting a float is slow, and %d has only 32 bits on some servers.
local function formatInteger(number)
  if number < 1e9 then return format('%d', number) end
  local low = math.fmod(number, 1e9)
  return format('%d%09d', (number - low) / 1e9, low)
end
-- The same with a cache, since the jobs of a batch share most of their times.
local function integerText(number)
  local text = texts[number]
  if not text then
    text = formatInteger(number)
    texts[number] = text
  end
  return text
end
local nowText = formatInteger(now)

-- 43 bits number the jobs, and the 10 above them hold the priority.
local function orderOf(priority, seq) return formatInteger((1000 - priority) * ${sequenceLimit} + seq) end
local function notify(channel, kind) redis.pcall('PUBLISH', channel .. kind, '') end
`

export const jobFunctions: string = `
${fieldConstants}

-- The changes that flush has yet to write:
--   sets:   for each sorted set, one pending ZADD or ZREM as a list of its words
--   busy:   for each group, the change in its number of running jobs
--   groups: for each group, how its waiting jobs have changed: grown, shrunk, mixed (both), or emptied (known to be empty)
local sets, busy, groups = {}, {}, {}

-- Adds a member to a sorted set, or removes it if the score is false. The set's pending command is extended if it is of the same
-- kind and has room, and is otherwise sent first, which keeps the order. Lua unpacks fewer than 8,000 words at once.
local function put(part, member, score)
  local words = sets[part]
  if words then
    local length = #words
    if length < 4000 and words[1] == (score and 'ZADD' or 'ZREM') then
      if score then
        words[length + 1] = score
        words[length + 2] = member
      else
        words[length + 1] = member
      end
      return
    end
    call(unpack(words))
  end
  sets[part] = score and { 'ZADD', base .. part, score, member } or { 'ZREM', base .. part, member }
end

-- Sends a command with any number of arguments, in pieces. Returns the sum of the replies.
local function send(command, key, words)
  local count = 0
  for from = 1, #words, 4000 do count = count + call(command, key, unpack(words, from, math.min(from + 3999, #words))) end
  return count
end

-- Writes the pending changes. Returns whether a group has got its first waiting job.
local function flush()
  local isNewGroup = false
  for part, words in pairs(sets) do
    call(unpack(words))
    sets[part] = nil
  end

  -- The key "groups" lists exactly the groups with waiting jobs. One that has only shrunk, and is not empty, is listed already.
  if next(groups) then
    local filled, emptied = {}, {}
    for group, change in pairs(groups) do
      local exists = change == 'grown' or (change ~= 'emptied' and call('EXISTS', base .. 'ready:' .. group) == 1)
      if not exists then
        emptied[#emptied + 1] = group
      elseif change ~= 'shrunk' then
        filled[#filled + 1] = '0'
        filled[#filled + 1] = group
      end
    end
    if #emptied > 0 then send('ZREM', base .. 'groups', emptied) end
    if #filled > 0 then isNewGroup = send('ZADD', base .. 'groups', filled) > 0 end
    groups = {}
  end

  -- A group without running jobs has no field in "busy".
  for group, by in pairs(busy) do
    if by ~= 0 and call('HINCRBY', base .. 'busy', group, integerText(by)) <= 0 then call('HDEL', base .. 'busy', group) end
    busy[group] = nil
  end
  return isNewGroup
end

-- Sets one of the last fields of a row. The unused ones before it become false, because a JSON array has no gaps.
local function setOptional(job, field, value)
  for at = TAGS, field - 1 do job[at] = job[at] or false end
  job[field] = value
end
local function read(id)
  local text = call('HGET', base .. 'job:' .. id, 'r')
  return text and decode(text)
end
local function isExpired(job) return job[STATE] == 'ended' and tonumber(job[DUE]) <= now end
-- Whether a member of expired:STATUS still stands for its job.
local function isKeptAs(id, status, changed)
  local job = read(id)
  return job and job[KEPT] and job[STATUS] == status and tonumber(job[CHANGED]) == changed
end

local function markGroup(group, change) groups[group] = (groups[group] or change) == change and change or 'mixed' end

-- These functions change a job's row in memory, and its indexes. The caller saves the row.
-- leave takes a job out of the indexes of its state, and enter puts it into those of a new one.
local function leave(id, job)
  local state, group = job[STATE], job[GROUP]
  put('due:' .. state, id, false)
  if state == 'waiting' then
    put('ready:' .. group, id, false)
    markGroup(group, 'shrunk')
  elseif state == 'running' then
    busy[group] = (busy[group] or 0) - 1
    job[LEASE] = ''
  elseif job[DEBOUNCE] ~= '' then
    call('HDEL', base .. 'debounce', job[DEBOUNCE])
    job[DEBOUNCE] = ''
  end
end
local function enter(id, job, state, due)
  local group = job[GROUP]
  job[STATE], job[DUE] = state, due
  put('due:' .. state, id, due)
  if state == 'waiting' then
    put('ready:' .. group, id, job[ORDER])
    markGroup(group, 'grown')
  elseif state == 'running' then
    busy[group] = (busy[group] or 0) + 1
  end
end

-- Within one state only the due time changes, so the job keeps its lease or its debounce key.
local function move(id, job, state, due)
  if state == job[STATE] then
    job[DUE] = due
    put('due:' .. state, id, due)
  else
    leave(id, job)
    enter(id, job, state, due)
  end
end
local function setStatus(id, job, status)
  if status == job[STATUS] then return end
  put('at:' .. job[STATUS], id, false)
  put('at:' .. status, id, nowText)
  job[STATUS], job[CHANGED] = status, nowText
end

local function tagPrefix(name, value) return name .. '\\0' .. value .. '\\0' end
local function indexTags(id, tags, score)
  for name, value in pairs(tags) do put('tags', tagPrefix(name, value) .. id, score) end
end
local function setTags(id, job, tags)
  if job[TAGS] then
    indexTags(id, job[TAGS], false)
    job[TAGS] = false
  end
  if tags and next(tags) then
    indexTags(id, tags, '0')
    job[TAGS] = tags
  end
end
local function uniqueMember(key, id) return tagPrefix('', key) .. id end

local function deleteJob(id, job)
  leave(id, job)
  put('at:' .. job[STATUS], id, false)
  if job[KEPT] then put('expired:' .. job[STATUS], id, false) end
  if job[UNIQUE] then put('tags', uniqueMember(job[UNIQUE], id), false) end
  setTags(id, job, false)
  if job[ENTRIES] == 0 and not job[OUTPUT] then return call('DEL', base .. 'job:' .. id) end
  -- UNLINK frees a large job in the background.
  call((job[OUTPUT] or job[ENTRIES] > 64) and 'UNLINK' or 'DEL', base .. 'job:' .. id, base .. 'log:' .. id, base .. 'keys:' .. id)
end

-- An entry is the length of its key in bytes, a colon, the key and the value.
local function append(id, job, value, key)
  call('RPUSH', base .. 'log:' .. id, #key .. ':' .. key .. value)
  if key ~= '' then call('HSET', base .. 'keys:' .. id, key, '') end
  job[ENTRIES] = job[ENTRIES] + 1
end
local function splitEntry(text)
  local colon = string.find(text, ':', 1, true)
  local last = colon + tonumber(string.sub(text, 1, colon - 1))
  return string.sub(text, colon + 1, last), string.sub(text, last + 1)
end
-- A job for the client: its id, r, input, meta, progress and result.
local function readForReply(id)
  local fields = call('HMGET', base .. 'job:' .. id, 'r', 'input', 'meta', 'progress', 'result')
  return fields[1] and { id, fields[1], fields[2], fields[3], fields[4], fields[5] }
end
`

export const prelude: string = basics + jobFunctions

/** Follows the prelude in the scripts that take a unique key. */
export const holderFunction = `
-- Returns the id under which the key is indexed, and whether a repeat joins that job.
local function holderOf(key, untilWhen)
  local prefix = uniqueMember(key, '')
  local member = call('ZRANGEBYLEX', base .. 'tags', '(' .. prefix, '(' .. prefix .. '\\255', 'LIMIT', '0', '1')[1]
  if not member then return end
  local id = string.sub(member, #prefix + 1)
  local job = read(id)
  if not job or job[UNIQUE] ~= key or job[STATE] == 'ended' or job[STATE] == 'reporting' then return id, false end
  return id, untilWhen == 'ended' or job[STARTED] == ''
end
`

/** Follows the prelude in the scripts that end a job's retention. */
export const expiryFunctions: string = `
local keptSets = {}
-- Deletes a job whose retention is over, or keeps it until lingerMs after that. \`linger\` is that field of the name.
local function expire(id, job, linger)
  local deletion = tonumber(job[DUE]) + ${deletionDelayMs}
  if tonumber(linger or 0) <= now or deletion <= now then return deleteJob(id, job) end
  local part = 'expired:' .. job[STATUS]
  put('due:ended', id, integerText(deletion))
  put('at:' .. job[STATUS], id, false)
  put(part, id, job[CHANGED])
  keptSets[base .. part] = true
  setOptional(job, KEPT, true)
  call('HSET', base .. 'job:' .. id, 'r', encode(job))
end
-- The sets expire, so that none outlasts its jobs.
local function flushExpired()
  flush()
  for key in pairs(keptSets) do call('PEXPIRE', key, '${2 * deletionDelayMs}') keptSets[key] = nil end
end
`

/**
 * The main loop of a script for many names. It calls `forName(request, key)` for each element of `requests`. An
 * error in one name becomes that name's result, as a string. If the server refuses all writes, it does so before the first
 * one, and the whole script fails.
 */
export const forEachName = `
local results = {}
for index, request in ipairs(requests) do
  base = string.sub(KEYS[index], 1, -5)
  local isDone, result = pcall(forName, request, KEYS[index])
  -- The buffered changes of a name that failed are dropped, or they would be written under the next name's keys.
  if not isDone then
    result, sets, busy, groups = type(result) == 'table' and result.err or tostring(result), {}, {}, {}
    for _, code in ipairs({ 'OOM', 'READONLY', 'MISCONF', 'NOREPLICAS' }) do
      local refusal = string.match(result, '%f[%u]' .. code .. ' .*')
      if refusal then return { err = refusal } end
    end
  end
  results[index] = result
end
return { nowText, results }`
