/**
 * Batches of reads, writes and additions of records on Postgres. Each is one statement.
 */
import type { RecordWrite } from '../../core/ports/record-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { isolateBlocked } from '../shared/connection/blocked-requests.ts'
import { retainMsDefault } from '../shared/record-arguments.ts'
import {
  byPlace,
  type Placed,
  type RecordAddition,
  type RecordBatches,
  type RecordName,
  recordId,
  type WriteReply,
} from '../shared/records/batched-records.ts'
import type { PostgresConnection, PostgresStatements } from './client.ts'
import { isLockTimeout } from './connection/local-settings.ts'
import {
  addStatement,
  getManyStatement,
  getStatement,
  putOneStatement,
  putStatement,
} from './record-statements.ts'

/** A value for each array of a statement. */
type Row = readonly (string | number | bigint | null)[]

interface Found {
  readonly value: string
  readonly version: string
}

export function postgresRecordBatches(
  connection: PostgresConnection,
  timers: Timers,
  scope: (space: string) => string,
): RecordBatches {
  const writeRow = (write: RecordWrite): Row => [
    scope(write.space),
    write.key,
    write.expected === 'absent' ? null : write.expected,
    write.value ?? null,
    write.dueInMs === 'never' ? -1 : (write.dueInMs ?? null),
    write.expiresInMs ?? null,
    write.wakes ? 1 : 0,
  ]

  function additionRow({ space, key, addition }: RecordAddition): Row {
    const { by, min = null, max = null, id = null, retainMs = retainMsDefault } = addition
    return [scope(space), key, by, min, max, id, retainMs]
  }

  const writeWith = (statements: PostgresStatements) =>
    isolateBlocked<RecordWrite, WriteReply>({
      timers,
      isLockTimeout,
      keyOf: recordId,
      async send(writes, timeoutMs) {
        const rows = writes.map(writeRow)
        if (rows.length > 1) return send(statements, putStatement, rows, timeoutMs)
        const values = [...rows.flat(), timeoutMs]
        const [row] = await statements.query<{ answer: WriteReply }>(putOneStatement, values)
        return [row?.answer ?? null]
      },
    })

  return {
    async read(names, bytesMax) {
      const spaces = names.map(({ space }) => scope(space))
      const keys = names.map(({ key }) => key)
      if (names.length === 1) return connection.query<Found>(getStatement, [...spaces, ...keys])
      const values = [spaces, keys, bytesMax]
      return byPlace(await connection.query<Found & Placed>(getManyStatement, values), names.length)
    },
    write: writeWith(connection),
    touch: writeWith(connection.urgent),
    add: isolateBlocked<readonly RecordAddition[], readonly WriteReply[]>({
      timers,
      isLockTimeout,
      keyOf: ([first]) => recordId(first as RecordName),
      async send(runs, timeoutMs) {
        const sums = await send(connection, addStatement, runs.flat().map(additionRow), timeoutMs)
        return runs.map((run) => sums.splice(0, run.length))
      },
    }),
  }
}

async function send(
  statements: PostgresStatements,
  statement: string,
  rows: readonly Row[],
  lockTimeoutMs: number,
): Promise<WriteReply[]> {
  const columns = (rows[0] ?? []).map((_, column) => rows.map((row) => row[column] ?? null))
  const values = [...columns, lockTimeoutMs]
  const replies = await statements.query<Placed & { answer: WriteReply }>(statement, values)
  return byPlace(replies, rows.length).map((reply) => reply?.answer ?? null)
}
