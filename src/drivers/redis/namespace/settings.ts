/**
 * Settings that stores keep in hashes, such as the limits of a queue. A process caches what it has read, and writes it back if
 * Redis has lost its data.
 */
import type { RedisConnection } from '../client.ts'
import { whenFull } from '../server/when-full.ts'

export type Settings = Readonly<Record<string, number | undefined>>

export interface StoredSettings {
  /**
   * Stores settings. `initial` applies only to a hash that neither exists nor is cached, while `given` always applies.
   * @returns the settings now in effect.
   */
  declare(key: string, wanted?: { initial?: Settings; given?: Settings }): Promise<Settings>
  /** What `declare` returned last. */
  known(key: string): Settings | undefined
  restore(): Promise<void>
}

/** ARGV: three JSON lists of names and values. The first is set in a new hash, the second where missing, and the third always. */
const declareScript = whenFull(`
local function each(list, command)
  local words = cjson.decode(list)
  for at = 1, #words, 2 do redis.call(command, KEYS[1], words[at], words[at + 1]) end
end
if redis.call('EXISTS', KEYS[1]) == 0 then each(ARGV[1], 'HSET') end
each(ARGV[2], 'HSETNX')
each(ARGV[3], 'HSET')
return redis.call('HGETALL', KEYS[1])`)

const listOf = (settings: Settings = {}): string =>
  JSON.stringify(
    Object.entries(settings).flatMap(([name, value]) =>
      value === undefined ? [] : [name, String(value)],
    ),
  )

export function storedSettings(connection: RedisConnection): StoredSettings {
  const known = new Map<string, Settings>()
  const declare: StoredSettings['declare'] = async (key, { initial, given } = {}) => {
    const remembered = known.get(key)
    const values = [listOf(remembered ?? initial), listOf(remembered), listOf(given)]
    const words = (await connection.script(declareScript, [key], values)) as readonly string[]
    const settings: Record<string, number> = {}
    for (let at = 0; at < words.length; at += 2) settings[String(words[at])] = Number(words[at + 1])
    if (words.length > 0) known.set(key, settings)
    return settings
  }
  return {
    declare,
    known: (key) => known.get(key),
    async restore() {
      await Promise.all([...known.keys()].map((key) => declare(key)))
    },
  }
}
