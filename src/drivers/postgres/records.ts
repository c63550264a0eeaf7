/**
 * `RecordStore` on Postgres. The writes of one event loop tick share one statement and one commit, and due records are claimed
 * with `SKIP LOCKED`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { shownValue } from '../../core/options/arguments.ts'
import type {
  RecordCapabilities,
  RecordStore,
  StoredRecord,
  Taken,
} from '../../core/ports/record-store.ts'
import { createBatcher, orderBatches } from '../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { isolateBlocked } from '../shared/connection/blocked-requests.ts'
import { requireName, scopeOf } from '../shared/names.ts'
import { recordSweeps } from '../shared/polling/sweeps.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { PostgresConnection, PostgresStatements } from './client.ts'
import { isLockTimeout } from './connection/local-settings.ts'
import { postgresEntries } from './entries.ts'
import {
  addStatement,
  getStatement,
  listDueStatement,
  listStatement,
  putStatement,
  sweepStatement,
  takeStatement,
  wakeChannel,
} from './record-statements.ts'

const capabilities: RecordCapabilities = {
  valueMaxBytes: 4_000_000,
  due: true,
  dueStepMs: 1,
  sharesUserTransaction: true,
  forgets: 'never',
  notes: 'With an asynchronous replica a failover can lose the last writes.',
}

export interface PostgresRecordsOptions {
  readonly namespace: string
  readonly timers: Timers
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresRecords(
  connection: PostgresConnection,
  { namespace, timers }: PostgresRecordsOptions,
): RecordStore {
  const scope = (space: string): string => scopeOf(namespace, space)
  const scheduleSweep = recordSweeps(
    timers,
    () => connection.outages('the sweep of expired records in Postgres'),
    async () => (await connection.query<{ more: boolean }>(sweepStatement))[0]?.more === true,
  )
  const putOne = createWriteBatcher(connection, timers, putStatement)
  const touchOne = createWriteBatcher(connection.urgent, timers, putStatement)
  const addOne = createWriteBatcher(connection, timers, addStatement, { isOrdered: true })

  return {
    capabilities,
    entries: postgresEntries(connection, timers, scope, scheduleSweep),

    async get(space, key) {
      requireRecordName(space, key)
      const [row] = await connection.query<Row>(getStatement, [scope(space), key])
      return row && parseRecord({ ...row, key })
    },

    async put(write) {
      requireWrite(write, capabilities)
      const { space, key, expected, value = null, dueInMs = null, expiresInMs = null } = write
      if (expiresInMs !== null) scheduleSweep()
      // A write without a value only moves a time, as a heartbeat does.
      const version = await (value === null ? touchOne : putOne)([
        scope(space),
        key,
        expected === 'absent' ? null : expected,
        value,
        dueInMs === 'never' ? -1 : dueInMs,
        expiresInMs,
        write.wakes ? 1 : 0,
      ])
      return version === null ? undefined : BigInt(version)
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      const { by, min = null, max = null, id = null, retainMs = retainMsDefault } = addition
      scheduleSweep()
      const sum = await addOne([scope(space), key, by, min, max, id, retainMs])
      if (sum === '') {
        throw new InvalidArgumentError(
          `the record ${shownValue(key)} of ${space} does not hold a number`,
        )
      }
      return sum === null ? undefined : BigInt(sum)
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      const values = [scope(space), options.limit, options.holdMs]
      return toTakeResult(await connection.query<TakenRow>(takeStatement, values), options)
    },

    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const rows = await connection.query<Row>(listStatement, [scope(space), after, limit])
      return rows.map(parseRecord)
    },

    async listDue(space, { prefix, limit }) {
      requirePage(space, { after: prefix, limit })
      const values = [scope(space), prefix, limit]
      const rows = await connection.query<Row & { due_in: number }>(listDueStatement, values)
      return rows.map((row) => ({ ...parseRecord(row), dueInMs: Number(row.due_in) }))
    },

    watch(space, wake) {
      requireName('space', space, 100)
      const scopedSpace = scope(space)
      return subscribeWithRetry(timers, wake, (onChange) => {
        const message = (text: string): void => {
          if (text === scopedSpace) onChange()
        }
        return connection.listen(wakeChannel, { message, missed: onChange })
      })
    },
  }
}

/** One write: a value for each column of the statement. */
type WriteValues = readonly (string | number | bigint | null)[]
type WriteResult = string | null

const batchOptions = { sizeMax: 100, inFlightMax: 4, defer: setImmediate }
/** A longer value is sent alone, so that other writes do not wait for it. */
const batchedLengthMax = 16_384

function createWriteBatcher(
  connection: PostgresStatements,
  timers: Timers,
  statement: string,
  { isOrdered = false } = {},
): (values: WriteValues) => Promise<WriteResult> {
  async function send(rows: readonly WriteValues[], lockTimeoutMs: number): Promise<WriteResult[]> {
    const columns = (rows[0] ?? []).map((_, column) => rows.map((row) => row[column] ?? null))
    type ResultRow = { readonly place: number; readonly answer: WriteResult }
    const results: WriteResult[] = []
    for (const { place, answer: result } of await connection.query<ResultRow>(statement, [
      ...columns,
      lockTimeoutMs,
    ])) {
      results[place - 1] = result
    }
    return results
  }
  const keyOf = ([space, key]: WriteValues): string => `${space} ${key}`
  const sendBatch = isolateBlocked({ timers, send, isLockTimeout, keyOf })
  const enqueue = createBatcher({
    ...batchOptions,
    send: isOrdered ? orderBatches(sendBatch, keyOf) : sendBatch,
  })
  return async (values) => {
    const isLarge = values.some(
      (value) => typeof value === 'string' && value.length > batchedLengthMax,
    )
    return isLarge ? ((await sendBatch([values]))[0] ?? null) : enqueue(values)
  }
}

interface Row {
  readonly key: string
  readonly value: string
  readonly version: string
}

/** The last row is not a record. It holds the milliseconds until the next record that was not taken is due. */
type TakenRow = Row | { readonly key: null; readonly next: number | null }

function parseRecord({ key, value, version }: Row): StoredRecord {
  return { key, value, version: BigInt(version) }
}

function toTakeResult(
  rows: readonly TakenRow[],
  { limit, holdMs }: { limit: number; holdMs: number },
): Taken {
  const records: StoredRecord[] = []
  let nextInMs = Number.POSITIVE_INFINITY
  for (const row of rows) {
    if (row.key !== null) records.push(parseRecord(row))
    else if (row.next !== null) nextInMs = Math.ceil(row.next)
  }
  if (records.length === limit) return { records, nextInMs: 0 } // there may be more
  if (records.length > 0) nextInMs = Math.min(nextInMs, holdMs)
  return nextInMs === Number.POSITIVE_INFINITY ? { records } : { records, nextInMs }
}
