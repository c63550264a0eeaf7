/**
 * Batches of reads, writes and additions of records on MySQL and MariaDB. The procedure of a batch skips locked rows, so that
 * they delay no other call. A request that stays skipped is sent alone, and then waits for its row.
 */
import type { RecordWrite } from '../../core/ports/record-store.ts'
import { type SendBatch, splitOnRefusal } from '../../core/primitives/calls/batcher.ts'
import { retainMsDefault } from '../shared/record-arguments.ts'
import {
  batchesInFlightMax,
  byPlace,
  notNumber,
  type Placed,
  type RecordAddition,
  type RecordBatches,
  type RecordName,
  recordId,
  type WriteReply,
} from '../shared/records/batched-records.ts'
import type { MysqlConnection, MysqlStatements, MysqlValue } from './client.ts'
import { getManyStatement, getStatement } from './record-statements.ts'
import { isTooLarge } from './server/errors.ts'
import { serverKindOf } from './server/preflight.ts'
import { withMysqlCollation } from './sql.ts'

/** The procedures have a bit of a `bigint` for each record. */
export const batchSizeMax = 60
/** Another process holds a row only until its commit, so one of the next tries usually gets it. */
const triesMax = 3
const skipped: unique symbol = Symbol('skipped')
const getManyStatements = { mariadb: getManyStatement, mysql: withMysqlCollation(getManyStatement) }

type Scope = (space: string) => string
type Additions = readonly RecordAddition[]

interface Found {
  readonly value: string
  readonly version: string
}

interface Procedures<Request, Reply> {
  nameOf(request: Request): RecordName
  /** Waits for the row. */
  sendAlone(request: Request): Promise<Reply>
  sendSorted(requests: readonly Request[]): Promise<readonly (Reply | typeof skipped)[]>
}

export function mysqlRecordBatches(connection: MysqlConnection, scope: Scope): RecordBatches {
  return {
    async read(names, bytesMax) {
      const pairs = names.map(({ space, key }) => [scope(space), key])
      if (pairs.length === 1) return connection.query<Found>(getStatement, pairs.flat())
      const statement = getManyStatements[serverKindOf((await connection.settings()).version)]
      const values = [bytesMax, JSON.stringify(pairs)]
      return byPlace(await connection.query<Found & Placed>(statement, values), names.length)
    },
    write: skippingLocked(writeProcedures(connection, scope)),
    touch: skippingLocked(writeProcedures(connection.urgent, scope)),
    add: skippingLocked(additionProcedures(connection, scope)),
  }
}

/**
 * Sends a batch in lock order. The requests that were skipped are sent together again, a few times, and then each
 * alone. Their replies are promises, so that the rest of the batch need not wait for them.
 */
export function skippingLocked<Request, Reply>(
  procedures: Procedures<Request, Reply>,
): SendBatch<Request, Reply> {
  const { nameOf, sendAlone, sendSorted } = procedures
  /** The single requests in flight that may be waiting for a row. */
  let aloneCount = 0

  async function sendTogether(
    requests: readonly Request[],
    triesLeft: number,
  ): Promise<readonly (Reply | Promise<Reply>)[]> {
    const sorted = inLockOrder(requests, nameOf)
    const replies = await sendSorted(sorted).catch((error: unknown) => {
      if (!isTooLarge(error)) throw error
      return sorted.map((): typeof skipped => skipped)
    })
    const left = sorted.filter((_, index) => replies[index] === skipped)
    // It is not awaited here, where it would hold up the other replies.
    const later = left.length > 1 && triesLeft > 1 ? resend(left, triesLeft - 1) : undefined
    return requests.map((request) => {
      const reply = replies[sorted.indexOf(request)] as Reply | typeof skipped
      if (reply !== skipped) return reply
      const retried =
        later?.then((all) => all[left.indexOf(request)] as Reply) ?? sendAlone(request)
      retried.catch(() => {}) // its caller gets it when a split batch has ended
      return retried
    })
  }

  const resend = (requests: readonly Request[], triesLeft: number) =>
    splitOnRefusal((part: readonly Request[]) => sendTogether(part, triesLeft))(requests)

  return async (requests) => {
    // Calls that wait for a row must leave room for a batch.
    const mayWait = requests.length === 1 && aloneCount < batchesInFlightMax - 1
    if (!mayWait) return resend(requests, triesMax)
    aloneCount += 1
    try {
      return [await sendAlone(requests[0] as Request)]
    } finally {
      aloneCount -= 1
    }
  }
}

/** A batch can wait for a row that another is inserting, so every process inserts in this order. */
function inLockOrder<Request>(
  requests: readonly Request[],
  nameOf: (request: Request) => RecordName,
): Request[] {
  return requests
    .map((request) => ({ request, id: recordId(nameOf(request)) }))
    .sort((one, other) => (one.id < other.id ? -1 : 1))
    .map(({ request }) => request)
}

async function callForRow<Row>(
  statements: MysqlStatements,
  procedure: string,
  values: readonly MysqlValue[],
): Promise<Row> {
  const [rows = []] = await statements.call(procedure, values)
  return rows[0] as Row
}

export function writeProcedures(
  statements: MysqlStatements,
  scope: Scope,
): Procedures<RecordWrite, WriteReply> {
  const argumentsOf = (write: RecordWrite) => ({
    space: scope(write.space),
    name: write.key,
    expected: write.expected === 'absent' ? undefined : String(write.expected),
    value: write.value,
    dueMs: write.dueInMs === 'never' ? -1 : write.dueInMs,
    expiresMs: write.expiresInMs,
    wakes: write.wakes ? 1 : 0,
  })
  return {
    nameOf: (write) => write,
    async sendAlone(write) {
      const values = Object.values(argumentsOf(write)).map((value) => value ?? null)
      type Row = { readonly answer: WriteReply }
      return (await callForRow<Row>(statements, 'holdfast_record_put', values)).answer
    },
    async sendSorted(writes) {
      const values = [JSON.stringify(writes.map(argumentsOf))]
      type Row = Readonly<Record<'version' | 'written' | 'skipped', string>>
      const row = await callForRow<Row>(statements, 'holdfast_record_put_many', values)
      const writtenBits = BigInt(row.written)
      const skippedBits = BigInt(row.skipped)
      return writes.map((_, index) => {
        // The procedure numbers the records from 1.
        const bit = 2n << BigInt(index)
        if (skippedBits & bit) return skipped
        return writtenBits & bit ? row.version : null
      })
    },
  }
}

/** The words of `holdfast_record_add_many` for what is not a sum. */
const additionReplies: Readonly<Record<string, WriteReply>> = { range: null, nan: notNumber }

function additionProcedures(
  statements: MysqlStatements,
  scope: Scope,
): Procedures<Additions, readonly WriteReply[]> {
  async function send(runs: readonly Additions[], waits: boolean) {
    const additions = runs.flatMap((run, record) =>
      run.map(({ space, key, addition }, index) => {
        const { by, min, max, id, retainMs = retainMsDefault } = addition
        const first = index === 0 ? 1 : 0
        return { record, first, space: scope(space), name: key, by, min, max, id, retainMs }
      }),
    )
    const values = [JSON.stringify(additions), runs.length, waits ? 1 : 0]
    type Row = { readonly replies: string }
    const row = await callForRow<Row>(statements, 'holdfast_record_add_many', values)
    const words = row.replies.match(/[^+ ]+/g) ?? []
    return runs.map((run) => {
      const replies = words.splice(0, run.length)
      if (replies[0] === 'skipped') return skipped
      return replies.map((word) => (word in additionReplies ? additionReplies[word] : word) ?? null)
    })
  }

  return {
    nameOf: ([first]) => first as RecordName,
    sendSorted: (runs) => send(runs, false),
    async sendAlone(run) {
      if (run.length > 1) return (await send([run], true))[0] as readonly WriteReply[]
      const { space, key, addition } = run[0] as RecordAddition
      const { by, min = null, max = null, id = null, retainMs = retainMsDefault } = addition
      const values = [scope(space), key, by, min, max, id, retainMs]
      type Row = { readonly answer: WriteReply }
      return [(await callForRow<Row>(statements, 'holdfast_record_add', values)).answer]
    },
  }
}
