/**
 * `CacheStore` on Postgres. Each key is a row with its value and its fill lease, and a short log lists the changed keys.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  CacheAnswer,
  CacheCapabilities,
  CacheStore,
  FillRight,
} from '../../../core/ports/data/cache-store.ts'
import { splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import { createPollBatcher } from '../../../core/primitives/calls/shared-polls.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { batchedChanges, type Change } from '../../shared/cache/batched-changes.ts'
import { batchedLeases, compareText } from '../../shared/cache/batched-leases.ts'
import { bulkDeletes, sweepOnInserts } from '../../shared/cache/bulk-deletes.ts'
import {
  type CacheEngine,
  type CacheKey,
  cacheStore,
  valueMaxBytes,
} from '../../shared/cache/cache-store.ts'
import { scopeOf } from '../../shared/names.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'
import {
  changesStatement,
  claimStatement,
  dropManyStatement,
  dropStatement,
  fillStatement,
  keysAfterStatement,
  positionsStatement,
  putManyStatement,
  putStatement,
  readStatement,
  releaseStatement,
  removeStatement,
  resetLogStatement,
  startLogStatement,
  surplusStatement,
  sweepStatement,
} from './statements.ts'

const capabilities: CacheCapabilities = {
  valueMaxBytes,
  stepMs: 1,
  watchEveryMs: 1_000,
  revives: 'never',
}

const channel = 'holdfast_cache'

interface ValueRow {
  readonly value: string | null
  readonly left_ms: number | null
  readonly key?: string | null
  readonly token?: string | null
}

export interface PostgresCacheOptions {
  readonly runtime: Runtime
  readonly namespace: string
  /** Creates the tables. It is called on first use. */
  ensure(): Promise<unknown>
}

export function postgresCache(
  connection: PostgresConnection,
  { runtime, namespace, ensure }: PostgresCacheOptions,
): CacheStore {
  const { timers, random } = runtime
  const scope = (space: string): string => scopeOf(namespace, space)
  const ensureTables = openOnce(() =>
    ensure().catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      const message = `the tables of the cache could not be made: ${errorMessage(cause)}`
      throw new UnavailableError(message, { cause })
    }),
  )
  async function query<Row>(text: string, ...values: PostgresArgument[]): Promise<readonly Row[]> {
    await ensureTables()
    return connection.query<Row>(text, values)
  }
  const selectKeys = async (text: string, ...values: PostgresArgument[]) =>
    (await query<{ key: string }>(text, ...values)).map(({ key }) => key)
  async function write(text: string, space: string, ...change: PostgresArgument[]) {
    const rows = await query<ValueRow>(text, scope(space), ...change)
    // The notification follows the commit. Inside the transaction it would serialize commits across the database.
    connection.query('select pg_notify($1, $2)::text', [channel, scope(space)]).catch(() => {}) // watchers poll, too
    return rows
  }
  const sweep = async () => (await query(sweepStatement)).length > 0
  const countInserts = sweepOnInserts(sweep)
  const columnsOf = (leases: readonly FillRight[]) => [
    leases.map(({ space }) => scope(space)),
    leases.map(({ key }) => key),
    leases.map(({ token }) => token),
  ]

  async function putAll(space: string, changes: readonly Change[]): Promise<CacheAnswer[]> {
    const others = changes.flatMap(({ key, put }) => (put ? [[key, ...put] as const] : []))
    const [lastKey, ...last] = others.pop() as (typeof others)[number]
    const keys = [lastKey, ...others.map(([key]) => key)]
    const columns = [others.map(([, value]) => value), others.map(([, , retainMs]) => retainMs)]
    if (others.length === 0) await write(putStatement, space, keys, ...last)
    else await write(putManyStatement, space, keys, ...last, ...columns)
    countInserts(others.length)
    return changes.map(() => ({ leftMs: 0 }))
  }
  async function dropAll(space: string, changes: readonly Change[]): Promise<CacheAnswer[]> {
    const keys = changes.map(({ key }) => key)
    const takes = changes.flatMap(({ key, isTake }) => (isTake ? [key] : []))
    const taken = await write(
      keys.length > 1 ? dropManyStatement : dropStatement,
      space,
      keys,
      takes,
    )
    return keys.map((key) => toCacheResult(taken.find((row) => row.key === key)))
  }
  /** Drops and puts are a statement each, and fail separately. */
  async function changeAll(space: string, changes: readonly Change[]) {
    const sorted = changes.toSorted((a, b) => compareText(a.key, b.key))
    const drops = sorted.filter(({ put }) => !put)
    const puts = sorted.filter(({ put }) => put)
    const send = (group: readonly Change[], apply: typeof putAll) =>
      group.length === 0
        ? []
        : splitOnRefusal<Change, CacheAnswer>((part) => apply(space, part))(group)
    const answers = (await Promise.all([send(drops, dropAll), send(puts, putAll)])).flat()
    const sent = [...drops, ...puts]
    return changes.map((change) => answers[sent.indexOf(change)] as (typeof answers)[number])
  }

  const engine: CacheEngine = {
    capabilities,
    ...bulkDeletes({
      keysAfter: (space, after) => selectKeys(keysAfterStatement, scope(space), after),
      surplus: (space, prefix, hasPrefix, keep) =>
        selectKeys(surplusStatement, scope(space), prefix, Number(hasPrefix), keep),
      remove: (space, keys) => query(removeStatement, scope(space), keys.toSorted()),
      resetLog: (space) => write(resetLogStatement, space),
    }),
    sweep,
    async readMany(keys) {
      const columns = [keys.map(({ space }) => scope(space)), keys.map(({ key }) => key)]
      return (await query<ValueRow>(readStatement, ...columns)).map(toCacheResult)
    },
    ...batchedLeases(timers, {
      async claim(claims) {
        const leases = claims.map(({ space, key }) => ({
          space,
          key,
          token: random.id('cache-right'),
        }))
        const times = [claims.map(({ ttlMs }) => ttlMs), claims.map(({ staleMs }) => staleMs)]
        const rows = await query<ValueRow>(claimStatement, ...columnsOf(leases), ...times)
        countInserts(claims.length)
        return rows.map((row, index) =>
          row.token ? { ...toCacheResult(row), right: leases[index] } : toCacheResult(row),
        )
      },
      async fill(fills) {
        const values = [fills.map(({ value }) => value), fills.map(({ retainMs }) => retainMs)]
        const rows = await query<CacheKey>(fillStatement, ...columnsOf(fills), ...values)
        const filled = new Set(rows.map(({ space, key }) => scopeOf(space, key)))
        return fills.map(({ space, key }) => filled.has(scopeOf(scope(space), key)))
      },
      release: (leases) => query(releaseStatement, ...columnsOf(leases)),
    }),
    ...batchedChanges(timers, changeAll),
    pollPosition: createPollBatcher(timers, async (spaces: readonly string[]) => {
      const rows = await query<{ position: string | null }>(positionsStatement, spaces.map(scope))
      return rows.map(({ position }) => position)
    }),
    async changes(space, after) {
      type Row = { readonly position: string; readonly changes: string }
      const [row] = await query<Row>(changesStatement, scope(space), after ?? null)
      const { position, changes } = row as Row
      if (position === '0') {
        // Start the log now, or its first change would look like a gap.
        const [first] = await query<Row>(startLogStatement, scope(space))
        return { position: (first as Row).position, keys: 'all' }
      }
      const newChanges = JSON.parse(changes) as string[][]
      const isComplete =
        after !== undefined && BigInt(position) - BigInt(after) === BigInt(newChanges.length)
      return { position, keys: isComplete ? newChanges.flat() : 'all' }
    },
    listen: (space, wake) =>
      subscribeWithRetry(timers, wake, (missed) =>
        connection.listen(channel, {
          message: (text) => text === scope(space) && missed(),
          missed,
        }),
      ),
  }
  const { outages, queueProgress } = connection
  return { ...cacheStore(engine, runtime, outages), queueProgress }
}

function toCacheResult(row: ValueRow | undefined): CacheAnswer {
  const leftMs = Math.floor(row?.left_ms ?? 0)
  return leftMs > 0 && typeof row?.value === 'string' ? { value: row.value, leftMs } : { leftMs: 0 }
}
