/**
 * `CacheStore` on MySQL and MariaDB. The changes of one cache in one event loop tick are one commit. The server has no
 * notifications, so watchers poll.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../errors.ts'
import type { CacheAnswer, CacheCapabilities, CacheStore } from '../../../ports/data/cache-store.ts'
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { createBatcher, splitOnRefusal } from '../../shared/batcher.ts'
import { bulkDeletes, deletesMax, surplusMax } from '../../shared/cache/bulk-deletes.ts'
import { type CacheEngine, cacheStore, valueMaxBytes } from '../../shared/cache/cache-store.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlConnection, MysqlValue } from '../client.ts'
import { nowUs, varchar, withMysqlCollation } from '../sql.ts'
import { mysqlCacheSchemas } from './schema.ts'

const capabilities: CacheCapabilities = {
  valueMaxBytes,
  stepMs: 1,
  watchEveryMs: 250,
  revives: 'on-failover-or-restart',
}

const nowMs = `${nowUs} div 1000`
const mariadbRead = `select k.n, c.value, c.ends - ${nowMs} as left_ms
from json_table(?, '$[*]' columns (n for ordinality, space ${varchar(210)} path '$[0]', name ${varchar(512)} path '$[1]')) as k
straight_join holdfast_cache c force index (primary) on c.space = k.space and c.name = k.name`
const endLease = 'token = null, token_ends = 0 where space = ? and name = ? and token = ?'
const fillStatement = `update holdfast_cache set value = ?, ends = ${nowMs} + ?, row_ends = ${nowMs} + ?, ${endLease}`
const releaseStatement = `update holdfast_cache set ${endLease}`
const changesStatement = `select s.place, c.changed from holdfast_cache_space s
left join holdfast_cache_change c on c.space = s.space and c.place > cast(? as signed) where s.space = ?`
const keysAfterStatement = `select name from holdfast_cache where space = ? and name > ? order by name limit ${deletesMax}`
const surplusStatement = `select name from holdfast_cache where space = ? and ends > 0 and (instr(name, ?) = 1) = ?
order by ends desc limit ${surplusMax} offset ?`

interface Row {
  readonly n?: number
  readonly name?: string
  readonly value?: string | null
  readonly left_ms?: number
  readonly token?: string | null
  readonly place?: number
  readonly changed?: string | null
  readonly swept?: number
}

interface Change {
  readonly key: string
  readonly put?: readonly [value: string, retainMs: number]
  readonly isTake?: boolean
}

export function mysqlCache(
  connection: MysqlConnection,
  database: DatabaseStore,
  context: DriverContext,
): CacheStore {
  const { timers, random } = context.runtime
  const scope = (space: string): string => scopeOf(context.namespace, space)
  const writers = new Map<string, (change: Change) => Promise<CacheAnswer>>()
  let readStatement = mariadbRead
  const prepare = connection.prepareLater((server) => {
    if (server === 'mysql') readStatement = withMysqlCollation(mariadbRead)
    return ensureSchema(context, database, mysqlCacheSchemas[server])
  })
  const ensureTables = () =>
    prepare().catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      const message = `the tables of the cache could not be made: ${errorMessage(cause)}`
      throw new UnavailableError(message, { cause })
    })
  async function query(text: string, ...values: MysqlValue[]): Promise<readonly Row[]> {
    await ensureTables()
    return connection.query<Row>(text, values)
  }
  async function call(procedure: string, ...values: MysqlValue[]): Promise<readonly Row[]> {
    await ensureTables()
    return (await connection.call(procedure, values))[0] as readonly Row[]
  }
  const selectKeys = async (text: string, ...values: MysqlValue[]) =>
    (await query(text, ...values)).map(({ name }) => String(name))
  const sweep = async () =>
    Number((await call('holdfast_cache_sweep', deletesMax))[0]?.swept) === deletesMax
  let inserts = 0
  /** Writers sweep too, from their first row on, because a process may not live until its periodic sweep. That reports failures. */
  function countInsert(): void {
    if (inserts++ % (deletesMax / 2) === 0) sweep().catch(() => {})
  }

  async function write(space: string, changes: readonly Change[], logSteps: number) {
    const lists = [
      changes.map(({ key }) => key),
      changes.flatMap(({ key, put }) => (put ? [[key, ...put]] : [])),
      changes.flatMap(({ key, isTake }) => (isTake ? [key] : [])),
    ].map((list) => JSON.stringify(list))
    const taken = await call('holdfast_cache_write', scope(space), ...lists, logSteps)
    return changes.map(({ key }) => toCacheResult(taken.find(({ name }) => name === key)))
  }
  function change(space: string, request: Change): Promise<CacheAnswer> {
    if (request.put) countInsert()
    const writer =
      writers.get(space) ??
      createBatcher<Change, CacheAnswer>({
        defer: timers.defer,
        sizeMax: 100,
        inFlightMax: 1,
        keyOf: ({ key }) => key,
        weight: { of: ({ put }) => put?.[0].length ?? 0, max: valueMaxBytes },
        send: splitOnRefusal((changes) => write(space, changes, 1)),
      })
    writers.set(space, writer)
    return writer(request)
  }

  const engine: CacheEngine = {
    capabilities,
    ...bulkDeletes({
      keysAfter: (space, after) => selectKeys(keysAfterStatement, scope(space), after),
      surplus: (space, prefix, hasPrefix, keep) =>
        selectKeys(surplusStatement, scope(space), prefix, Number(hasPrefix), String(keep)),
      remove: (space, keys) =>
        write(
          space,
          keys.map((key) => ({ key })),
          0,
        ),
      resetLog: (space) => write(space, [], 2),
    }),
    sweep,
    async readMany(keys) {
      await ensureTables()
      const asked = JSON.stringify(keys.map(({ space, key }) => [scope(space), key]))
      const rows = await connection.query<Row>(readStatement, [asked])
      const found = new Map(rows.map((row) => [Number(row.n), row]))
      return keys.map((_, index) => toCacheResult(found.get(index + 1)))
    },
    async claim({ space, key }, { ttlMs, staleMs }) {
      countInsert()
      const token = random.id('cache-right')
      const [row] = await call('holdfast_cache_claim', scope(space), key, token, ttlMs, staleMs)
      return {
        ...toCacheResult(row),
        right: row?.token === token ? { space, key, token } : undefined,
      }
    },
    async fill({ space, key, token }, value, retainMs) {
      const header = await query(fillStatement, value, retainMs, retainMs, scope(space), key, token)
      return Object(header).affectedRows === 1
    },
    async release({ space, key, token }) {
      await query(releaseStatement, scope(space), key, token)
    },
    put: async (space, key, ...put) => void (await change(space, { key, put })),
    drop: async (space, keys) =>
      void (await Promise.all(keys.map((key) => change(space, { key })))),
    take: ({ space, key }) => change(space, { key, isTake: true }),
    async changes(space, after) {
      const rows = await query(changesStatement, after ?? null, scope(space))
      if (rows.length === 0) {
        // Start the log now, or its first change would look like a gap.
        await write(space, [], 0)
        return engine.changes(space, undefined)
      }
      const position = String(rows[0]?.place)
      const lists = rows.flatMap(({ changed }) =>
        changed ? [JSON.parse(changed) as string[]] : [],
      )
      return {
        position,
        keys: Number(position) - Number(after) === lists.length ? lists.flat() : 'all',
      }
    },
  }
  return { ...cacheStore(engine, timers, connection.outages), prepare: ensureTables }
}

function toCacheResult(row: Row | undefined): CacheAnswer {
  const leftMs = Number(row?.left_ms)
  return leftMs > 0 ? { value: String(row?.value), leftMs } : { leftMs: 0 }
}
