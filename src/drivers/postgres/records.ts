/**
 * `RecordStore` on Postgres. The calls of one event loop tick share one statement and one commit, and due records are claimed
 * with `SKIP LOCKED`.
 */

import type {
  RecordCapabilities,
  RecordStore,
  StoredRecord,
  Taken,
} from '../../core/ports/record-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { requireName, scopeOf } from '../shared/names.ts'
import { recordSweeps } from '../shared/polling/sweeps.ts'
import { requirePage, requireTake } from '../shared/record-arguments.ts'
import { batchedRecords } from '../shared/records/batched-records.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { PostgresConnection } from './client.ts'
import { postgresEntries } from './entries.ts'
import { postgresRecordBatches } from './record-batches.ts'
import {
  listDueStatement,
  listStatement,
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
  const batches = postgresRecordBatches(connection, timers, scope)

  return {
    capabilities,
    entries: postgresEntries(connection, timers, scope, scheduleSweep),
    ...batchedRecords(batches, { timers, capabilities, sizeMax: 100, scheduleSweep }),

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
