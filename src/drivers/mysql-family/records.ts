/**
 * `RecordStore` on MySQL and MariaDB. Each write is one procedure call, and due records are claimed with `SKIP LOCKED`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { shownValue } from '../../core/options/arguments.ts'
import { maintenanceBytesMax } from '../../core/ports/jobs/job-exchange.ts'
import type {
  RecordCapabilities,
  RecordStore,
  StoredRecord,
  Taken,
} from '../../core/ports/record-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { orderByKey } from '../../core/runtime/lifecycle/calls/key-order.ts'
import { requireName, scopeOf } from '../shared/names.ts'
import { polledChanges } from '../shared/polling/polled-changes.ts'
import { recordSweeps } from '../shared/polling/sweeps.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import type { MysqlConnection, MysqlStatements, MysqlValue } from './client.ts'
import { mysqlEntries } from './entries.ts'
import {
  getStatement,
  lastWakeStatement,
  listDueStatement,
  listStatement,
} from './record-statements.ts'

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
  readonly timers: Timers
}

interface Row {
  readonly name: string
  readonly value: string
  readonly version: string
}

/** The database must have the tables and procedures of records: see `schema.ts`. */
export function mysqlRecords(
  connection: MysqlConnection,
  { namespace, timers }: MysqlRecordsOptions,
): RecordStore & { close(): void } {
  const scope = (space: string): string => scopeOf(namespace, space)
  const changes = polledChanges(
    timers,
    connection.outages(`polling for changed records in ${connection.product}`),
    async (topic) => {
      const [row] = await connection.query<{ woke: string | null }>(lastWakeStatement, [topic])
      return row?.woke ?? null
    },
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
  async function write(
    procedure: string,
    values: readonly MysqlValue[],
    statements: MysqlStatements = connection,
  ): Promise<string | null> {
    const [rows = []] = await statements.call(procedure, values)
    return (rows[0] as { readonly answer: string | null }).answer
  }
  const inOrder = orderByKey()

  return {
    capabilities,
    entries: mysqlEntries(connection, timers, scope, scheduleSweep),

    async get(space, key) {
      requireRecordName(space, key)
      const [row] = await connection.query<Row>(getStatement, [scope(space), key])
      return row && parseRecord(row)
    },

    async put(request) {
      requireWrite(request, capabilities)
      const { space, key, expected, value = null, dueInMs = null, expiresInMs = null } = request
      if (expiresInMs !== null) scheduleSweep()
      const values = [
        scope(space),
        key,
        expected === 'absent' ? null : expected,
        value,
        dueInMs === 'never' ? -1 : dueInMs,
        expiresInMs,
        request.wakes ? 1 : 0,
      ]
      // A write without a value extends a claim.
      const statements = value === null ? connection.urgent : connection
      const version = await write('holdfast_record_put', values, statements)
      if (version === null) return undefined
      if (request.wakes) changes.notify(scope(space))
      return BigInt(version)
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      const { by, min = null, max = null, id = null, retainMs = retainMsDefault } = addition
      const values = [scope(space), key, by, min, max, id, retainMs]
      scheduleSweep()
      const sum = await inOrder(`${space}\0${key}`, () => write('holdfast_record_add', values))
      if (sum === '') {
        throw new InvalidArgumentError(
          `the record ${shownValue(key)} of ${space} does not hold a number`,
        )
      }
      return sum === null ? undefined : BigInt(sum)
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
