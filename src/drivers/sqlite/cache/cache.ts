/**
 * `CacheStore` in one SQLite file. Each key is a row with its value and its fill lease, and a short log lists the changed
 * keys. The tables are created on first use. They hold only cached data, so they are not part of the file's format.
 */

import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  CacheAnswer,
  CacheCapabilities,
  CacheStore,
} from '../../../core/ports/data/cache-store.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type {
  SqlBatch,
  SqlFile,
  SqlResult,
  SqlRow,
  SqlStatement,
  SqlValue,
} from '../../../core/runtime/sql.ts'
import { batchedChanges, type Change } from '../../shared/cache/batched-changes.ts'
import { batchedLeases } from '../../shared/cache/batched-leases.ts'
import { bulkDeletes, deletesMax, surplusMax } from '../../shared/cache/bulk-deletes.ts'
import { type CacheEngine, cacheStore, valueMaxBytes } from '../../shared/cache/cache-store.ts'
import { changesMax } from '../../shared/cache/change-log.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { scopeOf } from '../../shared/names.ts'
import { advanceCounter, clockParameters, createDueClock, now, nowForReads } from '../due-clock.ts'
import { hashTopic } from '../topic.ts'
import { statements as tables } from './migrations/001-baseline.sql'

const READ = `
  SELECT c.value, c.ends_ms - ${nowForReads} AS left_ms FROM json_each(?4) asked
  LEFT JOIN holdfast_cache c ON c.space = asked.value ->> 0 AND c.key = asked.value ->> 1
  ORDER BY asked.key`
/**
 * Takes the fill lease, unless another is live or the value lasts longer than `staleMs` (?5). ?3 is the token and ?4
 * its lifetime.
 */
const CLAIM = `
  INSERT INTO holdfast_cache (space, key, token, token_ends_ms) VALUES (?1, ?2, ?3, ${now} + ?4)
  ON CONFLICT (space, key) DO UPDATE SET token = ?3, token_ends_ms = excluded.token_ends_ms
  WHERE token_ends_ms <= ${now} AND ends_ms <= ${now} + ?5`
const READ_CLAIM = `
  SELECT value, ends_ms - ${now} AS left_ms, token FROM holdfast_cache WHERE space = ?1 AND key = ?2`
const endLease = 'token = NULL, token_ends_ms = 0 WHERE space = ?1 AND key = ?2 AND token = ?3'
const FILL = `UPDATE holdfast_cache SET value = ?4, ends_ms = ${now} + ?5, ${endLease}`
const RELEASE = `UPDATE holdfast_cache SET ${endLease}`
const PUT = `
  INSERT OR REPLACE INTO holdfast_cache (space, key, value, ends_ms) VALUES (?1, ?2, ?3, ${now} + ?4)`
const DROP = `
  DELETE FROM holdfast_cache WHERE space = ?1 AND key IN (SELECT value FROM json_each(?2))`
const DELETE_EXPIRED = `
  DELETE FROM holdfast_cache WHERE rowid IN (
    SELECT rowid FROM holdfast_cache WHERE max(ends_ms, token_ends_ms) <= ${now} + 0 LIMIT ?1)`
const ANY_EXPIRED = `
  SELECT key FROM holdfast_cache WHERE max(ends_ms, token_ends_ms) <= ${nowForReads} + 0 LIMIT 1`
const TAKE = `
  DELETE FROM holdfast_cache WHERE space = ?1 AND key = ?2 RETURNING value, ends_ms - ${now} AS left_ms`
const KEYS_AFTER = `
  SELECT key FROM holdfast_cache WHERE space = ?1 AND key > ?2 ORDER BY key LIMIT ${deletesMax}`
const SURPLUS = `
  SELECT key FROM holdfast_cache WHERE space = ?1 AND ends_ms > 0 AND (instr(key, ?2) = 1) = ?3
  ORDER BY ends_ms DESC, rowid DESC LIMIT ${surplusMax} OFFSET ?4`

const LAST_POSITION =
  'SELECT coalesce(max(position), 0) AS position FROM holdfast_cache_change WHERE space = ?1'
const APPEND = `INSERT INTO holdfast_cache_change VALUES (?1, (${LAST_POSITION}) + 1, ?2)`
/** Leaves a gap in the log, which makes every watcher discard all keys. */
const SKIP_POSITION = `INSERT INTO holdfast_cache_change VALUES (?1, (${LAST_POSITION}) + 2, '[]')`
const TRIM = `
  DELETE FROM holdfast_cache_change WHERE space = ?1 AND position <= (${LAST_POSITION}) - ${changesMax}`
const CHANGES = 'SELECT keys FROM holdfast_cache_change WHERE space = ?1 AND position > ?2'

export interface SqliteCacheOptions {
  readonly runtime: Runtime
  readonly namespace: string
  /** Applies to `drop` and `put`. A fill never waits for the disk, because losing it costs only one load. */
  readonly durability: 'full' | 'relaxed'
}

export function sqliteCacheCapabilities(durability: 'full' | 'relaxed'): CacheCapabilities {
  const revives = durability === 'full' ? 'never' : 'on-power-cut'
  return { valueMaxBytes, stepMs: 1, watchEveryMs: 1_000, revives }
}

export function sqliteCache(
  file: SqlFile,
  options: SqliteCacheOptions & { readonly outages?: Outages },
): CacheStore {
  return cacheStore(sqliteCacheEngine(file, options), options.runtime, options.outages)
}

const bind = (sql: string, ...parameters: SqlValue[]): SqlStatement => ({ sql, parameters })

export function sqliteCacheEngine(
  file: SqlFile,
  { runtime, namespace, durability }: SqliteCacheOptions,
): Required<
  Omit<CacheEngine, 'readOne' | 'hasLaggingLog' | 'pollPosition' | 'servers' | 'serverOf'>
> {
  const readClock = createDueClock(runtime.clock)
  const scope = (space: string): string => scopeOf(namespace, space)

  const ensureTables = openOnce(() =>
    file.run({ statements: tables.map((sql) => ({ sql })) }).catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      throw new UnavailableError('the tables of the cache could not be made', { cause })
    }),
  )
  async function run(batch: SqlBatch): Promise<readonly SqlResult[]> {
    await ensureTables()
    return (await file.run(batch)).results
  }
  /** Also deletes more expired rows than it adds, so that they cannot pile up. */
  async function write(writes: readonly SqlStatement[], overrides?: Partial<SqlBatch>) {
    const first = [advanceCounter(readClock()), bind(DELETE_EXPIRED, writes.length + 3)]
    const statements = [...first, ...writes]
    return (await run({ statements, durability: 'relaxed', ...overrides })).slice(first.length)
  }
  async function changeAll(space: string, changes: readonly Change[]) {
    const statements = changes.map(({ key, put, isTake }) => {
      if (put) return bind(PUT, scope(space), key, ...put)
      return isTake
        ? bind(TAKE, scope(space), key)
        : bind(DROP, scope(space), JSON.stringify([key]))
    })
    const keys = JSON.stringify(changes.map(({ key }) => key))
    statements.push(bind(APPEND, scope(space), keys), bind(TRIM, scope(space)))
    const results = await write(statements, notifying(space))
    return changes.map((_, index) => toCacheResult(results[index]?.rows[0]))
  }
  const notifying = (space: string) => ({
    durability,
    hints: [hashTopic('cache', namespace, space)],
  })
  async function selectKeys(statement: SqlStatement): Promise<readonly string[]> {
    const [result] = await run({ statements: [statement], mode: 'read' })
    return result?.rows.map(({ key }) => String(key)) ?? []
  }

  return {
    capabilities: sqliteCacheCapabilities(durability),
    ...bulkDeletes({
      keysAfter: (space, after) => selectKeys(bind(KEYS_AFTER, scope(space), after)),
      surplus: (space, prefix, hasPrefix, keep) =>
        selectKeys(bind(SURPLUS, scope(space), prefix, Number(hasPrefix), keep)),
      remove: (space, keys) => write([bind(DROP, scope(space), JSON.stringify(keys))]),
      resetLog: (space) =>
        write([bind(SKIP_POSITION, scope(space)), bind(TRIM, scope(space))], notifying(space)),
    }),
    async sweep() {
      const expired = await selectKeys(bind(ANY_EXPIRED, ...clockParameters(readClock())))
      if (expired.length === 0) return false
      return (await write([bind(DELETE_EXPIRED, deletesMax)]))[0]?.changes === deletesMax
    },
    async readMany(keys) {
      const keysJson = JSON.stringify(keys.map(({ space, key }) => [scope(space), key]))
      const statements = [bind(READ, ...clockParameters(readClock()), keysJson)]
      const [result] = await run({ statements, mode: 'read' })
      return result?.rows.map(toCacheResult) ?? []
    },
    ...batchedLeases(runtime.timers, {
      async claim(claims) {
        const token = runtime.random.id('cache-right')
        const results = await write(
          claims.flatMap(({ space, key, ttlMs, staleMs }) => [
            bind(CLAIM, scope(space), key, token, ttlMs, staleMs),
            bind(READ_CLAIM, scope(space), key),
          ]),
        )
        return claims.map(({ space, key }, index) => {
          const row = results[2 * index + 1]?.rows[0]
          return row?.token === token
            ? { ...toCacheResult(row), right: { space, key, token } }
            : toCacheResult(row)
        })
      },
      async fill(fills) {
        const statements = fills.map(({ space, key, token, value, retainMs }) =>
          bind(FILL, scope(space), key, token, value, retainMs),
        )
        return (await write(statements)).map(({ changes }) => changes === 1)
      },
      release: (leases) =>
        write(leases.map(({ space, key, token }) => bind(RELEASE, scope(space), key, token))),
    }),
    ...batchedChanges(runtime.timers, changeAll),
    async changes(space, after) {
      const from = Number(after ?? Number.MAX_SAFE_INTEGER)
      const statements = [bind(LAST_POSITION, scope(space)), bind(CHANGES, scope(space), from)]
      const [end, newChanges] = await run({ statements, mode: 'read' })
      const position = String(end?.rows[0]?.position)
      // Rows are missing if the log was trimmed or reset since `after`, so any key may have changed.
      if (newChanges?.rows.length !== Number(position) - from) return { position, keys: 'all' }
      return {
        position,
        keys: newChanges.rows.flatMap(({ keys }) => JSON.parse(String(keys)) as string[]),
      }
    },
    listen: (space, wake) => file.listen(hashTopic('cache', namespace, space), wake),
  }
}

function toCacheResult(row: SqlRow | undefined): CacheAnswer {
  const leftMs = Number(row?.left_ms)
  return leftMs > 0 ? { value: String(row?.value), leftMs } : { leftMs: 0 }
}
