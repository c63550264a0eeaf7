/**
 * Encodes the messages between the caller's thread and the SQLite thread. A structured clone costs more than most statements,
 * and JSON text of flat arrays a tenth of that. So batches and results are sent as JSON, and SQL text as a number once both
 * threads have cached it.
 *
 * Messages with values that JSON cannot hold (bytes, 64-bit integers) are cloned instead.
 */
import type {
  SqlBatch,
  SqlOutcome,
  SqlResult,
  SqlRow,
  SqlStatement,
  SqlValue,
} from '../../../sql.ts'
import type { Reply, Request } from './messages.ts'

/** Messages to clone, JSON text, or JSON text with its long strings kept apart. */
export type Wire<One> = CopiedMessages<One> | string | ListsAndStrings
interface CopiedMessages<One> {
  readonly copied: readonly One[]
}
interface ListsAndStrings {
  readonly lists: string
  /** The long strings of the arrays, concatenated, so that they need no escaping. */
  readonly long: string
}

/** The number of SQL texts that both threads cache. Both evict the oldest first. */
const knownMax = 500
const knownLengthMax = 10_000
/** A longer string goes into `long`, and the array holds only its length. */
const shortLengthMax = 60
/** Results with more text than this are copied, which is then the cheaper way. */
const resultLengthMax = 65_536
/** So are results with a longer string, because escaping it costs many times as much as a copy. */
const stringLengthMax = 8_192
/** The most messages in one JSON text, which keeps it far below the maximum string length. */
const bundleMax = 256

const relaxed = 1
const read = 2

/** `[id, busyMs, flags, hints, …statements]` */
type WrittenBatch = [number, number, number, readonly string[] | 0, ...WrittenStatement[]]
/** `[sql, expect or -1, wants bigint, …parameters]` */
type WrittenStatement = [string | number, number, 0 | 1, ...WrittenValue[]]
type WrittenValue = null | number | string | readonly [length: number]
/** `[id, refusedAt or -1, …results]`; a result is its number of changes, or that and its rows. */
type WrittenOutcome = [number, number, ...(number | [number, ...SqlRow[]])[]]

/** Use one encoder per thread, because it and the decoder must cache the same SQL in the same order. */
export function requestEncoder(): (requests: readonly Request[]) => readonly Wire<Request>[] {
  const numbers = new Map<string, number>()
  const texts: string[] = []
  let learned = 0
  let long = ''

  function refer(sql: string): string | number {
    const known = numbers.get(sql)
    if (known !== undefined) return known
    if (sql.length > knownLengthMax) return sql
    const number = learned++ % knownMax
    const forgotten = texts[number]
    if (forgotten !== undefined) numbers.delete(forgotten)
    texts[number] = sql
    numbers.set(sql, number)
    return sql
  }

  function writeValue(value: SqlValue): WrittenValue {
    // `fitsInJson` has excluded all other values.
    if (typeof value !== 'string') return value === null ? value : Number(value)
    if (value.length <= shortLengthMax) return value
    long += value
    return [value.length]
  }

  function write(request: Request): WrittenBatch | Request | undefined {
    if (request.kind !== 'run') return request
    const { id, busyMs, batch } = request
    for (const { parameters = [] } of batch.statements) {
      if (!parameters.every(fitsParameter)) return undefined
    }
    const flags =
      (batch.durability === 'relaxed' ? relaxed : 0) | (batch.mode === 'read' ? read : 0)
    const written: WrittenBatch = [id, busyMs, flags, batch.hints?.length ? batch.hints : 0]
    for (const { sql, parameters = [], expect = -1, integers } of batch.statements) {
      const statement: WrittenStatement = [refer(sql), expect, integers === 'bigint' ? 1 : 0]
      for (const value of parameters) statement.push(writeValue(value))
      written.push(statement)
    }
    return written
  }

  return (requests) =>
    bundled(requests, write, (lists) => {
      if (long === '') return lists
      const wire = { lists, long }
      long = ''
      return wire
    })
}

export function requestDecoder(): (wire: Wire<Request>) => readonly Request[] {
  const texts: string[] = []
  let learned = 0
  let long = ''
  let position = 0

  function sqlOf(reference: string | number): string {
    if (typeof reference === 'number') return texts[reference] as string
    if (reference.length <= knownLengthMax) texts[learned++ % knownMax] = reference
    return reference
  }

  function readValue(value: WrittenValue): SqlValue {
    if (value === null || typeof value !== 'object') return value
    const start = position
    position += value[0]
    return long.slice(start, position)
  }

  function readStatement([reference, expect, wantsBigint, ...values]: WrittenStatement) {
    const statement: { -readonly [Key in keyof SqlStatement]: SqlStatement[Key] } = {
      sql: sqlOf(reference),
      parameters: values.map(readValue),
    }
    if (expect >= 0) statement.expect = expect
    if (wantsBigint === 1) statement.integers = 'bigint'
    return statement
  }

  function readBatch([id, busyMs, flags, hints, ...statements]: WrittenBatch): Request {
    const batch: SqlBatch = {
      statements: statements.map(readStatement),
      mode: flags & read ? 'read' : 'write',
      durability: flags & relaxed ? 'relaxed' : 'full',
      hints: hints === 0 ? [] : hints,
    }
    return { kind: 'run', id, busyMs, batch }
  }

  return (wire) => {
    const isShort = typeof wire === 'string'
    if (!isShort && 'copied' in wire) return wire.copied
    long = isShort ? '' : wire.long
    position = 0
    const written = JSON.parse(isShort ? wire : wire.lists) as (WrittenBatch | Request)[]
    return written.map((one) => (Array.isArray(one) ? readBatch(one) : one))
  }
}

export const encodeReplies = (replies: readonly Reply[]): readonly Wire<Reply>[] =>
  bundled(replies, writeReply, (lists) => lists)

function writeReply(reply: Reply): WrittenOutcome | Reply | undefined {
  if (reply.kind === 'failed') return undefined
  if (reply.kind !== 'done' || reply.outcome === undefined) return reply
  const { results, refusedAt = -1 } = reply.outcome
  const written: WrittenOutcome = [reply.id, refusedAt]
  let length = 0
  for (const { changes, rows } of results) {
    length += lengthOf(rows)
    if (length > resultLengthMax) return undefined
    written.push(rows.length === 0 ? changes : [changes, ...rows])
  }
  return written
}

export function decodeReplies(wire: Wire<Reply>): readonly Reply[] {
  if (typeof wire !== 'string') return 'copied' in wire ? wire.copied : []
  const written = JSON.parse(wire) as (WrittenOutcome | Reply)[]
  return written.map((one) => (Array.isArray(one) ? readOutcome(one) : one))
}

function readOutcome([id, refusedAt, ...written]: WrittenOutcome): Reply {
  const results = written.map((one): SqlResult => {
    if (typeof one === 'number') return { rows: [], changes: one }
    const [changes, ...rows] = one
    return { rows, changes }
  })
  const outcome: SqlOutcome = refusedAt < 0 ? { results } : { results, refusedAt }
  return { kind: 'done', id, outcome }
}

/** Packs the items into as few messages as possible, in order. `write` returns `undefined` for an item that must be cloned. */
function bundled<One>(
  all: readonly One[],
  write: (one: One) => unknown,
  finish: (lists: string) => Wire<One>,
): readonly Wire<One>[] {
  const wires: Wire<One>[] = []
  let written: unknown[] = []
  let copied: One[] = []
  function end(): void {
    if (written.length > 0) wires.push(finish(JSON.stringify(written)))
    if (copied.length > 0) wires.push({ copied })
    written = []
    copied = []
  }
  for (const one of all) {
    const text = write(one)
    if (text === undefined) {
      if (written.length > 0) end()
      copied.push(one)
    } else {
      if (copied.length > 0) end()
      written.push(text)
      if (written.length === bundleMax) end()
    }
  }
  end()
  return wires
}

const isPlainNumber = (value: number): boolean => Number.isFinite(value) && !Object.is(value, -0)

/** A whole number is bound as an integer anyway, so a small `bigint` may travel as a number. */
function fitsParameter(value: SqlValue): boolean {
  if (typeof value === 'number') return isPlainNumber(value)
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value))
  return value === null || typeof value === 'string'
}

/** The approximate length of the rows as JSON, or infinity if a value must be cloned. */
function lengthOf(rows: readonly SqlRow[]): number {
  let length = 0
  for (const row of rows) {
    for (const column in row) {
      const value = row[column]
      if (typeof value === 'string' && value.length <= stringLengthMax) length += value.length
      else if (value !== null && !(typeof value === 'number' && isPlainNumber(value))) {
        return Number.POSITIVE_INFINITY
      }
      length += column.length + 10
    }
    if (length > resultLengthMax) break
  }
  return length
}
