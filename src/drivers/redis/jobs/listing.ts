/**
 * `JobStore.list` on Redis. Without tags, a page is a range of the status's sorted set.
 *
 * The tag index is not ordered by time (see `prelude.ts`), so a page with tags comes from the cheaper of two scans. A status
 * scan checks the tags of each job. A scan of the rarest tag looks up each job's time and keeps the jobs that sort first.
 * Either way, the cost of a page is roughly bounded by the number of jobs with that tag, and no script reads more than
 * `scannedMax` jobs.
 */
import type { JobListing, JobPage, JobPosition } from '../../../core/ports/jobs/job-store.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import { pageStart } from '../../shared/jobs/job-rows.ts'
import { type JobReply, parseVisibleJobs } from './encoding.ts'
import { prelude } from './prelude.ts'

/** Runs a script on the keys of one name. */
export type RunScript = <Reply>(
  script: string,
  values: readonly (string | number)[],
) => Promise<Reply>

export const scannedMax = 1_000

/** A filter is the JSON of a page's `group` and `tags`. */
export const filterFunction = `
local function matches(id, filter)
  local job = read(id)
  if not job or (filter.group and filter.group ~= job[GROUP]) then return false end
  for name, value in pairs(filter.tags or {}) do
    if not job[TAGS] or job[TAGS][name] ~= value then return false end
  end
  return job
end
`

export const rankFunction = `
local function isBefore(one, other)
  for at = 1, math.min(#one, #other) do
    local a, b = string.byte(one, at), string.byte(other, at)
    if a ~= b then return a < b end
  end
  return #one < #other
end
-- The rank of the first member from a position on, or after it, by bisection among those of the same time.
local function rankOf(key, changed, start, isAfter)
  local low = call('ZCOUNT', key, '-inf', '(' .. changed)
  local high = low + call('ZCOUNT', key, changed, changed)
  while low < high do
    local middle = math.floor((low + high) / 2)
    local id = call('ZRANGE', key, middle, middle)[1]
    if isBefore(id, start) or (id == start and isAfter) then low = middle + 1 else high = middle end
  end
  return low
end
`

/**
 * ARGV: status, 1 for newest first, the time and id before the page, the last time, limit, the filter, 1 to include expired
 * jobs that are still stored. Returns the server time, the jobs, and the time and id of the next cursor.
 */
const statusPageScript = `${prelude}${filterFunction}${rankFunction}
local isBackwards, limit, filter = ARGV[2] == '1', tonumber(ARGV[6]), decode(ARGV[7])
local reach = next(filter) and ${scannedMax} or limit
-- Returns a function that gives the id and time of each member from the start of the page.
local function membersOf(key)
  local low = rankOf(key, ARGV[3], ARGV[4], not isBackwards)
  local members = {}
  if not isBackwards then members = call('ZRANGE', key, low, low + reach - 1, 'WITHSCORES')
  elseif low > 0 then members = call('ZRANGE', key, math.max(0, low - reach), low - 1, 'WITHSCORES') end
  local at, step = isBackwards and #members + 2 or 0, isBackwards and -2 or 2
  return function()
    at = at + step
    if members[at] then return members[at - 1], tonumber(members[at]) end
  end
end
local nextRetained = membersOf(base .. 'at:' .. ARGV[1])
local nextExpired = ARGV[8] == '1' and membersOf(base .. 'expired:' .. ARGV[1]) or function() end
local retained, retainedAt = nextRetained()
local expired, expiredAt = nextExpired()
local function isExpiredNext()
  if not (expired and retained) then return expired end
  if expired == retained and expiredAt == retainedAt then return false end
  return (expiredAt < retainedAt or (expiredAt == retainedAt and isBefore(expired, retained))) ~= isBackwards
end
local jobs, last = {}, tonumber(ARGV[5])
for step = 1, reach do
  local id, changed, isKept = retained, retainedAt, isExpiredNext()
  if isKept then id, changed = expired, expiredAt expired, expiredAt = nextExpired() else retained, retainedAt = nextRetained() end
  if not id or (isBackwards and changed < last) or (not isBackwards and changed > last) then break end
  if (not isKept or isKeptAs(id, ARGV[1], changed)) and (not next(filter) or matches(id, filter)) then jobs[#jobs + 1] = readForReply(id) or nil end
  if #jobs == limit or step == reach then return { nowText, jobs, integerText(changed), id } end
end
return { nowText, jobs }`

/** ARGV: status, the first and last time, the tags. Returns the time, the status's count in that range, the rarest tag, and its count. */
const estimateScript = `${prelude}
local rarest, fewest = '', math.huge
for name, value in pairs(decode(ARGV[4])) do
  local prefix = tagPrefix(name, value)
  local count = call('ZLEXCOUNT', base .. 'tags', '(' .. prefix, '(' .. prefix .. '\\255')
  if count < fewest then rarest, fewest = name, count end
end
return { nowText, call('ZCOUNT', base .. 'at:' .. ARGV[1], ARGV[2], ARGV[3]), rarest, fewest }`

/**
 * ARGV: status, the first and last time, the filter, the name of one of its tags, the id after which to continue. Returns the
 * time and id of each matching job, and the id at which the scan stopped.
 */
const tagScanScript = `${prelude}${filterFunction}
local first, last, filter, ids, found = tonumber(ARGV[2]), tonumber(ARGV[3]), decode(ARGV[4]), {}, {}
local prefix = tagPrefix(ARGV[5], filter.tags[ARGV[5]])
local members = call('ZRANGEBYLEX', base .. 'tags', '(' .. prefix .. ARGV[6], '(' .. prefix .. '\\255', 'LIMIT', '0', '${scannedMax}')
if #members == 0 then return { found } end
for place, member in ipairs(members) do ids[place] = string.sub(member, #prefix + 1) end
for place, score in ipairs(call('ZMSCORE', base .. 'at:' .. ARGV[1], unpack(ids))) do
  local changed = tonumber(score)
  if changed and changed >= first and changed <= last and matches(ids[place], filter) then
    found[#found + 1] = { changed, ids[place] }
  end
end
return { found, ids[${scannedMax}] }`

/** ARGV: status, the filter, and the time and id of each job. Returns the server time and the jobs that still match. */
const unchangedJobsScript = `${prelude}${filterFunction}
local filter, jobs = decode(ARGV[2]), {}
for at = 3, #ARGV, 2 do
  local id = ARGV[at + 1]
  if tonumber(call('ZSCORE', base .. 'at:' .. ARGV[1], id)) == tonumber(ARGV[at]) and matches(id, filter) then
    jobs[#jobs + 1] = readForReply(id)
  end
end
return { nowText, jobs }`

const encodeFilter = ({ group, tags }: JobPage): string => JSON.stringify({ group, tags })

export async function listJobs(runScript: RunScript, page: JobPage): Promise<JobListing> {
  const { status, tags = {}, isNewestFirst, limit } = page
  if (Object.keys(tags).length === 0) return scanStatus(runScript, page)
  const [startMs] = pageStart(page)
  const [fromMs, toMs] = isNewestFirst
    ? [page.fromMs, Math.min(startMs, page.toMs)]
    : [startMs, page.toMs]
  const [now, statusCount, rarestTag, taggedCount] = await runScript<
    [string, number, string, number]
  >(estimateScript, [status, fromMs, toMs, JSON.stringify(tags)])
  if (statusCount === 0 || taggedCount === 0) return { jobs: [] }
  if (statusCount <= taggedCount) return scanStatus(runScript, page)
  if (taggedCount < scannedMax) return scanTag(runScript, page, { name: rarestTag, fromMs, toMs })
  // Both sets are large. One page of the status scan shows how many of its jobs match, and so which scan is cheaper.
  const sample = await scanStatus(runScript, page)
  const fillsPageSooner = sample.jobs.length * taggedCount >= limit * scannedMax
  if (fillsPageSooner || sample.next === undefined) return sample
  // The scan ends at the current time. It takes several scripts, which would see only some of the jobs that arrive meanwhile,
  // and `next` would skip the others.
  return scanTag(runScript, page, { name: rarestTag, fromMs, toMs: Math.min(toMs, Number(now)) })
}

async function scanStatus(runScript: RunScript, page: JobPage): Promise<JobListing> {
  const { status, isNewestFirst, fromMs, toMs, limit, includesExpired = false } = page
  const [now, jobs, changed, id] = await runScript<[string, JobReply[], string?, string?]>(
    statusPageScript,
    [
      status,
      Number(isNewestFirst),
      ...pageStart(page),
      isNewestFirst ? fromMs : toMs,
      limit,
      encodeFilter(page),
      Number(includesExpired),
    ],
  )
  return {
    jobs: parseVisibleJobs(now, jobs, includesExpired),
    next: id === undefined ? undefined : { changedAtMs: Number(changed), id },
  }
}

interface TagScan {
  readonly name: string
  readonly fromMs: number
  readonly toMs: number
}

function comparePositions(a: JobPosition, b: JobPosition): number {
  if (a.changedAtMs !== b.changedAtMs) return a.changedAtMs - b.changedAtMs
  if (a.id === b.id) return 0
  return utf8SortKey(a.id) < utf8SortKey(b.id) ? -1 : 1
}

/** Scans all jobs with the tag, keeps the positions of those that sort first, and then reads only these jobs. */
async function scanTag(runScript: RunScript, page: JobPage, scan: TagScan): Promise<JobListing> {
  const { status, isNewestFirst, limit } = page
  const compare = (a: JobPosition, b: JobPosition): number =>
    (isNewestFirst ? -1 : 1) * comparePositions(a, b)
  const [startMs, startId] = pageStart(page)
  const start = { changedAtMs: startMs, id: startId }
  let { fromMs, toMs } = scan
  let pagePositions: JobPosition[] = []
  let last: JobPosition | undefined
  for (let after: string | undefined = ''; after !== undefined;) {
    const values: (string | number)[] = [status, fromMs, toMs, encodeFilter(page), scan.name, after]
    const [matches, cursor]: [[number, string][], string?] = await runScript(tagScanScript, values)
    const positions = matches.map(([changedAtMs, id]) => ({ changedAtMs, id }))
    pagePositions.push(...positions.filter((position) => compare(start, position) < 0))
    pagePositions = pagePositions.sort(compare).slice(0, limit)
    last = pagePositions[limit - 1]
    // Jobs that sort after a full page need not be read.
    if (last && isNewestFirst) fromMs = last.changedAtMs
    else if (last) toMs = last.changedAtMs
    after = cursor
  }
  if (pagePositions.length === 0) return { jobs: [] }
  const values = [
    status,
    encodeFilter(page),
    ...pagePositions.flatMap(({ changedAtMs, id }) => [changedAtMs, id]),
  ]
  return {
    jobs: parseVisibleJobs(...(await runScript<[string, JobReply[]]>(unchangedJobsScript, values))),
    next: last,
  }
}
