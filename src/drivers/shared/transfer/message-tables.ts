/**
 * Reads queues and logs from the tables of the SQL engines. Each engine gives its statements, with the columns named here.
 * Their first parameter is the id of the queue or log.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { LogEntry, Position } from '../../../core/ports/log-store.ts'
import type { MessageItem } from '../../../core/ports/transfer/queue-items.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import type { LogReader, PositionFormat } from './logs.ts'
import type { PlacedMessage, QueueReader } from './queues.ts'

type Row = Readonly<Record<string, unknown>>
type Value = string | number

export interface MessageTables {
  readonly database: DatabaseStore
  readonly namespace: string
  /** With `?` for each value. */
  query(text: string, values: readonly Value[]): Promise<readonly Row[]>
}

/** A query that is cut into pages by count and size. */
interface PagedQuery {
  /** With `id`, `lane` (the key), `headers` and `body`. */
  readonly columns: string
  /** The rest of the query, ending with `order by`. */
  readonly from: string
}

export interface QueueQueries {
  /** `messages`, `start` (a place before the first), `position_min`, `position_max`, `pauses` (0 or 1). */
  readonly summary: string
  /** After a place: `place`, `state`, `since_ms`, `urgent`, `attempts`, `published_ms`, `position`, `reason`, `parked`. */
  readonly messages: PagedQuery
  /**
   * Selects `id` and `ends_ms` of the ids that follow a given id and have not expired at a given time. Cancelled ids are under
   * the negative id of the queue.
   */
  readonly ids: string
  nowMs(): Promise<number>
}

/** The second parameter is the partition. */
export interface LogQueries {
  /** `position`; no row if nothing was removed. */
  readonly removed: string
  /** `name` and `position`. */
  readonly checkpoints: string
  /** After the numbers of a position: `position` and `appended_ms`. */
  readonly entries: PagedQuery
}

export const pageCountMax = 1_000
export const pageSizeMax = 4_000_000

/** The states of Postgres and MariaDB. What is in flight, `f`, becomes ready. */
const stateLetters: Readonly<Record<MessageItem['state'], string>> = {
  ready: 'r',
  delayed: 'l',
  blocked: 'b',
  dead: 'd',
}
const states: Readonly<Record<string, MessageItem['state']>> = {
  l: 'delayed',
  b: 'blocked',
  d: 'dead',
}

const toPosition = (number: number): Position => String(number).padStart(16, '0')

/** The position format of SQLite and MariaDB. */
export const numberedPositions: PositionFormat = {
  zero: toPosition(0),
  next: (previous) => toPosition(Number(previous) + 1),
  before: (first) => toPosition(Number(first) - 1),
  floor: (timeMs) => toPosition(1_024 * timeMs),
  isBehind: (checkpoint, removed) => checkpoint < removed,
}

/** The row of a queue or log. @throws {ConfigurationError} there is none. */
export async function readOwnerRow(
  { database, namespace, query }: MessageTables,
  kind: 'queue' | 'log',
  name: string,
): Promise<Row & { readonly id: number }> {
  const [row] = await (database.dialect === 'sqlite'
    ? query(`select * from holdfast_${kind} where namespace = ? and name = ?`, [namespace, name])
    : query(`select * from holdfast_${kind} where name = ?`, [`${namespace}:${name}`]))
  if (row !== undefined) return { ...row, id: Number(row.id) }
  throw new ConfigurationError(`the ${kind} "${name}" does not exist in "${namespace}"`)
}

async function listNames(tables: MessageTables, kind: 'queue' | 'log'): Promise<readonly string[]> {
  const { database, namespace, query } = tables
  if (!(await hasTable(database, `holdfast_${kind}`))) return []
  const select = `select name from holdfast_${kind} where`
  const isSqlite = database.dialect === 'sqlite'
  const rows = await (isSqlite
    ? query(`${select} namespace = ? order by name`, [namespace])
    : query(`${select} name > ? and name < ? order by name`, [`${namespace}:`, `${namespace};`]))
  return rows.map(({ name }) => String(name).slice(isSqlite ? 0 : namespace.length + 1))
}

/** Reads the sizes first, because a thousand bodies can take 800 MB. */
async function readPage(
  { database, query }: MessageTables,
  { columns, from }: PagedQuery,
  values: readonly Value[],
): Promise<readonly Row[]> {
  const length = database.dialect === 'postgres' ? 'octet_length' : 'length'
  const size = `${length}(body) + coalesce(${length}(headers), 0)`
  const sizes = await query(`select ${size} as size ${from} limit ${pageCountMax}`, values)
  let count = 0
  for (let total = 0; count < sizes.length && total < pageSizeMax; count += 1)
    total += Number(sizes[count]?.size)
  return count === 0 ? [] : query(`select ${columns} ${from} limit ?`, [...values, count])
}

function toLogEntry({ id, lane, headers, body }: Row): LogEntry {
  const parsed = headers == null ? {} : (JSON.parse(String(headers)) as Record<string, string>)
  return {
    id: String(id),
    body: String(body),
    ...(Object.keys(parsed).length > 0 && { headers: parsed }),
    ...(lane != null && { key: String(lane) }),
  }
}

function toPlacedMessage(row: Row): PlacedMessage {
  const state = states[String(row.state)] ?? 'ready'
  const letter = {
    position: Number(row.position),
    reason: String(row.reason),
    ...(row.parked != null && { parkedReason: String(row.parked) }),
  }
  return {
    place: String(row.place),
    ...toLogEntry(row),
    state,
    sinceMs: Number(row.since_ms),
    isUrgent: Number(row.urgent) === 1,
    attempts: Number(row.attempts),
    publishedAtMs: Number(row.published_ms),
    ...(state === 'dead' && { letter }),
  }
}

export function sqlQueueReader(tables: MessageTables, queries: QueueQueries): QueueReader {
  const readId = async (queue: string) => (await readOwnerRow(tables, 'queue', queue)).id
  return {
    names: () => listNames(tables, 'queue'),
    async summary(queue) {
      const { id, length_max, retain_ms } = await readOwnerRow(tables, 'queue', queue)
      const [row = {}] = await tables.query(queries.summary, [id])
      return {
        lengthMax: Number(length_max),
        retainMs: Number(retain_ms),
        isPaused: Number(row.pauses) > 0,
        messages: Number(row.messages),
        start: String(row.start),
        positionMin: Number(row.position_min),
        positionMax: Number(row.position_max),
      }
    },
    messages: async (queue, after) =>
      (await readPage(tables, queries.messages, [await readId(queue), after])).map(toPlacedMessage),
    // The cursor is the sign of the queue's id, and the last id.
    async ids(queue, after = '+') {
      const isCancelled = after.startsWith('-')
      const id = await readId(queue)
      const values = [isCancelled ? -id : id, after.slice(1), await queries.nowMs()]
      const rows = await tables.query(`${queries.ids} limit ${pageCountMax}`, values)
      const items = rows.map((row) => {
        const expiresAtMs = Number(row.ends_ms)
        return { type: 'id' as const, id: String(row.id), isCancelled, expiresAtMs }
      })
      if (items.length === pageCountMax) return { items, next: `${after[0]}${items.at(-1)?.id}` }
      return isCancelled ? { items } : { items, next: '-' }
    },
  }
}

/** A holder has a row under the negated id of its log. */
const holdersQuery = 'select name from holdfast_log_group where log = ?'

export function sqlLogReader(tables: MessageTables, queries: LogQueries): LogReader {
  const readId = async (log: string) => (await readOwnerRow(tables, 'log', log)).id
  const positionOf = (row: Row | undefined): Position | undefined =>
    row?.position == null ? undefined : String(row.position).padStart(16, '0')
  return {
    names: () => listNames(tables, 'log'),
    async shape(log) {
      const row = await readOwnerRow(tables, 'log', log)
      return {
        partitions: Number(row.partitions ?? row.parts),
        retainMs: Number(row.retain_ms),
        lengthMax: Number(row.length_max),
      }
    },
    async holders(log) {
      const rows = await tables.query(holdersQuery, [-(await readId(log))])
      return rows.map(({ name }) => String(name))
    },
    removed: async (log, partition) =>
      positionOf((await tables.query(queries.removed, [await readId(log), partition]))[0]),
    async checkpoints(log, partition) {
      const rows = await tables.query(queries.checkpoints, [await readId(log), partition])
      return rows.map((row) => ({ group: String(row.name), position: positionOf(row) }))
    },
    async entries(log, partition, after) {
      const numbers = after.split('-').map((part) => String(BigInt(part)))
      const rows = await readPage(tables, queries.entries, [
        await readId(log),
        partition,
        ...numbers,
      ])
      return rows.map((row) => {
        const appendedAtMs = Number(row.appended_ms)
        return { ...toLogEntry(row), position: positionOf(row) as Position, appendedAtMs }
      })
    },
  }
}

/** The columns of a message for Postgres and MariaDB, as one element of a JSON array. */
export function toMessageRow(message: MessageItem): object {
  const { sequence, id, key, headers, body, letter } = message
  return {
    n: sequence,
    state: stateLetters[message.state],
    urgent: Number(message.isUrgent),
    attempts: message.attempts,
    since: message.sinceMs,
    id,
    lane: key,
    headers: headers && JSON.stringify(headers),
    body,
    published: message.publishedAtMs,
    reason: letter?.reason,
    place: letter?.position,
  }
}

/** The keys that have a pending message or are parked. */
export function toKeyRows(messages: readonly MessageItem[]): { lane: string; parked?: string }[] {
  const keys = new Map<string, string | undefined>()
  for (const { key, letter } of messages) {
    if (key !== undefined && (letter === undefined || letter.parkedReason !== undefined))
      keys.set(key, letter?.parkedReason)
  }
  return [...keys].map(([lane, parked]) => ({ lane, ...(parked !== undefined && { parked }) }))
}
