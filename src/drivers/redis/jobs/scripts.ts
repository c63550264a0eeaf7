/**
 * The scripts that declare, add and read jobs. Large strings are separate arguments, and the rest is one JSON argument.
 */
import { allowOom } from '../server/out-of-memory.ts'
import { addPlain } from './plain-jobs.ts'
import {
  basics,
  forEachName,
  holderFunction,
  inlineFields,
  jobFunctions,
  prelude,
} from './prelude.ts'

/** KEYS[1] is any hash. ARGV: field and value. */
export const setIfAbsentScript: string = allowOom(`
redis.call('HSETNX', KEYS[1], ARGV[1], ARGV[2])
return redis.call('HGET', KEYS[1], ARGV[1])`)

export const readHashScript = "return redis.call('HGETALL', KEYS[1])"

/** ARGV: the channel, and 1 or 0. */
export const pauseScript: string = allowOom(`
redis.call('HSET', KEYS[1], 'paused', ARGV[2])
if ARGV[2] == '0' then redis.call('HDEL', KEYS[1], 'pausedUntil') end
redis.pcall('PUBLISH', ARGV[1] .. 'ready', '')`)

/** ARGV: the duration. */
export const pauseForScript: string = allowOom(`${basics}
local stored = tonumber(call('HGET', KEYS[1], 'pausedUntil') or 0)
call('HSET', KEYS[1], 'pausedUntil', integerText(math.max(stored, now + ARGV[1])))`)

/**
 * The request for a name holds its channel and its jobs. Each job is `[id, group, priority, delayMs, child, debounce,
 * delayMaxMs, hasEntry, entryKey, inputIndex, tags, dueAtMs, uniqueKey, until]`, where the last four are absent or `false` if
 * unused. In ARGV, a job's meta and entry follow its input.
 *
 * If all jobs are plain, the request holds only their ids and the index of the first input. The result lists the jobs that
 * were not added.
 *
 * Each job has one of four outcomes, which are tried in this order. It has `joined` the job that holds its unique key.
 * It is `debounced`, and replaces the input of the delayed job with its debounce key. It `exists`, because an unexpired
 * job has its id. Otherwise it is added. In the script, `given[N]` is the Nth field of the list above, counted from 1.
 */
export const addScript: string = inlineFields(`${basics}${addPlain}
local requests = decode(ARGV[1])
-- Redis creates a script's functions at every call, so the common case returns before the others are defined.
local only = not requests[2] and requests[1]
if only and only[3] and addPlain(KEYS[1], only[1], only[2], only[3]) then return { nowText, { {} } } end
${jobFunctions}
${holderFunction}
local function forName(request, nameKey)
  local jobs, first, others = request[2], request[3], {}
  if first then
    if addPlain(nameKey, request[1], jobs, first) then return others end
    for place, id in ipairs(jobs) do jobs[place] = { id, '', 0, 0, false, '', 0, false, '', first + 2 * place - 2 } end
  end
  local isDelayed = false
  local seq = call('HINCRBY', nameKey, 'seq', integerText(#jobs)) - #jobs
  for place, given in ipairs(jobs) do
    local id, debounce, unique = given[1], given[6], given[13]
    local delay = given[12] and math.max(0, given[12] - now) or given[4]
    local holder, joins
    if unique then holder, joins = holderOf(unique, given[14]) end
    isDelayed = isDelayed or delay > 0
    local input, meta = ARGV[given[10]], ARGV[given[10] + 1]
    local delayed = debounce ~= '' and call('HGET', base .. 'debounce', debounce)
    local job = delayed and read(delayed)
    if joins then others[#others + 1] = { place, 'joined', holder }
    elseif job and tonumber(job[DUE]) > now then
      move(delayed, job, 'delayed', integerText(math.min(tonumber(job[LATEST]), now + delay)))
      setTags(delayed, job, given[11])
      call('HSET', base .. 'job:' .. delayed, 'r', encode(job), 'input', input, 'meta', meta)
      others[#others + 1] = { place, 'debounced', delayed }
    else
      if job then
        job[DEBOUNCE] = ''
        call('HSET', base .. 'job:' .. delayed, 'r', encode(job))
        call('HDEL', base .. 'debounce', debounce)
      end
      job = read(id)
      if job and isExpired(job) then deleteJob(id, job) job = nil end
      if job then
        others[#others + 1] = { place, 'exists', unpack(call('HMGET', base .. 'job:' .. id, 'input', 'meta')) }
      else
        local state = delay == 0 and 'waiting' or 'delayed'
        local order = orderOf(given[3], seq + place)
        job = { state, state, given[2], given[3], 0, '', 0, nowText, '', nowText, '', order, false, given[5], '', '', debounce, '' }
        enter(id, job, state, delay == 0 and nowText or integerText(now + delay))
        put('at:' .. state, id, nowText)
        if debounce ~= '' then job[LATEST] = integerText(now + given[7]) call('HSET', base .. 'debounce', debounce, id) end
        if given[11] then setTags(id, job, given[11]) end
        if holder then put('tags', uniqueMember(unique, holder), false) end
        if unique then setOptional(job, UNIQUE, unique) put('tags', uniqueMember(unique, id), '0') end
        if given[8] then append(id, job, ARGV[given[10] + 2], given[9]) end
        call('HSET', base .. 'job:' .. id, 'r', encode(job), 'input', input, 'meta', meta)
      end
    end
  end
  -- If the group has had waiting jobs, the workers know of those, and will come back for it.
  if flush() or isDelayed then notify(request[1], 'ready') end
  return others
end
${forEachName}`)

/** Child jobs are accepted even when Redis is out of memory, because their parents need them to finish. */
export const addChildrenScript: string = allowOom(addScript)

/** ARGV: ids. Returns the time, and the jobs. */
export const getScript: string = `${prelude}
local jobs = {}
for _, id in ipairs(ARGV) do jobs[#jobs + 1] = readForReply(id) or nil end
return { nowText, jobs }`

/** ARGV: id, and the first and last index. Returns a key and a value for each entry. */
export const journalScript: string = `${prelude}
local job, entries = read(ARGV[1]), {}
if not job or isExpired(job) then return entries end
for _, text in ipairs(call('LRANGE', base .. 'log:' .. ARGV[1], ARGV[2], ARGV[3])) do entries[#entries + 1] = { splitEntry(text) } end
return entries`

/** ARGV: id, the number of values to skip, and the limit. */
export const outputScript: string = `${prelude}
local job, fields = read(ARGV[1]), {}
if not job or isExpired(job) then return fields end
for at = tonumber(ARGV[2]), math.min(ARGV[2] + ARGV[3], job[OUTPUT] or 0) - 1 do fields[#fields + 1] = 'o' .. at end
return #fields > 0 and call('HMGET', base .. 'job:' .. ARGV[1], unpack(fields)) or fields`

/** ARGV: ids. Returns the length of each job's output. */
export const outputLengthsScript: string = `${prelude}
local lengths = {}
for place, id in ipairs(ARGV) do lengths[place] = (read(id) or {})[OUTPUT] or 0 end
return lengths`

/** ARGV: statuses. Returns ready, oldestMs, leased, paused, the end of a timed pause or 0, and the count of each status. */
export const countsScript: string = `${prelude}
local ready, oldest = 0, now
for _, state in ipairs({ 'delayed', 'waiting', 'running' }) do
  ready = ready + call('ZCOUNT', base .. 'due:' .. state, '-inf', nowText)
  oldest = math.min(oldest, tonumber(call('ZRANGE', base .. 'due:' .. state, 0, 0, 'WITHSCORES')[2] or now))
end
local leased = call('ZCOUNT', base .. 'due:running', '(' .. nowText, '+inf')
local pausedUntil = tonumber(call('HGET', KEYS[1], 'pausedUntil') or 0)
local counts = { ready, now - oldest, leased, tonumber(call('HGET', KEYS[1], 'paused') or 0), pausedUntil > now and pausedUntil or 0 }
for _, status in ipairs(ARGV) do counts[#counts + 1] = call('ZCARD', base .. 'at:' .. status) end
return counts`
