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
export type Wire<Message> = CopiedMessages<Message> | string | ListsAndStrings
interface CopiedMessages<Item> {
  readonly copied: readonly Item[]
}
interface ListsAndStrings {
  readonly lists: string
  /** The long strings of the arrays, concatenated, so that they need no escaping. */
  readonly long: string
}

/** The number of SQL texts that both threads cache. Both evict the oldest first. */
const cachedSqlMax = 500
const cachedSqlLengthMax = 10_000
/** A longer string goes into `long`, and the array holds only its length. */
const shortLengthMax = 60
/** Results with more text than this are copied, which is then the cheaper way. */
const resultLengthMax = 65_536
/** So are results with a longer string, because escaping it costs many times as much as a copy. */
const stringLengthMax = 8_192
/** The most messages in one JSON text, which keeps it far below the maximum string length. */
const bundleMax = 256

const relaxedFlag = 1
const readFlag = 2

/** `[id, busyMs, flags, hints, …statements]` */
type EncodedBatch = [number, number, number, readonly string[] | 0, ...EncodedStatement[]]
/** `[sql, expect or -1, wants bigint, …parameters]` */
type EncodedStatement = [string | number, number, 0 | 1, ...EncodedValue[]]
type EncodedValue = null | number | string | readonly [length: number]
/** `[id, refusedAt or -1, …results]`; a result is its number of changes, or that and its rows. */
type EncodedOutcome = [number, number, ...(number | [number, ...SqlRow[]])[]]

/** Use one encoder per thread, because it and the decoder must cache the same SQL in the same order. */
export function requestEncoder(): (requests: readonly Request[]) => readonly Wire<Request>[] {
  const numbers = new Map<string, number>()
  const texts: string[] = []
  let cachedCount = 0
  let long = ''

  function internSql(sql: string): string | number {
    const cached = numbers.get(sql)
    if (cached !== undefined) return cached
    if (sql.length > cachedSqlLengthMax) return sql
    const number = cachedCount++ % cachedSqlMax
    const evicted = texts[number]
    if (evicted !== undefined) numbers.delete(evicted)
    texts[number] = sql
    numbers.set(sql, number)
    return sql
  }

  function writeValue(value: SqlValue): EncodedValue {
    // `fitsInJson` has excluded all other values.
    if (typeof value !== 'string') return value === null ? value : Number(value)
    if (value.length <= shortLengthMax) return value
    long += value
    return [value.length]
  }

  function write(request: Request): EncodedBatch | Request | undefined {
    if (request.kind !== 'run') return request
    const { id, busyMs, batch } = request
    for (const { parameters = [] } of batch.statements) {
      if (!parameters.every(fitsInJson)) return undefined
    }
    const flags =
      (batch.durability === 'relaxed' ? relaxedFlag : 0) | (batch.mode === 'read' ? readFlag : 0)
    const encoded: EncodedBatch = [id, busyMs, flags, batch.hints?.length ? batch.hints : 0]
    for (const { sql, parameters = [], expect = -1, integers } of batch.statements) {
      const statement: EncodedStatement = [internSql(sql), expect, integers === 'bigint' ? 1 : 0]
      for (const value of parameters) statement.push(writeValue(value))
      encoded.push(statement)
    }
    return encoded
  }

  return (requests) =>
    bundleMessages(requests, write, (lists) => {
      if (long === '') return lists
      const wire = { lists, long }
      long = ''
      return wire
    })
}

export function requestDecoder(): (wire: Wire<Request>) => readonly Request[] {
  const texts: string[] = []
  let cachedCount = 0
  let long = ''
  let position = 0

  function resolveSql(reference: string | number): string {
    if (typeof reference === 'number') return texts[reference] as string
    if (reference.length <= cachedSqlLengthMax) texts[cachedCount++ % cachedSqlMax] = reference
    return reference
  }

  function readValue(value: EncodedValue): SqlValue {
    if (value === null || typeof value !== 'object') return value
    const start = position
    position += value[0]
    return long.slice(start, position)
  }

  function readStatement([reference, expect, wantsBigint, ...values]: EncodedStatement) {
    const statement: { -readonly [Key in keyof SqlStatement]: SqlStatement[Key] } = {
      sql: resolveSql(reference),
      parameters: values.map(readValue),
    }
    if (expect >= 0) statement.expect = expect
    if (wantsBigint === 1) statement.integers = 'bigint'
    return statement
  }

  function readBatch([id, busyMs, flags, hints, ...statements]: EncodedBatch): Request {
    const batch: SqlBatch = {
      statements: statements.map(readStatement),
      mode: flags & readFlag ? 'read' : 'write',
      durability: flags & relaxedFlag ? 'relaxed' : 'full',
      hints: hints === 0 ? [] : hints,
    }
    return { kind: 'run', id, busyMs, batch }
  }

  return (wire) => {
    const isShort = typeof wire === 'string'
    if (!isShort && 'copied' in wire) return wire.copied
    long = isShort ? '' : wire.long
    position = 0
    const encoded = JSON.parse(isShort ? wire : wire.lists) as (EncodedBatch | Request)[]
    return encoded.map((item) => (Array.isArray(item) ? readBatch(item) : item))
  }
}

export const encodeReplies = (replies: readonly Reply[]): readonly Wire<Reply>[] =>
  bundleMessages(replies, writeReply, (lists) => lists)

function writeReply(reply: Reply): EncodedOutcome | Reply | undefined {
  if (reply.kind === 'failed') return undefined
  if (reply.kind !== 'done' || reply.outcome === undefined) return reply
  const { results, refusedAt = -1 } = reply.outcome
  const encoded: EncodedOutcome = [reply.id, refusedAt]
  let length = 0
  for (const { changes, rows } of results) {
    length += estimateLength(rows)
    if (length > resultLengthMax) return undefined
    encoded.push(rows.length === 0 ? changes : [changes, ...rows])
  }
  return encoded
}

export function decodeReplies(wire: Wire<Reply>): readonly Reply[] {
  if (typeof wire !== 'string') return 'copied' in wire ? wire.copied : []
  const encoded = JSON.parse(wire) as (EncodedOutcome | Reply)[]
  return encoded.map((item) => (Array.isArray(item) ? readOutcome(item) : item))
}

function readOutcome([id, refusedAt, ...encoded]: EncodedOutcome): Reply {
  const results = encoded.map((item): SqlResult => {
    if (typeof item === 'number') return { rows: [], changes: item }
    const [changes, ...rows] = item
    return { rows, changes }
  })
  const outcome: SqlOutcome = refusedAt < 0 ? { results } : { results, refusedAt }
  return { kind: 'done', id, outcome }
}

/** Packs the items into as few messages as possible, in order. `write` returns `undefined` for an item that must be cloned. */
function bundleMessages<Message>(
  items: readonly Message[],
  write: (item: Message) => unknown,
  finish: (lists: string) => Wire<Message>,
): readonly Wire<Message>[] {
  const wires: Wire<Message>[] = []
  let encoded: unknown[] = []
  let copied: Message[] = []
  function flush(): void {
    if (encoded.length > 0) wires.push(finish(JSON.stringify(encoded)))
    if (copied.length > 0) wires.push({ copied })
    encoded = []
    copied = []
  }
  for (const item of items) {
    const text = write(item)
    if (text === undefined) {
      if (encoded.length > 0) flush()
      copied.push(item)
    } else {
      if (copied.length > 0) flush()
      encoded.push(text)
      if (encoded.length === bundleMax) flush()
    }
  }
  flush()
  return wires
}

const isPlainNumber = (value: number): boolean => Number.isFinite(value) && !Object.is(value, -0)

/** A whole number is bound as an integer anyway, so a small `bigint` may travel as a number. */
function fitsInJson(value: SqlValue): boolean {
  if (typeof value === 'number') return isPlainNumber(value)
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value))
  return value === null || typeof value === 'string'
}

/** The approximate length of the rows as JSON, or infinity if a value must be cloned. */
function estimateLength(rows: readonly SqlRow[]): number {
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
