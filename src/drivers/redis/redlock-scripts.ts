/**
 * The Redlock scripts, each of which runs on one master. A lock is a string: the attempt id, a space and the holder's label.
 * Every reply starts with 1 or 0 for whether the attempt holds the lock, followed by the time to live in milliseconds.
 */

const readLock = `
  local value = redis.call('GET', KEYS[1])
  local left = math.max(redis.call('PTTL', KEYS[1]), 0)
  local mine = value and string.match(value, '^[^ ]+') == ARGV[1]`

/**
 * ARGV: attempt, time to live, holder, restart delay, and an attempt to release first (or an empty string). The reply says
 * `held` if that attempt had the lock. A master that has just started may have lost a lock, so it does not vote until all such
 * locks have expired.
 */
export const voteScript: string = `${readLock}
  local held = ''
  if value and string.match(value, '^[^ ]+') == ARGV[5] then
    redis.call('DEL', KEYS[1])
    value = false
    held = 'held'
  end
  if mine then return {1, left, held} end
  if value then return {0, left, held} end
  local delay = tonumber(ARGV[4])
  if delay > 0 then
    local up = tonumber(string.match(redis.call('INFO', 'server'), 'uptime_in_seconds:(%d+)')) * 1000
    if up <= delay then return {0, delay - up + 1000, held == '' and 'warming' or held} end
  end
  redis.call('SET', KEYS[1], ARGV[1] .. ' ' .. ARGV[3], 'PX', ARGV[2])
  return {1, tonumber(ARGV[2]), held}`

/** ARGV: attempt, time to live. It never shortens the lease. */
export const extendScript: string = `${readLock}
  if not mine then return {0, left} end
  if tonumber(ARGV[2]) > left then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
  return {1, math.max(left, tonumber(ARGV[2]))}`

/** ARGV: attempt. */
export const releaseScript: string = `${readLock}
  if not mine then return {0, 0} end
  redis.call('DEL', KEYS[1])
  return {1, left}`

export const readScript = `
  local value = redis.call('GET', KEYS[1])
  if not value then return {0, 0} end
  return {1, math.max(redis.call('PTTL', KEYS[1]), 0), value}`
