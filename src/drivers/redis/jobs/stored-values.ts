/**
 * Iterates over the stored values of jobs, for key rotation. `SCAN` finds every job that exists for the whole scan, even if
 * its status changes.
 */
import type { StoredValue, StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { inputPlace } from '../../shared/stored-values/job-places.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { outputLengthsScript } from './scripts.ts'

/** ARGV: the field, its old and its new value. */
const replaceFieldScript = allowOom(`
if redis.call('HGET', KEYS[1], ARGV[1]) == ARGV[2] then redis.call('HSET', KEYS[1], ARGV[1], ARGV[3]) end`)
/** ARGV: the index, the old and the new entry. */
const replaceEntryScript = allowOom(`
if redis.call('LINDEX', KEYS[1], ARGV[1]) == ARGV[2] then redis.call('LSET', KEYS[1], ARGV[1], ARGV[3]) end`)

const pageMax = 100

export function redisJobValues(
  connection: RedisConnection,
  store: JobStore,
  keyPrefix: (name: string) => string,
): StoredValues {
  async function* outputValues(name: string, ids: readonly string[]): AsyncIterable<StoredValue> {
    const nameKey = [`${keyPrefix(name)}name`]
    const lengths = (await connection.script(outputLengthsScript, nameKey, ids)) as number[]
    for (const [jobIndex, id] of ids.entries()) {
      for (let after = 0; after < (lengths[jobIndex] ?? 0); after += pageMax) {
        const values = (await store.output?.(name, id, after, pageMax)) ?? []
        for (const [index, stored] of values.entries()) {
          const field = `o${after + index}`
          const replace = (text: string) =>
            connection.script(
              replaceFieldScript,
              [`${keyPrefix(name)}job:${id}`],
              [field, stored, text],
            )
          yield { place: ['job', name, id, 'entry'], stored, replace }
        }
      }
    }
  }

  async function* jobValues(name: string, ids: readonly string[]): AsyncIterable<StoredValue> {
    yield* outputValues(name, ids)
    for (const job of await store.get(name, ids)) {
      const { id } = job
      for (const field of ['input', 'progress', 'result'] as const) {
        const stored = job[field]
        if (!stored) continue
        const place = field === 'input' ? inputPlace(name, id, job.meta) : ['job', name, id, field]
        const replace = (text: string) =>
          connection.script(
            replaceFieldScript,
            [`${keyPrefix(name)}job:${id}`],
            [field, stored, text],
          )
        yield { place, stored, replace }
      }
      for (let after = 0; after < job.entries; after += pageMax) {
        for (const [index, { key = '', value }] of (
          await store.journal(name, id, after, pageMax)
        ).entries()) {
          const prefix = `${new TextEncoder().encode(key).length}:${key}`
          const replace = (text: string) =>
            connection.script(
              replaceEntryScript,
              [`${keyPrefix(name)}log:${id}`],
              [after + index, prefix + value, prefix + text],
            )
          yield { place: ['job', name, id, 'entry'], stored: value, replace }
        }
      }
    }
  }

  return async function* () {
    for (const { name } of await store.names()) {
      const prefix = `${connection.keyPrefix}${keyPrefix(name)}job:`
      for (const server of await connection.primaries()) {
        let cursor = '0'
        do {
          const reply = await server.command(
            'SCAN',
            cursor,
            'MATCH',
            `${escapeGlob(prefix)}*`,
            'COUNT',
            2 * pageMax,
          )
          const [next, keys] = reply as [string, string[]]
          if (keys.length > 0)
            yield* jobValues(
              name,
              keys.map((key) => key.slice(prefix.length)),
            )
          cursor = next
        } while (cursor !== '0')
      }
    }
  }
}
