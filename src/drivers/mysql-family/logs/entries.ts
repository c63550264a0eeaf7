/**
 * The entries of logs in MySQL and MariaDB. The appends of one event loop tick are one commit, if they fit in a packet. A
 * position is the entry's number in its partition.
 *
 * The numbers (`seq`) of a partition have no gaps, except where retention has deleted entries, and `newest` is the last number
 * given out. So a reader after position 40 of a partition whose `newest` is 43 must get exactly 41, 42 and 43. If its first
 * entry is 42, it has missed one.
 *
 * A read first tries `holdfast_log_read_tails`, one cheap statement for readers near the end of their partitions. The requests
 * that this does not answer in full go to `holdfast_log_read_verified`.
 *
 * The watermark is the latest entry that this process has seen. Each procedure checks that the server still has it, because
 * after a failover new entries can reuse the numbers of lost ones. The procedures are in `../routines/logs.sql`.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { LogEntry, Position, StoredEntry } from '../../../core/ports/log-store.ts'
import type { LogEntries, PageRequest, PageResponse } from '../../shared/logs/log-engine.ts'
import type { MysqlConnection, MysqlStatements } from '../client.ts'
import { splitIntoPackets } from '../packets.ts'
import type { LogHandle, LogHandles, NumericColumn, Watermark } from './handles.ts'

/** The number before the first entry of a partition that was appended at this time or later; else `newest`. */
const numberBefore = (log: string, part: string, timeUs: string, newest: string): string =>
  `coalesce((select e.seq - 1 from holdfast_log_entry e force index (holdfast_log_entry_appended)
    where e.log = ${log} and e.part = ${part} and e.appended >= ${timeUs}
    order by e.appended, e.seq limit 1), ${newest})`

export interface LogAccess {
  readonly connection: MysqlConnection
  readonly logs: LogHandles
}

export const formatPosition = (number: NumericColumn): Position => String(number).padStart(16, '0')

interface EntryRow {
  /** The index of the request. */
  readonly question: NumericColumn
  readonly newest: NumericColumn
  readonly seq: NumericColumn
  readonly appended: NumericColumn
  /** Null, like the other columns of the entry, in a row that only reports `newest`. See `hasEntry`. */
  readonly id: string
  readonly lane: string | null
  readonly headers: string | null
  readonly body: string
}

const fromPartition = 'from holdfast_log_partition where log = ? and part = ?'
const newestStatement = `select newest as seq ${fromPartition}`
const nowStatement = `select timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) as now_us`
const atStatement = `select ${numberBefore('?', '?', 'cast(? as signed)', 'newest')} as seq ${fromPartition}`

export function mysqlLogEntries(
  { connection, logs }: LogAccess,
  onAppended: (log: string, partitions: readonly number[]) => void,
): Omit<LogEntries, 'declare' | 'listen'> {
  async function appendPacket(
    log: string,
    entries: readonly (LogEntry & { readonly partition: number })[],
  ): Promise<readonly Position[]> {
    // `n` numbers the entries of each partition within this call, from 1. The procedure returns each partition's `newest` from
    // before the append, and the sum of the two is the entry's number.
    const counts = new Map<number, number>()
    const rows = entries.map(({ partition, id, key, headers, body }) => {
      const n = (counts.get(partition) ?? 0) + 1
      counts.set(partition, n)
      return { p: partition, n, i: id, k: key, h: headers && JSON.stringify(headers), b: body }
    })
    const values = [JSON.stringify(rows), JSON.stringify([...counts])]
    const [ends] = await logs.use(log, (handle) =>
      handle.call<[{ part: number; newest: NumericColumn }[]]>(
        connection,
        'holdfast_log_append_verified',
        ...values,
      ),
    )
    const before = new Map(ends.map(({ part, newest }) => [part, newest]))
    onAppended(log, [...counts.keys()])
    return rows.map(({ p, n }) => formatPosition(Number(before.get(p)) + n))
  }

  const queryPosition = (
    log: string,
    statement: string,
    values: (id: number) => number[],
  ): Promise<Position> =>
    logs.use(log, async (handle) => {
      const [row] = await connection.query<{ seq: NumericColumn }>(statement, values(handle.id))
      // The watermark is read after the position, so it is at least as recent. A later loss of that position is then detected.
      const [[latest]] = await handle.call<[Watermark[]]>(
        connection,
        'holdfast_log_latest_verified',
      )
      handle.advanceWatermark(latest)
      return formatPosition(row?.seq ?? 0)
    })

  return {
    isMoveTarget: true,
    positionPattern: /^\d{16}$/,
    isAppendAtomic: true,
    appendsInFlight: 1, // Concurrent appends could use different connections.
    async append(log, placed) {
      const positions: Position[] = []
      const entries = placed.map(({ entry, partition }) => ({ ...entry, partition }))
      try {
        for (const packet of splitIntoPackets(entries))
          positions.push(...(await appendPacket(log, packet)))
      } catch (cause) {
        if (positions.length === 0) throw cause
        throw new OutcomeUnknownError(
          `${connection.product} stored a part of the entries: ${errorMessage(cause)}`,
          { cause },
        )
      }
      return positions
    },
    read: (log, requests) =>
      logs.use(log, async (handle) => {
        const tails = await readTails(connection, handle, requests)
        const others = requests.filter((_, index) => tails[index] === undefined)
        const pages = (
          others.length > 0 ? await readPages(connection, handle, others) : []
        ).values()
        return tails.map((tail) => tail ?? (pages.next().value as PageResponse))
      }),
    newest: (log, partition) => queryPosition(log, newestStatement, (id) => [id, partition]),
    at: (log, partition, timeMs) =>
      queryPosition(log, atStatement, (id) => [id, partition, timeMs * 1_000, id, partition]),
    async nowMs() {
      const [row] = await connection.query<{ now_us: NumericColumn }>(nowStatement, [])
      return Number(row?.now_us) / 1_000
    },
    async sweep(log) {
      for (let hasMore = true; hasMore;) {
        const [rows] = await connection.sized([`log ${log}`], (bytes) =>
          logs.use(log, (handle) =>
            handle.call<[[{ more: number }]?]>(connection, 'holdfast_log_sweep_verified', bytes),
          ),
        )
        hasMore = Number(rows?.[0].more) === 1
      }
    },
  }
}

/** @returns the rows of each request, in the order of their entries. */
async function readRows(
  statements: MysqlStatements,
  handle: LogHandle,
  procedure: string,
  requests: readonly PageRequest[],
): Promise<EntryRow[][]> {
  const questions = requests.map(({ partition, after, limit, sizeMax }) => [
    partition,
    Number(after),
    limit,
    sizeMax,
  ])
  const sets = await handle.call<EntryRow[][]>(statements, procedure, JSON.stringify(questions))
  const rows = requests.map((): EntryRow[] => [])
  for (const row of sets.flat()) rows[Number(row.question)]?.push(row)
  return rows.map((ofRequest) => ofRequest.sort((a, b) => Number(a.seq) - Number(b.seq)))
}

/** @returns `undefined` for a request whose page would not reach the end of its partition. */
async function readTails(
  statements: MysqlStatements,
  handle: LogHandle,
  requests: readonly PageRequest[],
): Promise<(PageResponse | undefined)[]> {
  const rows = await readRows(statements, handle, 'holdfast_log_read_tails', requests)
  return requests.map((request, index) => {
    const found = rows[index] ?? []
    // No row: the reader is too far behind, its entries are too large, or the watermark is lost.
    if (found[0] === undefined) return undefined
    const behind = Number(found[0].newest) - Number(request.after)
    if (behind <= 0) return toPage(handle, request, [])
    // Fewer entries than expected: some were too large for this statement, or retention has deleted them.
    return found.filter(hasEntry).length === behind ? toPage(handle, request, found) : undefined
  })
}

async function readPages(
  statements: MysqlStatements,
  handle: LogHandle,
  requests: readonly PageRequest[],
): Promise<PageResponse[]> {
  const rows = await readRows(statements, handle, 'holdfast_log_read_verified', requests)
  return requests.map((request, index) => toPage(handle, request, rows[index] ?? []))
}

const hasEntry = ({ id }: EntryRow): boolean => id !== null

/** Also advances the watermark. @param rows empty if nothing was appended after the request's position. */
function toPage(
  handle: LogHandle,
  { partition, after }: PageRequest,
  rows: readonly EntryRow[],
): PageResponse {
  const found = rows.filter(hasEntry)
  const last = found.at(-1)
  handle.advanceWatermark(last && { part: partition, seq: last.seq, appended: last.appended })
  return {
    entries: found.map(parseEntry),
    next: last ? formatPosition(last.seq) : after,
    // A single row without an entry counts as missed too: retention has deleted all the new entries.
    missed: rows.length > 0 && Number(found[0]?.seq) !== Number(after) + 1,
    isLast: last !== undefined && Number(last.seq) === Number(last.newest),
  }
}

function parseEntry({ seq, appended, id, lane, headers, body }: EntryRow): StoredEntry {
  return {
    id,
    body,
    ...(lane === null ? {} : { key: lane }),
    ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
    position: formatPosition(seq),
    appendedAtMs: Math.floor(Number(appended) / 1_000),
  }
}
