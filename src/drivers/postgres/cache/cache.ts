/**
 * `CacheStore` on Postgres. Each key is a row with its value and its fill lease, and a short log lists the changed keys.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../errors.ts'
import type { CacheAnswer, CacheCapabilities, CacheStore } from '../../../ports/data/cache-store.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { bulkDeletes, deletesMax, surplusMax } from '../../shared/cache/bulk-deletes.ts'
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

const advanceLog = (by: number): string => `
insert into holdfast_cache_space as s (space, position) values ($1, floor(extract(epoch from clock_timestamp()) * 1000000))
on conflict (space) do update set position = s.position + ${by}`
/** Locks the row of the space before those of the keys, as `holdfast_cache_write` does, so that the two cannot deadlock. */
const lockSpace = `with locked as (${advanceLog(0)} where false returning 1)`
const deleteLocked =
  'delete from holdfast_cache where (select count(*) from locked) >= 0 and space = $1'
const takeStatement = `${lockSpace}, gone as (${deleteLocked} and key = $2 returning value, ends)
select value, extract(epoch from greatest(ends, now()) - now())::float8 * 1000 as left_ms,
  holdfast_cache_write($1, array[$2], null, null)::text
from (select max(value) as value, max(ends) as ends from gone) taken`
const removeStatement = `${lockSpace} ${deleteLocked} and key = any($2::text[])`
const resetLogStatement = `with locked as (${advanceLog(1)} returning position)
delete from holdfast_cache_change where space = $1 and position < (select position from locked)`
const keysAfterStatement = `
select key from holdfast_cache where space = $1 and key > $2 order by key limit ${deletesMax}`
const surplusStatement = `
select key from holdfast_cache where space = $1 and value is not null and starts_with(key, $2)::int = $3::int
order by ends desc limit ${surplusMax} offset $4::int`
const sweepStatement = `
with gone as (delete from holdfast_cache where ctid = any(array(
  select ctid from holdfast_cache where greatest(ends, token_ends) <= now()
  order by greatest(ends, token_ends) limit ${deletesMax} for update skip locked)) returning 1)
select 1 from gone having count(*) = ${deletesMax}`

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
  const selectKeys = async (text: string, ...values: PostgresArgument[]) =>
    (await query<{ key: string }>(text, ...values)).map(({ key }) => key)
  async function write(text: string, space: string, ...change: PostgresArgument[]) {
    const [row] = await query<ValueRow>(text, scope(space), ...change)
    // The notification follows the commit. Inside the transaction it would serialize commits across the database.
    connection.query('select pg_notify($1, $2)::text', [channel, scope(space)]).catch(() => {}) // watchers poll, too
    return row
  }

  const engine: CacheEngine = {
    capabilities,
    ...bulkDeletes({
      keysAfter: (space, after) => selectKeys(keysAfterStatement, scope(space), after),
      surplus: (space, prefix, hasPrefix, keep) =>
        selectKeys(surplusStatement, scope(space), prefix, Number(hasPrefix), keep),
      remove: (space, keys) => query(removeStatement, scope(space), keys),
      resetLog: (space) => write(resetLogStatement, space),
    }),
    sweep: async () => (await query(sweepStatement)).length > 0,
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
    put: async (space, key, value, retainMs) =>
      void (await write(writeStatement, space, [key], value, retainMs)),
    drop: async (space, keys) => void (await write(writeStatement, space, keys, null, null)),
    take: async ({ space, key }) => toCacheResult(await write(takeStatement, space, key)),
    async changes(space, after) {
      type Row = { readonly position: string; readonly changes: string }
      const [row] = await query<Row>(changesStatement, scope(space), after ?? null)
      const { position, changes } = row as Row
      if (position === '0') {
        // Start the log now, or its first change would look like a gap.
        const [first] = await query<Row>(`${advanceLog(0)} returning position::text`, scope(space))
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
  return cacheStore(engine, timers, connection.outages)
}

function toCacheResult(row: ValueRow | undefined): CacheAnswer {
  const leftMs = Math.floor(row?.left_ms ?? 0)
  return leftMs > 0 && typeof row?.value === 'string' ? { value: row.value, leftMs } : { leftMs: 0 }
}
