/**
 * Stores the response to a request in the user's transaction, together with its effect. The effect then commits only once,
 * even if the process crashes right after the commit: a later attempt finds the stored response, rolls back, and returns it.
 */

import {
  ConfigurationError,
  InvalidArgumentError,
  isRefusal,
  LeaseLostError,
} from '../../../core/errors/errors.ts'
import type { Encryption } from '../../../core/ports/data/encryption.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type {
  Joined,
  PartTables,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import {
  type DatabaseIdentity,
  type LocatedWrite,
  readLocation,
} from '../../../core/sql/database-identity/database-identity.ts'
import { deleteExpired } from '../../../core/sql/join/delete-expired.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { joinLeased, locking } from '../../../core/sql/leased-row/leased-row.ts'
import type { LeasedRow } from '../../../core/sql/leased-row/types.ts'
import { parseRecordText, recordText } from '../../../core/values/json/embedded.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import { encodeResponse, type StoredResponse } from './key-record.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

/** Ids are compared exactly, so they are bytes in MySQL and MariaDB. `forget_at` is a wall clock. */
export const responseTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const responseSchema: SqlSchema = {
  name: 'idempotency',
  baseline: responseTables,
  migrations: [],
}

export interface ResponseRow {
  /** Includes the namespace, because several may share the database. */
  readonly id: string
  /** The hash of the request. A response to a different request does not match. */
  readonly request: string
  readonly forgetAtMs: number
  readonly encryption: Encryption
  readonly leased?: LeasedRow
}

export interface KeepOptions extends ResponseRow {
  readonly values: Serializer
  /** The Postgres schema of the table. */
  readonly schema?: string | undefined
  /** Of the database in which later attempts look for the response. */
  readonly identity: DatabaseIdentity
  /** Called with the response that another attempt has committed, before `keepResponse` throws. */
  onEarlierResponse(response: StoredResponse): void
}

/**
 * @returns the response as repeats will get it.
 * @throws {LeaseLostError} an earlier attempt has committed its response, so roll back.
 * @throws {ConfigurationError} the transaction belongs to another database.
 */
export function keepResponse<Tx extends Transaction, Response>(
  tx: Tx,
  target: KeepOptions,
  response: Response,
): Joined<Tx, Response> {
  // A refusal is thrown, so that the transaction rolls back instead of storing it as a response.
  if (isRefusal(response)) throw response
  const encoded = encodeResponse(target.id, response, target.values)
  if (encoded.kind === 'error') throw new InvalidArgumentError(encoded.message)
  const stored = encoded.response
  function* keep(dialect: SqlDialect): TransactionPart<Location> {
    const row = yield* insertIfAbsent(dialect, target, encoded)
    if (row === undefined) {
      target.onEarlierResponse(yield* readFirstResponse(dialect, target))
      throw supersededError(target)
    }
    return { dialect, location: row.location ?? (yield* readLocation(dialect)) }
  }
  function check(location: Location): Response | Promise<Response> {
    const decode = () => target.values.decode(stored) as Response
    return target.identity.require(tx, locatedWrite(target, location))?.then(decode) ?? decode()
  }
  const kept = joinLeased(tx, keep, target.schema) as Location | Promise<Location>
  return (kept instanceof Promise ? kept.then(check) : check(kept)) as Joined<Tx, Response>
}

type Location = Pick<LocatedWrite, 'dialect' | 'location'>

function locatedWrite({ id, request }: ResponseRow, location: Location): LocatedWrite {
  return {
    ...location,
    // biome-ignore lint/correctness/useYield: no process reads the responses of another database
    *isServed() {
      return false
    },
    *undo() {
      yield {
        text: 'DELETE FROM holdfast_answer WHERE id = ? AND request = ?',
        values: [id, request],
      }
    },
    refusal: otherDatabaseError,
  }
}

export const otherDatabaseError = (): ConfigurationError =>
  new ConfigurationError(
    'keep() got a transaction of a database in which later attempts would not look for the response; give idempotency() that database as its option database',
  )

const supersededError = ({ id }: ResponseRow): LeaseLostError =>
  new LeaseLostError(`another attempt at "${id}" has committed its answer; roll back`)

/** @returns the existing response, or `undefined` if this one was stored. */
export function* insertOrReadResponse(
  dialect: SqlDialect,
  target: ResponseRow,
  response: StoredResponse,
): TransactionPart<StoredResponse | undefined> {
  if (yield* insertIfAbsent(dialect, target, response)) return undefined
  return yield* readFirstResponse(dialect, target)
}

function* readFirstResponse(
  dialect: SqlDialect,
  target: ResponseRow,
): TransactionPart<StoredResponse> {
  const first = yield* readResponse(dialect, target)
  if (first === undefined) throw supersededError(target)
  return first
}

export function* readResponse(
  dialect: SqlDialect,
  { id, request, encryption }: ResponseRow,
  mysqlLock = 'LOCK IN SHARE MODE',
): TransactionPart<StoredResponse | undefined> {
  // A locking read, or InnoDB answers from a snapshot in which the other has not committed yet.
  // A failed insert holds a shared lock already; upgrading it deadlocks with other waiters for the row.
  const lock = dialect === 'mysql' ? ` ${mysqlLock}` : ''
  const { rows } = yield {
    text: `SELECT answer FROM holdfast_answer WHERE id = ? AND request = ?${lock}`,
    values: [id, request],
  }
  const [row] = rows
  return row && parseRecordText(encryption.decrypt(String(row.answer), ['answer', id, request]))
}

/**
 * It inserts without reading first, because two concurrent attempts would both read nothing.
 * @returns `undefined` if the row exists. MySQL cannot return the location of its database.
 */
function* insertIfAbsent(
  dialect: SqlDialect,
  { id, request, forgetAtMs, encryption, leased }: ResponseRow,
  response: StoredResponse,
): TransactionPart<{ readonly location?: string } | undefined> {
  const answer = encryption.encrypt(recordText(response), ['answer', id, request])
  const values = [id, request, answer, Math.round(forgetAtMs)]
  const insert = 'INTO holdfast_answer (id, request, answer, forget_at) VALUES (?, ?, ?, ?)'
  if (dialect === 'mysql') {
    // An upsert that changes nothing counts as a row there, with the flags that clients set.
    const { changed } = yield locking(leased, { text: `INSERT IGNORE ${insert}`, values })
    return changed === 1 ? {} : undefined
  }
  const location = locationSql(dialect, 'holdfast_answer')
  const text = `INSERT ${insert} ON CONFLICT DO NOTHING RETURNING ${location} AS location`
  const [row] = (yield locking(leased, { text, values })).rows
  return row && { location: textOf(row.location) }
}

export async function deleteExpiredResponses(
  database: DatabaseStore,
  nowMs: number,
): Promise<void> {
  const expired = {
    table: 'holdfast_answer',
    primaryKey: ['id', 'request'],
    condition: 'forget_at < ?',
    values: [Math.round(nowMs)],
  }
  let hasMore = true
  while (hasMore) hasMore = await deleteExpired(database, expired)
}
