/**
 * The scripts that copy jobs for `holdfast move`. Each handles one page, so none blocks the server for long.
 */
import { prelude } from '../jobs/prelude.ts'

const pageItemsMax = 1_000
const pageBytesMax = 4_000_000
/** The size of an entry is unknown until it is read, so only this many are read at once. */
const entriesAtOnce = 16

/** Returns whether the name is paused, its highest sequence number, and the end of a timed pause. */
export const readNameScript = "return redis.call('HMGET', KEYS[1], 'paused', 'seq', 'pausedUntil')"

/** ARGV: 1 or 0 for paused, the highest sequence number, and the end of a timed pause or 0. */
export const writeNameScript = `
redis.call('HSET', KEYS[1], 'paused', ARGV[1])
if ARGV[3] ~= '0' then redis.call('HSET', KEYS[1], 'pausedUntil', ARGV[3]) end
if tonumber(redis.call('HGET', KEYS[1], 'seq') or 0) < tonumber(ARGV[2]) then redis.call('HSET', KEYS[1], 'seq', ARGV[2]) end`

/**
 * Reads the jobs of one status in the order of `at:STATUS`. ARGV: the status; the id of the last job that was read, or nothing; and
 * how many of its entries and output values were read. Returns `JobPageReply`.
 */
export const readJobsScript: string = `${prelude}
local key, items, bytes, found = base .. 'at:' .. ARGV[1], 0, 0, {}
local function isFull() return items >= ${pageItemsMax} or bytes >= ${pageBytesMax} end
-- Reads on from these counts while the page has room. Returns the new counts.
local function readParts(id, job, reply, entries, outputs)
  if entries >= job[ENTRIES] and outputs >= (job[OUTPUT] or 0) then return entries, outputs end
  local journal, output = {}, {}
  reply[3], reply[4] = journal, output
  while entries < job[ENTRIES] and not isFull() do
    local stored = call('LRANGE', base .. 'log:' .. id, entries, entries + ${entriesAtOnce - 1})
    -- Its key was evicted or deleted by hand.
    if #stored == 0 then break end
    for _, text in ipairs(stored) do
      if isFull() then break end
      journal[#journal + 1], entries, items, bytes = { splitEntry(text) }, entries + 1, items + 1, bytes + #text
    end
  end
  while outputs < (job[OUTPUT] or 0) and not isFull() do
    local value = call('HGET', base .. 'job:' .. id, 'o' .. outputs)
    output[#output + 1], outputs, items, bytes = value, outputs + 1, items + 1, bytes + #value
  end
  return entries, outputs
end

local rank = 0
if ARGV[2] then
  local id = ARGV[2]
  rank = call('ZRANK', key, id)
  if not rank then return false end
  rank = rank + 1
  local text = call('HGET', base .. 'job:' .. id, 'r')
  local job = text and decode(text)
  if job and not isExpired(job) then
    found[1] = { { id, text }, 0 }
    local entries, outputs = readParts(id, job, found[1], tonumber(ARGV[3]), tonumber(ARGV[4]))
    if isFull() then return { found, id, entries, outputs } end
  end
end
local ids = call('ZRANGE', key, rank, rank + ${pageItemsMax - 1})
for place, id in ipairs(ids) do
  local fields, entries, outputs = readForReply(id), 0, 0
  local job = fields and decode(fields[2])
  if job and not isExpired(job) then
    local holdsKey = job[UNIQUE] and call('ZSCORE', base .. 'tags', uniqueMember(job[UNIQUE], id))
    found[#found + 1] = { fields, holdsKey and 1 or 0 }
    items, bytes = items + 1, bytes + #fields[2] + #fields[3] + #fields[4] + #(fields[5] or '') + #(fields[6] or '')
    entries, outputs = readParts(id, job, found[#found], 0, 0)
  end
  if isFull() or place == ${pageItemsMax} then return { found, id, entries, outputs } end
end
return { found }`

/**
 * ARGV[1] is JSON: the jobs, each `[id, the index in ARGV of its r, has progress, has a result]`, where input, meta, progress and
 * result follow `r`; and the parts, each `[id, type, the first position, the index of the first value, a key for each value]`. A job
 * that exists is replaced, and a part that exists is skipped, so a page can be written again. Returns the id of a job that lacks
 * earlier parts.
 */
export const writeJobsScript: string = `${prelude}
local page = decode(ARGV[1])
for _, given in ipairs(page.jobs) do
  local id, at = given[1], given[2]
  local old, job = read(id), decode(ARGV[at])
  if old then deleteJob(id, old) end
  local key = base .. 'job:' .. id
  call('HSET', key, 'r', ARGV[at], 'input', ARGV[at + 1], 'meta', ARGV[at + 2])
  if given[3] then call('HSET', key, 'progress', ARGV[at + 3]) end
  if given[4] then call('HSET', key, 'result', ARGV[at + (given[3] and 4 or 3)]) end
  enter(id, job, job[STATE], job[DUE])
  put('at:' .. job[STATUS], id, job[CHANGED])
  if job[TAGS] then indexTags(id, job[TAGS], '0') end
  if job[UNIQUE] then put('tags', uniqueMember(job[UNIQUE], id), '0') end
  if job[DEBOUNCE] ~= '' then call('HSET', base .. 'debounce', job[DEBOUNCE], id) end
end
flush()
for _, parts in ipairs(page.parts) do
  local id, isOutput, first, at, keys = parts[1], parts[2] == 'output', parts[3], parts[4], parts[5]
  local job = read(id)
  local length = job and (isOutput and (job[OUTPUT] or 0) or call('LLEN', base .. 'log:' .. id))
  if not job or length < first - 1 then return id end
  for place = length - first + 2, #keys do
    local value = ARGV[at + place - 1]
    if isOutput then call('HSET', base .. 'job:' .. id, 'o' .. (first + place - 2), value) else append(id, job, value, keys[place]) end
  end
  if isOutput and length < first + #keys - 1 then
    setOptional(job, OUTPUT, first + #keys - 1)
    call('HSET', base .. 'job:' .. id, 'r', encode(job))
  end
end`
