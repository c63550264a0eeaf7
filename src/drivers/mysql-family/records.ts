/**
 * `RecordStore` on MySQL and MariaDB. The calls of one event loop tick share one procedure call and one commit, and due records
 * are claimed with `SKIP LOCKED`.
 */

import { maintenanceBytesMax } from '../../core/ports/jobs/job-exchange.ts'
import type {
  RecordCapabilities,
  RecordStore,
  StoredRecord,
  Taken,
} from '../../core/ports/record-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { requireName, scopeOf } from '../shared/names.ts'
import { polledChanges } from '../shared/polling/polled-changes.ts'
import { recordSweeps } from '../shared/polling/sweeps.ts'
import { requirePage, requireTake } from '../shared/record-arguments.ts'
import { batchedRecords } from '../shared/records/batched-records.ts'
import type { MysqlConnection } from './client.ts'
import { mysqlEntries } from './entries.ts'
import { batchSizeMax, mysqlRecordBatches } from './record-batches.ts'
import { lastWakePoll, listDueStatement, listStatement } from './record-statements.ts'

const capabilities: RecordCapabilities = {
  valueMaxBytes: 4_000_000,
  due: true,
  dueStepMs: 1,
  sharesUserTransaction: true,
  forgets: 'never',
  notes:
    'Needs `max_allowed_packet` of 16 MB, the default, for the largest values. With an asynchronous replica a failover can ' +
    'lose the last writes; `innodb_flush_log_at_trx_commit` other than 1 can lose them in a power cut. Other processes hear ' +
    'of a change within a second.',
}

export interface MysqlRecordsOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

interface Row {
  readonly name: string
  readonly value: string
  readonly version: string
}

/** The database must have the tables and procedures of records: see `schema.ts`. */
export function mysqlRecords(
  connection: MysqlConnection,
  { namespace, runtime }: MysqlRecordsOptions,
): RecordStore & { close(): void } {
  const { timers } = runtime
  const scope = (space: string): string => scopeOf(namespace, space)
  const changes = polledChanges(
    runtime,
    connection.outages(`polling for changed records in ${connection.product}`),
    async (topic) => (await connection.poll(lastWakePoll, topic))[0] ?? null,
  )
  const scheduleSweep = recordSweeps(
    timers,
    () => connection.outages(`the sweep of expired records in ${connection.product}`),
    async () => {
      const [rows = []] = await connection.sized(['expired records'], (bytes) =>
        connection.call('holdfast_record_sweep', [bytes]),
      )
      return Number((rows[0] as { readonly more: number } | undefined)?.more) === 1
    },
  )
  const { get, put, add } = batchedRecords(mysqlRecordBatches(connection, scope), {
    timers,
    capabilities,
    sizeMax: batchSizeMax,
    scheduleSweep,
  })

  return {
    capabilities,
    entries: mysqlEntries(connection, timers, scope, scheduleSweep),
    get,
    add,

    async put(write) {
      const version = await put(write)
      if (version !== undefined && write.wakes) changes.notify(scope(write.space))
      return version
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      return connection.sized([`records ${space}`], async (bytes) => {
        const limit = Math.ceil((options.limit * bytes) / maintenanceBytesMax)
        const values = [scope(space), limit, options.holdMs]
        return toTakeResult(await connection.call('holdfast_record_take', values), {
          ...options,
          limit,
        })
      })
    },

    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const rows = await connection.query<Row>(listStatement, [scope(space), after, String(limit)])
      return rows.map(parseRecord)
    },

    async listDue(space, { prefix, limit }) {
      requirePage(space, { after: prefix, limit })
      const values = [scope(space), prefix, String(limit)]
      const rows = await connection.query<Row & { due_in_us: string }>(listDueStatement, values)
      return rows.map((row) => ({ ...parseRecord(row), dueInMs: Number(row.due_in_us) / 1_000 }))
    },

    watch(space, wake) {
      requireName('space', space, 100)
      return changes.watch(scope(space), wake)
    },
    close: changes.close,
  }
}

function parseRecord({ name, value, version }: Row): StoredRecord {
  return { key: name, value, version: BigInt(version) }
}

function toTakeResult(
  resultSets: readonly (readonly unknown[])[],
  { limit, holdMs }: { readonly limit: number; readonly holdMs: number },
): Taken {
  const records = resultSets.slice(0, -1).map(([row]) => parseRecord(row as Row))
  if (records.length === limit) return { records, nextInMs: 0 } // there may be more
  const [last] = (resultSets.at(-1) ?? []) as readonly { readonly next: number | null }[]
  const nextInMs = Math.ceil(last?.next ?? (records.length > 0 ? holdMs : 0))
  return last?.next || records.length > 0 ? { records, nextInMs } : { records }
}
