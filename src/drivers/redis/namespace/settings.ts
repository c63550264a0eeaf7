/**
 * Settings that stores keep in hashes, such as the limits of a queue. A process caches what it has read, and writes it back if
 * Redis has lost its data.
 */
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'

export type Settings = Readonly<Record<string, number | undefined>>

export interface StoredSettings {
  /**
   * Stores settings. `initial` applies only to a hash that neither exists nor is cached, while `given` always applies.
   * @returns the settings now in effect.
   */
  declare(key: string, settings?: { initial?: Settings; given?: Settings }): Promise<Settings>
  /** What `declare` returned last. */
  cached(key: string): Settings | undefined
  restore(): Promise<void>
}

/** ARGV: three JSON lists of names and values. The first is set in a new hash, the second where missing, and the third always. */
const declareScript = allowOom(`
local function each(list, command)
  local words = cjson.decode(list)
  for at = 1, #words, 2 do redis.call(command, KEYS[1], words[at], words[at + 1]) end
end
if redis.call('EXISTS', KEYS[1]) == 0 then each(ARGV[1], 'HSET') end
each(ARGV[2], 'HSETNX')
each(ARGV[3], 'HSET')
return redis.call('HGETALL', KEYS[1])`)

const encodeSettings = (settings: Settings = {}): string =>
  JSON.stringify(
    Object.entries(settings).flatMap(([name, value]) =>
      value === undefined ? [] : [name, String(value)],
    ),
  )

export function createStoredSettings(connection: RedisConnection): StoredSettings {
  const cache = new Map<string, Settings>()
  const declare: StoredSettings['declare'] = async (key, { initial, given } = {}) => {
    const cached = cache.get(key)
    const values = [
      encodeSettings(cached ?? initial),
      encodeSettings(cached),
      encodeSettings(given),
    ]
    const reply = (await connection.script(declareScript, [key], values)) as readonly string[]
    const settings: Record<string, number> = {}
    for (let index = 0; index < reply.length; index += 2)
      settings[String(reply[index])] = Number(reply[index + 1])
    if (reply.length > 0) cache.set(key, settings)
    return settings
  }
  return {
    declare,
    cached: (key) => cache.get(key),
    async restore() {
      await Promise.all([...cache.keys()].map((key) => declare(key)))
    },
  }
}
