/**
 * `EntryStore` on Redis. A batch is one script, which the connection never resends after a lost reply.
 */
import type { EntryStore } from '../../../core/ports/data/entry-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import { batchedEntries } from '../../shared/entries/batched-entries.ts'
import { type KeyIndexes, liveKeys } from '../../shared/entries/live-keys.ts'
import type { RedisConnection } from '../client.ts'
import {
  byExpiryScript,
  byKeyScript,
  expireScript,
  readScript,
  sweepScript,
  writeScript,
} from './scripts.ts'

/** Small batches let the server run one while the client prepares the next. */
const limits = { sizeMax: 32, inFlightMax: 32 }

export function redisEntries(
  connection: RedisConnection,
  timers: Timers,
  spaceKeys: (space: string) => readonly string[],
): Required<EntryStore> {
  const run = <Reply>(script: string, space: string, values: readonly (string | number)[]) =>
    connection.script(script, spaceKeys(space), values) as Promise<Reply>

  const indexesOf = (space: string): KeyIndexes => ({
    budgetMax: 7_000, // Lua's `unpack` takes fewer than 8,000 items
    async byKey({ from, before, limit }, budget) {
      const [keys, next] = await run<[string[], string | null]>(byKeyScript, space, [
        from,
        before,
        budget,
        limit,
      ])
      return { keys, next: next ?? undefined }
    },
    async byExpiry({ from, before, limit }, budget) {
      const start = utf8SortKey(from)
      const end = utf8SortKey(before)
      return (await run<string[] | null>(byExpiryScript, space, [budget]))
        ?.map((key) => ({ key, order: utf8SortKey(key) }))
        .filter(({ order }) => order >= start && order < end)
        .sort((one, other) => (one.order < other.order ? -1 : 1))
        .slice(0, limit)
        .map(({ key }) => key)
    },
  })

  return {
    ...batchedEntries(timers, limits, (space) => ({
      async read(reads, bytesMax) {
        const [values, versions] = await run<[(string | null)[], string[] | null]>(
          readScript,
          space,
          [
            JSON.stringify(reads.map(({ key }) => key)),
            bytesMax,
            reads.some(({ needsVersion }) => needsVersion) ? 1 : 0,
          ],
        )
        return values.map((value, index) =>
          value === null ? undefined : { value, version: versions?.[index] ?? '' },
        )
      },
      async write(writes) {
        const values = [
          JSON.stringify([
            writes.map(({ key }) => key),
            writes.map(({ expected }) => expected),
            writes.map(({ expiresInMs = -1 }) => expiresInMs),
          ]),
        ]
        for (const { value } of writes) if (value !== undefined) values.push(value)
        const digits = await run<string>(
          values.length > 1 ? writeScript : expireScript,
          space,
          values,
        )
        return writes.map((_, index) => digits[index] === '1')
      },
    })),
    keys: (space, range) => liveKeys(indexesOf(space), range),
    sweep: async (space, limit) =>
      (await run<number | null>(sweepScript, space, [limit])) ?? undefined,
  }
}
