/**
 * The limits, blocks and hit counters on Redis, for `holdfast move`. The scripts in `../rates` describe the values.
 */
import type { RateItem, RateTransfer } from '../../../core/ports/transfer/transfer.ts'
import { reservedKindOf } from '../../shared/rates/steps.ts'
import { deleteMatching } from '../cache/delete-matching.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { readClock } from './records.ts'
import { scanPage } from './scan.ts'

const readScript = `${readClock}
local found = {}
for _, key in ipairs(KEYS) do
  found[#found + 1] = { redis.call('GET', key) or '', now + redis.call('PTTL', key) }
end
return found`

const writeScript = `${readClock}
for index, key in ipairs(KEYS) do
  local ends = ARGV[2 * index]
  if now + redis.call('PTTL', key) < tonumber(ends) then redis.call('SET', key, ARGV[2 * index - 1], 'PXAT', ends) end
end`

export function redisRateItems(connection: RedisConnection, namespace: string): RateTransfer {
  const hashTag = `{${namespace}:rates}`
  const prefix = `${hashTag}:`
  return {
    async read(after) {
      const page = await scanPage(connection, `${escapeGlob(prefix)}*`, after)
      const keys = [...new Set(page.items)]
      const found = keys.length === 0 ? [] : await connection.script(readScript, keys, [])
      const items = (found as [string, number][]).flatMap(([value, endsMs], index) =>
        value ? toItem(String(keys[index]).slice(prefix.length), value, Number(endsMs)) : [],
      )
      return { items, next: page.next }
    },
    async write(items) {
      const keys = items.map(({ key }) => prefix + key)
      const values = items.flatMap((item) => [toValue(item), item.expiresAtMs])
      await connection.script(writeScript, keys, values)
    },
    clear: () => deleteMatching(connection, `${hashTag}*`),
  }
}

function toItem(key: string, value: string, expiresAtMs: number): RateItem {
  const reserved = reservedKindOf(key)
  const fields = reserved === 'counter' ? `0:${value}` : value
  const [atMs = 0, used = 0, previous = 0, everyMs = 1] = fields.split(':').map(Number)
  const isBucket = value[0] === '0' ? value[1] === '0' : used >= everyMs && previous === 0
  const kind = reserved ?? (isBucket ? 'bucket' : 'window')
  return { kind, key, atMs, used, previous, everyMs, expiresAtMs }
}

function toValue({ kind, atMs, used, previous, everyMs, expiresAtMs }: RateItem): string {
  if (kind === 'block') return String(expiresAtMs)
  if (kind === 'counter') return previous === 0 ? String(used) : `${used}:${previous}`
  return `${kind === 'bucket' ? '00' : '0'}${atMs}:${used}:${previous}:${everyMs}`
}
