/**
 * `JobAdmin` on Redis. Workers call it and `trim` frees memory, so all its scripts run even when Redis is out of memory.
 *
 * Announcements belong to the namespace. The hash `announcements` holds each as `STORED_AT:TEXT`, and the sorted set
 * `announcement-ends` holds their expiry times.
 */
import { deletionDelayMs, type JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import { maintenanceBatchMax } from '../../../core/ports/jobs/job-exchange.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { redisJobHistory } from './history.ts'
import { expiryFunctions, prelude } from './prelude.ts'

const leasesMax = 10_000
/** The most jobs that one `trim` scans while it skips those in the state `reporting`. */
const trimScannedMax = 5 * maintenanceBatchMax
/** How many members of each `expired:STATUS` one `keepExpired` call checks. */
const sweepSizeMax = 500

/** ARGV: id, text and time to live. The time 0 withdraws the announcement. It also removes a batch of expired ones. */
const announceScript = allowOom(`${prelude}
local expired = call('ZRANGEBYSCORE', base .. 'announcement-ends', '-inf', nowText, 'LIMIT', '0', '${maintenanceBatchMax}')
if ARGV[3] == '0' then expired[#expired + 1] = ARGV[1] end
send('HDEL', base .. 'announcements', expired)
send('ZREM', base .. 'announcement-ends', expired)
if ARGV[3] == '0' then return end
call('HSET', base .. 'announcements', ARGV[1], nowText .. ':' .. ARGV[2])
call('ZADD', base .. 'announcement-ends', integerText(now + ARGV[3]), ARGV[1])`)

/** Returns the time, and the stored values. */
const announcementsScript = `${prelude}
local values = {}
for _, id in ipairs(call('ZRANGEBYSCORE', base .. 'announcement-ends', '(' .. nowText, '+inf')) do
  values[#values + 1] = call('HGET', base .. 'announcements', id) or nil
end
return { nowText, values }`

/** ARGV: 1 to include the progress. Returns the id, lease, attempt and progress of each job. */
const leasesScript = `${prelude}
local leases = {}
for _, id in ipairs(call('ZRANGEBYSCORE', base .. 'due:running', '(' .. nowText, '+inf', 'LIMIT', '0', '${leasesMax}')) do
  local job = read(id)
  local progress = ARGV[1] == '1' and call('HGET', base .. 'job:' .. id, 'progress') or nil
  if job then leases[#leases + 1] = { id, job[LEASE], job[ATTEMPT], progress } end
end
return leases`

/**
 * Ends the retention of a batch of the oldest jobs with a status. A job that is still `reporting` to its parent is spared.
 * ARGV: the status, and how many jobs to keep. Returns 1 if more may be left.
 */
const trimScript = allowOom(`${prelude}${expiryFunctions}
local key, keep = base .. 'at:' .. ARGV[1], tonumber(ARGV[2])
if call('ZCARD', key) <= keep then return 0 end
local linger = call('HGET', KEYS[1], 'linger')

-- 1. Expired jobs go first, so that they do not count among the newest.
local due = call('ZRANGEBYSCORE', base .. 'due:ended', '-inf', nowText, 'LIMIT', '0', '${maintenanceBatchMax}')
for _, id in ipairs(due) do
  local job = read(id)
  if job then expire(id, job, linger) else put('due:ended', id, false) end
end
flushExpired()
if #due == ${maintenanceBatchMax} then return 1 end

-- 2. Choose the oldest jobs: a batch, and as many more as may have to be spared.
local scanned = math.min(call('ZCARD', key) - keep, ${maintenanceBatchMax} + call('ZCARD', base .. 'due:reporting'), ${trimScannedMax})
if scanned <= 0 then return 0 end
local ids, trimmed = call('ZRANGE', key, '0', integerText(scanned - 1)), 0

-- 3. Only a job's row tells its tags, its unique key and whether it is reporting. If no job has those, and expired jobs are not
-- being kept, all are deleted without reading a row.
if tonumber(linger or 0) <= now and call('EXISTS', base .. 'tags', base .. 'due:reporting') == 0 then
  local keys = {}
  for at, id in ipairs(ids) do
    keys[3 * at - 2], keys[3 * at - 1], keys[3 * at] = base .. 'job:' .. id, base .. 'log:' .. id, base .. 'keys:' .. id
  end
  call('UNLINK', unpack(keys))
  call('ZREM', base .. 'due:ended', unpack(ids))
  call('ZREM', key, unpack(ids))
  return scanned == ${maintenanceBatchMax} and 1 or 0
end

-- 4. Otherwise each expires by itself. Of a job whose key is gone, only the member is left to remove.
for _, id in ipairs(ids) do
  local job = read(id)
  if not job or job[STATE] == 'ended' then
    if job then
      job[DUE] = nowText
      expire(id, job, linger)
    else
      put('at:' .. ARGV[1], id, false)
    end
    trimmed = trimmed + 1
    if trimmed == ${maintenanceBatchMax} then break end
  end
end
flushExpired()
return trimmed == ${maintenanceBatchMax} and 1 or 0`)

/** Also removes the oldest members of `expired:STATUS` whose job release 0.3 has deleted. */
const keepExpiredScript = allowOom(`${prelude}
call('HSET', KEYS[1], 'linger', integerText(now + ${2 * deletionDelayMs}))
for _, status in ipairs({ 'completed', 'failed', 'cancelled' }) do
  local members = call('ZRANGE', base .. 'expired:' .. status, '0', '${sweepSizeMax - 1}', 'WITHSCORES')
  for at = 1, #members, 2 do
    if not isKeptAs(members[at], status, tonumber(members[at + 1])) then put('expired:' .. status, members[at], false) end
  end
end
flush()`)

type LeaseReply = readonly [id: string, lease: string, attempt: number, progress?: string]

export function redisJobAdmin(
  connection: RedisConnection,
  keyPrefix: (name: string) => string,
): JobAdmin {
  const runScript = <Reply>(script: string, name: string, ...values: (string | number)[]) =>
    connection.script(script, [`${keyPrefix(name)}name`], values) as Promise<Reply>

  return {
    ...redisJobHistory(connection, keyPrefix('')),
    async announce(id, value, ttlMs) {
      await runScript(announceScript, '', id, value, ttlMs)
    },
    async announcements() {
      const [now, values] = await runScript<[string, string[]]>(announcementsScript, '')
      return values.map((stored) => {
        const colon = stored.indexOf(':')
        const ageMs = Math.max(0, Number(now) - Number(stored.slice(0, colon)))
        return { value: stored.slice(colon + 1), ageMs }
      })
    },
    async leases(name, withProgress) {
      const leases = await runScript<LeaseReply[]>(leasesScript, name, Number(withProgress))
      return leases.map(([id, lease, attempt, progress]) => ({ id, lease, attempt, progress }))
    },
    trim: async (name, status, keep) => (await runScript(trimScript, name, status, keep)) === 1,
    async keepExpired(name) {
      await runScript(keepExpiredScript, name)
    },
  }
}
