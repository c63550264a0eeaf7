/**
 * `JobSearch` on Redis. A script blocks the server, so a search is a series of short ones, between which jobs change.
 *
 * With tags it follows the index of the rarest, in which a job keeps its place. Otherwise it follows each status from old to new. A
 * job that changes its status moves to the new end of another, so the scan is complete once a single script reaches all ends.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import type {
  CreationPosition,
  JobSearch,
  StoredJobFilter,
} from '../../../core/ports/jobs/job-search.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import { filterFunction, type RunScript, rankFunction, scannedMax } from './listing.ts'
import { prelude } from './prelude.ts'

/** ARGV of every script: the filter, its first and last time, and the cursor or nothing. */
const selection = `${prelude}${filterFunction}
local filter, first, last, found, isSelected = decode(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), {}, {}
local cursor = ARGV[4] and decode(ARGV[4])
for _, status in ipairs(filter.statuses) do isSelected[status] = true end
local function selected(id)
  local job = matches(id, filter)
  return job and isSelected[job[STATUS]] and tonumber(job[CHANGED]) >= first and tonumber(job[CHANGED]) <= last and job
end
local function visit(id)
  local job = selected(id)
  if job and not isExpired(job) then found[#found + 1] = { id, job[CREATED] } end
end
`

/** For a filter without group and tags. Returns -1 if there are too many expired jobs to subtract. */
const countScript = `${selection}
local count, expired = 0, call('ZRANGEBYSCORE', base .. 'due:ended', '-inf', nowText, 'LIMIT', '0', '${scannedMax}')
if #expired == ${scannedMax} then return -1 end
for _, status in ipairs(filter.statuses) do count = count + call('ZCOUNT', base .. 'at:' .. status, ARGV[2], ARGV[3]) end
for _, id in ipairs(expired) do
  local job = selected(id)
  if job and call('ZSCORE', base .. 'at:' .. job[STATUS], id) then count = count - 1 end
end
return count`

/** `left` is the number of index entries after `cursor`. */
type ScanReply = [found: [id: string, created: string][], left: number, cursor: string]

/** The cursor is the name of the rarest tag, and the last id that was visited. */
const tagScript = `${selection}
if not cursor then
  local fewest = math.huge
  for name, value in pairs(filter.tags) do
    local prefix = tagPrefix(name, value)
    local count = call('ZLEXCOUNT', base .. 'tags', '(' .. prefix, '(' .. prefix .. '\\255')
    if count < fewest then cursor, fewest = { name, '' }, count end
  end
end
local prefix = tagPrefix(cursor[1], filter.tags[cursor[1]])
local bound = '(' .. prefix .. '\\255'
for _, member in ipairs(call('ZRANGEBYLEX', base .. 'tags', '(' .. prefix .. cursor[2], bound, 'LIMIT', '0', '${scannedMax}')) do
  cursor[2] = string.sub(member, #prefix + 1)
  visit(cursor[2])
end
return { found, call('ZLEXCOUNT', base .. 'tags', '(' .. prefix .. cursor[2], bound), encode(cursor) }`

/** The cursor has the time and id of the last job that was visited in each status. */
const statusScript = `${selection}${rankFunction}
local budget, left = ${scannedMax}, 0
cursor = cursor or {}
for _, status in ipairs(filter.statuses) do
  local key, after = base .. 'at:' .. status, cursor[status] or { ARGV[2], '' }
  local from = rankOf(key, after[1], after[2], true)
  local count = math.max(0, call('ZCOUNT', key, '-inf', ARGV[3]) - from)
  local taken = math.min(count, budget)
  if taken > 0 then
    local members = call('ZRANGE', key, from, from + taken - 1, 'WITHSCORES')
    for at = 1, #members, 2 do visit(members[at]) end
    -- Jobs with lower ids can still arrive in this millisecond.
    local changed = tonumber(members[#members])
    cursor[status] = { integerText(changed), changed == now and '' or members[#members - 1] }
  end
  budget, left = budget - taken, left + count - taken
end
return { found, left, encode(cursor) }`

/** A scan gives up after this many scripts that have not brought it closer to its end. */
const stallsMax = 100

const encodeFilter = ({ statuses, group, tags, fromMs, toMs }: StoredJobFilter) => [
  JSON.stringify({ statuses, group, tags }),
  fromMs,
  toMs,
]

function compareCreation(a: CreationPosition, b: CreationPosition): number {
  if (a.createdAtMs !== b.createdAtMs) return a.createdAtMs - b.createdAtMs
  if (a.id === b.id) return 0
  return utf8SortKey(a.id) < utf8SortKey(b.id) ? -1 : 1
}

export function redisJobSearch(scriptsOf: (name: string) => RunScript): JobSearch {
  /** Yields a job again if its status has changed. */
  async function* scan(name: string, filter: StoredJobFilter): AsyncIterable<ScanReply[0]> {
    const script = filter.tags === undefined ? statusScript : tagScript
    let after: string[] = []
    let leftMin = Number.POSITIVE_INFINITY
    for (let stalls = 0; stalls < stallsMax;) {
      const [found, left, cursor] = await scriptsOf(name)<ScanReply>(script, [
        ...encodeFilter(filter),
        ...after,
      ])
      yield found
      if (left === 0) return
      stalls = left < leftMin ? 0 : stalls + 1
      leftMin = Math.min(leftMin, left)
      after = [cursor]
    }
    throw new StoreBusyError(
      `the jobs of "${name}" change faster than they can be searched; try again, or give toMs`,
    )
  }

  return {
    async count(name, filter) {
      if ((filter.tags ?? filter.group) === undefined) {
        const count = await scriptsOf(name)<number>(countScript, encodeFilter(filter))
        if (count >= 0) return count
      }
      const ids = new Set<string>()
      for await (const found of scan(name, filter)) for (const [id] of found) ids.add(id)
      return ids.size
    },
    async byCreation(name, page) {
      const { start, limit, isNewestFirst } = page
      const compare = (a: CreationPosition, b: CreationPosition): number =>
        (isNewestFirst ? -1 : 1) * compareCreation(a, b)
      const kept = new Map<string, CreationPosition>()
      const sorted = () => [...kept.values()].sort(compare)
      for await (const found of scan(name, page)) {
        for (const [id, created] of found) {
          const position = { createdAtMs: Number(created), id }
          if (start === undefined || compare(start, position) <= 0) kept.set(id, position)
        }
        if (kept.size > 2 * limit) for (const { id } of sorted().slice(limit)) kept.delete(id)
      }
      return sorted().slice(0, limit)
    },
  }
}
