/**
 * `CacheStore` on Postgres. Each key is a row with its value and its fill lease, and a short log lists the changed keys.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../errors.ts'
import type { CacheAnswer, CacheCapabilities, CacheStore } from '../../../ports/data/cache-store.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { type CacheEngine, cacheStore, valueMaxBytes } from '../../shared/cache/cache-store.ts'
import { scopeOf } from '../../shared/names.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'

const capabilities: CacheCapabilities = {
  valueMaxBytes,
  stepMs: 1,
  watchEveryMs: 1_000,
  revives: 'never',
}

const channel = 'holdfast_cache'

/** A subquery with a limit is one index lookup for each key, also in a plan that was made while the table was small. */
const readStatement = `
select c.value, extract(epoch from c.ends - now())::float8 * 1000 as left_ms
from unnest($1::text[], $2::text[]) with ordinality as asked (space, key, place)
left join lateral (
  select value, ends from holdfast_cache where space = asked.space and key = asked.key and ends > now() limit 1) c on true
order by asked.place`
const claimStatement = 'select * from holdfast_cache_claim($1, $2, $3, $4::float8, $5::float8)'
const endLease = `token = null, token_ends = '-infinity' where space = $1 and key = $2 and token = $3`
const fillStatement = `
update holdfast_cache set value = $4, ends = clock_timestamp() + $5::float8 * interval '1 ms', ${endLease}
returning 1 as filled`
const releaseStatement = `update holdfast_cache set ${endLease}`
const writeStatement = 'select holdfast_cache_write($1, $2::text[], $3, $4::float8)::text'
const changesStatement = `
select coalesce((select position from holdfast_cache_space where space = $1), 0)::text as position,
  (select coalesce(json_agg(keys order by position), '[]')::text from holdfast_cache_change
    where space = $1 and position > $2::bigint) as changes`

interface ValueRow {
  readonly value: string | null
  readonly left_ms: number | null
  readonly granted?: boolean | null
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
  async function write(space: string, ...change: PostgresArgument[]): Promise<void> {
    await query(writeStatement, scope(space), ...change)
    // The notification follows the commit. Inside the transaction it would serialize commits across the database.
    connection.query('select pg_notify($1, $2)::text', [channel, scope(space)]).catch(() => {}) // watchers poll, too
  }

  const engine: CacheEngine = {
    capabilities,
    async readMany(keys) {
      const columns = [keys.map(({ space }) => scope(space)), keys.map(({ key }) => key)]
      return (await query<ValueRow>(readStatement, ...columns)).map(toCacheResult)
    },
    async claim({ space, key }, { ttlMs, staleMs }) {
      const token = random.id('cache-right')
      const [row] = await query<ValueRow>(claimStatement, scope(space), key, token, ttlMs, staleMs)
      return row?.granted
        ? { ...toCacheResult(row), right: { space, key, token } }
        : toCacheResult(row)
    },
    async fill({ space, key, token }, value, retainMs) {
      return (await query(fillStatement, scope(space), key, token, value, retainMs)).length === 1
    },
    async release({ space, key, token }) {
      await query(releaseStatement, scope(space), key, token)
    },
    put: (space, key, value, retainMs) => write(space, [key], value, retainMs),
    drop: (space, keys) => write(space, keys, null, null),
    async changes(space, after) {
      type Row = { readonly position: string; readonly changes: string }
      const [row] = await query<Row>(changesStatement, scope(space), after ?? null)
      const { position, changes } = row as Row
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
  return cacheStore(engine, timers, connection.outages)
}

function toCacheResult(row: ValueRow | undefined): CacheAnswer {
  const leftMs = Math.floor(row?.left_ms ?? 0)
  return leftMs > 0 && typeof row?.value === 'string' ? { value: row.value, leftMs } : { leftMs: 0 }
}
