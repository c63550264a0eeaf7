/**
 * The scripts that copy jobs for `holdfast move`. Each handles one page, so none blocks the server for long.
 * `../jobs/prelude.ts` describes the keys and defines the helpers. A job's parts are its journal entries and output values.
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
 * how many of its entries and output values were read.
 *
 * Returns `JobPageReply`: the jobs and, unless this is the last page, the same cursor for the next call. A page can end among the
 * parts of a job. Returns `false` if the cursor's job no longer has this status.
 */
export const readJobsScript: string = `${prelude}
local statusKey = base .. 'at:' .. ARGV[1]
-- Each element of found is { the job's fields, 1 if it holds its unique key, its entries, its output }.
local found, items, bytes = {}, 0, 0
local function isFull() return items >= ${pageItemsMax} or bytes >= ${pageBytesMax} end

-- Adds a job's next entries and then its output to its element of found, while the page has room. Takes and returns how many of
-- each have been read.
local function readParts(id, job, element, entriesRead, outputsRead)
  local entryCount, outputCount = job[ENTRIES], job[OUTPUT] or 0
  if entriesRead >= entryCount and outputsRead >= outputCount then return entriesRead, outputsRead end
  local journal, output = {}, {}
  element[3], element[4] = journal, output

  while entriesRead < entryCount and not isFull() do
    local stored = call('LRANGE', base .. 'log:' .. id, entriesRead, entriesRead + ${entriesAtOnce - 1})
    -- Its key was evicted or deleted by hand.
    if #stored == 0 then break end
    for _, text in ipairs(stored) do
      if isFull() then break end
      journal[#journal + 1] = { splitEntry(text) }
      entriesRead = entriesRead + 1
      items = items + 1
      bytes = bytes + #text
    end
  end

  while outputsRead < outputCount and not isFull() do
    local value = call('HGET', base .. 'job:' .. id, 'o' .. outputsRead)
    output[#output + 1] = value
    outputsRead = outputsRead + 1
    items = items + 1
    bytes = bytes + #value
  end
  return entriesRead, outputsRead
end

-- 1. Finish the job with which the previous page ended. Of its fields, only the id and the row are sent again.
local lastId = ARGV[2]
local firstRank = 0
if lastId then
  local lastRank = call('ZRANK', statusKey, lastId)
  if not lastRank then return false end
  firstRank = lastRank + 1
  local row = call('HGET', base .. 'job:' .. lastId, 'r')
  local job = row and decode(row)
  if job and not isExpired(job) then
    found[1] = { { lastId, row }, 0 }
    local entriesRead, outputsRead = readParts(lastId, job, found[1], tonumber(ARGV[3]), tonumber(ARGV[4]))
    if isFull() then return { found, lastId, entriesRead, outputsRead } end
  end
end

-- 2. Read the jobs after it.
local ids = call('ZRANGE', statusKey, firstRank, firstRank + ${pageItemsMax - 1})
for place, id in ipairs(ids) do
  local entriesRead, outputsRead = 0, 0
  local fields = readForReply(id)
  local job = fields and decode(fields[2])
  if job and not isExpired(job) then
    local holdsKey = job[UNIQUE] and call('ZSCORE', base .. 'tags', uniqueMember(job[UNIQUE], id))
    found[#found + 1] = { fields, holdsKey and 1 or 0 }
    local _, row, input, meta, progress, result = unpack(fields)
    items = items + 1
    bytes = bytes + #row + #input + #meta + #(progress or '') + #(result or '')
    entriesRead, outputsRead = readParts(id, job, found[#found], 0, 0)
  end
  -- Expired jobs do not fill the page, so more jobs may follow a whole range of ids even if it has room.
  if isFull() or place == ${pageItemsMax} then return { found, id, entriesRead, outputsRead } end
end
return { found }`

/**
 * Stores one page. ARGV[1] is JSON with two lists, which refer to the other arguments by index:
 * - `jobs`: `[id, index of the row, has progress, has a result]`. The input, meta, progress and result follow the row.
 * - `parts`: `[id, type, first position, index of the first value, a key for each value]`. Positions begin at 1.
 *
 * A job that exists is replaced, and a part that exists is skipped, so a page can be written again. Returns the id of a job that
 * is missing or lacks earlier parts, if there is one.
 */
export const writeJobsScript: string = `${prelude}
local page = decode(ARGV[1])

for _, given in ipairs(page.jobs) do
  local id, rowIndex, hasProgress, hasResult = unpack(given)
  local existing = read(id)
  local job = decode(ARGV[rowIndex])
  if existing then deleteJob(id, existing) end

  local key = base .. 'job:' .. id
  call('HSET', key, 'r', ARGV[rowIndex], 'input', ARGV[rowIndex + 1], 'meta', ARGV[rowIndex + 2])
  if hasProgress then call('HSET', key, 'progress', ARGV[rowIndex + 3]) end
  if hasResult then call('HSET', key, 'result', ARGV[rowIndex + (hasProgress and 4 or 3)]) end

  -- The indexes are rebuilt from the row.
  enter(id, job, job[STATE], job[DUE])
  put('at:' .. job[STATUS], id, job[CHANGED])
  if job[TAGS] then indexTags(id, job[TAGS], '0') end
  if job[UNIQUE] then put('tags', uniqueMember(job[UNIQUE], id), '0') end
  if job[DEBOUNCE] ~= '' then call('HSET', base .. 'debounce', job[DEBOUNCE], id) end
end
flush()

for _, parts in ipairs(page.parts) do
  local id, partType, firstPosition, firstIndex, keys = unpack(parts)
  local isOutput = partType == 'output'
  local job = read(id)
  if not job then return id end
  local storedCount = isOutput and (job[OUTPUT] or 0) or call('LLEN', base .. 'log:' .. id)
  if storedCount < firstPosition - 1 then return id end

  local lastPosition = firstPosition + #keys - 1
  for position = storedCount + 1, lastPosition do
    local offset = position - firstPosition
    local value = ARGV[firstIndex + offset]
    if isOutput then
      call('HSET', base .. 'job:' .. id, 'o' .. (position - 1), value)
    else
      append(id, job, value, keys[offset + 1])
    end
  end

  -- The row came with its final number of entries, so it is saved only for the length of the output.
  if isOutput and storedCount < lastPosition then
    setOptional(job, OUTPUT, lastPosition)
    call('HSET', base .. 'job:' .. id, 'r', encode(job))
  end
end`
