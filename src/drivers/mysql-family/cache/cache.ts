/**
 * `CacheStore` on MySQL and MariaDB. The changes of one cache in one event loop tick are one commit. The server has no
 * notifications, so watchers poll.
 *
 * Each key is a row with its `value`, which is valid until `ends`, and its fill lease `token`, which lasts until
 * `token_ends`. The sweep may delete the row after `row_ends`. A fill applies only while the row still has its token.
 *
 * An `INSERT` or `UPDATE` cannot return rows here. Claims and fills therefore infer their result from the reply's
 * insert id or row count where they can, and read the rows in a second statement only where they cannot.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import type {
  CacheAnswer,
  CacheCapabilities,
  CacheStore,
} from '../../../core/ports/data/cache-store.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { batchedChanges, type Change } from '../../shared/cache/batched-changes.ts'
import {
  batchedLeases,
  type ClaimRequest,
  type FillRequest,
} from '../../shared/cache/batched-leases.ts'
import {
  bulkDeletes,
  deletesMax,
  surplusMax,
  sweepOnInserts,
} from '../../shared/cache/bulk-deletes.ts'
import { type CacheEngine, type CacheKey, cacheStore } from '../../shared/cache/cache-store.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlConnection, MysqlValue } from '../client.ts'
import type { Poll } from '../polls.ts'
import { mysqlSchemas } from '../schema.ts'
import { longText, nowUs, varchar, withMysqlCollation } from '../sql.ts'

const capabilities: CacheCapabilities = {
  // With its quotes escaped, a value still fits into MariaDB's default packet of 16 MiB.
  valueMaxBytes: 8_000_000,
  stepMs: 1,
  watchEveryMs: 250,
  revives: 'on-failover-or-restart',
}

const nowMs = `${nowUs} div 1000`
/** The table `k` of the keys in the JSON parameter, numbered by `n`, with these further columns. */
const givenKeys = (more = ''): string => `json_table(?, '$[*]' columns (
  n for ordinality, in_space ${varchar(210)} path '$[0]', in_name ${varchar(512)} path '$[1]'${more})) as k`
const joinRows =
  'straight_join holdfast_cache c force index (primary) on c.space = k.in_space and c.name = k.in_name'
const tokenColumn = `, in_token ${varchar(100)} path '$[2]'`

/**
 * Takes the lease of each key whose lease has ended and whose value is missing or stale.
 *
 * An assignment sees those before it, so `token_ends` comes last. The assignment to `ends` changes nothing: it sets the
 * reply's insert id if the key has a value or another loader. Without an insert id the caller has won every lease, and
 * need not read the rows.
 */
function claimStatement(rows: string, staleMs: string): string {
  const isFree = `token_ends <= ${nowMs} and ends <= ${nowMs} + ${staleMs}`
  return `insert into holdfast_cache (space, name, token, token_ends, row_ends) ${rows}
on duplicate key update token = if(${isFree}, values(token), token),
  row_ends = if(${isFree}, greatest(ends, values(row_ends)), row_ends),
  ends = if(greatest(ends, token_ends) <= ${nowMs}, ends, ends + 0 * cast(last_insert_id(greatest(ends, token_ends)) as signed)),
  token_ends = if(${isFree}, values(token_ends), token_ends)`
}

/** Each takes a JSON list of `[space, key, ...more]`. */
const mariadbStatements = {
  read: `select k.n, c.value, c.ends - ${nowMs} as left_ms from ${givenKeys()} ${joinRows}`,
  readClaims: `select k.n, c.value, c.ends - ${nowMs} as left_ms, c.token from ${givenKeys()} ${joinRows}`,
  readTokens: `select k.n, c.token from ${givenKeys()} ${joinRows}`,
  claim: claimStatement(
    `select k.in_space, k.in_name, k.in_token, ${nowMs} + k.ttl_ms, ${nowMs} + k.ttl_ms
from ${givenKeys(`${tokenColumn}, ttl_ms bigint path '$[3]', stale_ms bigint path '$[4]'`)}`,
    'k.stale_ms',
  ),
  // It leaves a token that has ended, which shows afterwards which rows it has changed.
  fill: `update ${givenKeys(`${tokenColumn}, body ${longText} path '$[3]', retain_ms bigint path '$[4]', receipt ${varchar(100)} path '$[5]'`)} ${joinRows}
set c.value = k.body, c.ends = ${nowMs} + k.retain_ms, c.row_ends = ${nowMs} + k.retain_ms, c.token = k.receipt, c.token_ends = 0
where c.token = k.in_token`,
  release: `update ${givenKeys(tokenColumn)} ${joinRows} set c.token = null, c.token_ends = 0 where c.token = k.in_token`,
}
const mysqlStatements = Object.fromEntries(
  Object.entries(mariadbStatements).map(([name, text]) => [name, withMysqlCollation(text)]),
) as typeof mariadbStatements
/** Takes the space, the key, the token, `ttlMs` twice, and `staleMs` three times. */
const claimOneStatement = claimStatement(`values (?, ?, ?, ${nowMs} + ?, ${nowMs} + ?)`, '?')
const fillStatement = `update holdfast_cache set value = ?, ends = ${nowMs} + ?, row_ends = ${nowMs} + ?, token = null, token_ends = 0
where space = ? and name = ? and token = ?`
const changesStatement = `select s.place, c.changed from holdfast_cache_space s
left join holdfast_cache_change c on c.space = s.space and c.place > cast(? as signed) where s.space = ?`
const positionPoll: Poll = {
  columns: `wanted ${varchar(210)} path '$[1]'`,
  answer: '(select place from holdfast_cache_space where space = k.wanted)',
}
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

export function mysqlCache(
  connection: MysqlConnection,
  database: DatabaseStore,
  context: DriverContext,
): CacheStore {
  const { timers, random } = context.runtime
  const scope = (space: string): string => scopeOf(context.namespace, space)
  let statements = mariadbStatements
  const prepare = connection.prepareLater((server) => {
    if (server === 'mysql') statements = mysqlStatements
    return ensureSchema(context, database, mysqlSchemas[server].cache)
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
    return ((await connection.call(procedure, values))[0] ?? []) as readonly Row[]
  }
  const selectKeys = async (text: string, ...values: MysqlValue[]) =>
    (await query(text, ...values)).map(({ name }) => String(name))
  const sweep = async () =>
    Number((await call('holdfast_cache_sweep', deletesMax))[0]?.swept) === deletesMax
  const countInserts = sweepOnInserts(sweep)

  /**
   * @param logSteps How far the change log advances. 1 logs these keys, 0 logs nothing, and 2 leaves a gap, which
   * watchers take for a change of all keys.
   */
  async function write(space: string, changes: readonly Change[], logSteps: number) {
    const lists = [
      changes.map(({ key }) => key),
      changes.flatMap(({ key, put }) => (put ? [] : [key])),
      changes.flatMap(({ key, put }) => (put ? [[key, ...put]] : [])),
      changes.flatMap(({ key, isTake }) => (isTake ? [key] : [])),
    ].map((list) => JSON.stringify(list))
    const taken = await call('holdfast_cache_write', scope(space), ...lists, logSteps)
    return changes.map(({ key }) => toCacheResult(taken.find(({ name }) => name === key)))
  }
  async function forKeys<Key extends CacheKey>(
    statement: keyof typeof statements,
    keys: readonly Key[],
    more: (key: Key) => readonly MysqlValue[] = () => [],
  ): Promise<readonly Row[]> {
    await ensureTables()
    const list = keys.map((each) => [scope(each.space), each.key, ...more(each)])
    return connection.query<Row>(statements[statement], [JSON.stringify(list)])
  }
  async function rowsOf(statement: keyof typeof statements, keys: readonly CacheKey[]) {
    const found = new Map((await forKeys(statement, keys)).map((row) => [Number(row.n), row]))
    return keys.map((_, index) => found.get(index + 1))
  }
  /** Avoids JSON and a temporary table, which are slow for a large value. */
  async function fillOne({ space, key, token, value, retainMs }: FillRequest): Promise<boolean> {
    const header = await query(fillStatement, value, retainMs, retainMs, scope(space), key, token)
    return Object(header).affectedRows === 1
  }
  function claimOne({ space, key, ttlMs, staleMs }: ClaimRequest, token: string) {
    const times = [ttlMs, ttlMs, staleMs, staleMs, staleMs]
    return query(claimOneStatement, scope(space), key, token, ...times)
  }
  async function claimRows(claims: readonly ClaimRequest[], token: string) {
    const header = await (claims.length === 1
      ? claimOne(claims[0] as ClaimRequest, token)
      : forKeys('claim', claims, ({ ttlMs, staleMs }) => [token, ttlMs, staleMs]))
    if (Object(header).insertId === 0) return claims.map((): Row => ({ token }))
    return rowsOf('readClaims', claims).catch(afterWrite)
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
    readMany: async (keys) => (await rowsOf('read', keys)).map(toCacheResult),
    ...batchedLeases(timers, {
      async claim(claims) {
        countInserts(claims.length)
        const token = random.id('cache-right')
        const rows = await claimRows(claims, token)
        return claims.map(({ space, key }, index) => ({
          ...toCacheResult(rows[index]),
          right: rows[index]?.token === token ? { space, key, token } : undefined,
        }))
      },
      async fill(fills) {
        if (fills.length === 1) return [await fillOne(fills[0] as FillRequest)]
        const receipt = random.id('cache-right')
        const header = await forKeys('fill', fills, ({ token, value, retainMs }) => [
          token,
          value,
          retainMs,
          receipt,
        ])
        const { affectedRows } = Object(header)
        if (affectedRows === 0 || affectedRows === fills.length)
          return fills.map(() => affectedRows > 0)
        const rows = await rowsOf('readTokens', fills).catch(afterWrite)
        return rows.map((row) => row?.token === receipt)
      },
      release: (leases) => forKeys('release', leases, ({ token }) => [token]),
    }),
    ...batchedChanges(timers, (space, changes) => {
      countInserts(changes.filter(({ put }) => put).length)
      return write(space, changes, 1)
    }),
    pollPosition: async (space) => (await connection.poll(positionPoll, scope(space)))[0],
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
  const { queueProgress } = connection.connections
  return {
    ...cacheStore(engine, context.runtime, connection.outages),
    prepare: ensureTables,
    queueProgress,
  }
}

function afterWrite(error: unknown): never {
  throw withUnknownOutcome(error)
}

function toCacheResult(row: Row | undefined): CacheAnswer {
  const leftMs = Number(row?.left_ms)
  return leftMs > 0 ? { value: String(row?.value), leftMs } : { leftMs: 0 }
}
