/**
 * The entries of logs in MySQL and MariaDB. The appends of one event loop tick are one commit, if they fit in a packet. A
 * position is the entry's number in its partition.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../errors.ts'
import type { LogEntry, Position, StoredEntry } from '../../../ports/log-store.ts'
import type { LogEntries, PageResponse } from '../../shared/logs/log-engine.ts'
import type { MariadbConnection } from '../client.ts'
import { packetsOf } from '../packets.ts'
import type { Counted, KnownLogs, Mark } from './known-logs.ts'
import { numberBefore } from './tables.ts'

export interface LogAccess {
  readonly connection: MariadbConnection
  readonly logs: KnownLogs
  /** Wakes the readers in this process, so that they need not wait for their next poll. */
  notify(log: string): void
}

export const positionOf = (number: Counted): Position => String(number).padStart(16, '0')

interface EntryRow {
  readonly seq: Counted
  readonly appended: Counted
  readonly id: string
  readonly lane: string | null
  readonly headers: string | null
  readonly body: string
}

const ofPartition = 'from holdfast_log_partition where log = ? and part = ?'
const newestStatement = `select newest as seq ${ofPartition}`
const atStatement = `select ${numberBefore('?', '?', 'cast(? as signed)', 'newest')} as seq ${ofPartition}`

export function mariadbLogEntries({
  connection,
  logs,
  notify,
}: LogAccess): Omit<LogEntries, 'declare' | 'listen'> {
  async function appendPacket(
    log: string,
    entries: readonly (LogEntry & { readonly partition: number })[],
  ): Promise<readonly Position[]> {
    const counts = new Map<number, number>()
    const rows = entries.map(({ partition, id, key, headers, body }) => {
      const n = (counts.get(partition) ?? 0) + 1
      counts.set(partition, n)
      return { p: partition, n, i: id, k: key, h: headers && JSON.stringify(headers), b: body }
    })
    const values = [JSON.stringify(rows), JSON.stringify([...counts])]
    const [ends] = await logs.use(log, (known) =>
      known.call<[{ part: number; newest: Counted }[]]>(connection, 'append', ...values),
    )
    const before = new Map(ends.map(({ part, newest }) => [part, newest]))
    notify(log)
    return rows.map(({ p, n }) => positionOf(Number(before.get(p)) + n))
  }

  const position = (
    log: string,
    statement: string,
    values: (id: number) => number[],
  ): Promise<Position> =>
    logs.use(log, async (known) => {
      const [row] = await connection.query<{ seq: Counted }>(statement, values(known.id))
      const [[latest]] = await known.call<[Mark[]]>(connection, 'latest')
      known.saw(latest)
      return positionOf(row?.seq ?? 0)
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
        for (const packet of packetsOf(entries))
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
    async read(log, questions) {
      const asked = questions.map(({ partition, after, limit }) => [
        partition,
        Number(after),
        limit,
      ])
      return logs.use(log, async (known) => {
        const found = await known.call<unknown[]>(connection, 'read', JSON.stringify(asked))
        const pages = new Map<number, readonly EntryRow[]>()
        for (let at = 0; at < found.length; at += 2) {
          const [{ question }] = found[at] as [{ question: Counted }]
          pages.set(Number(question), found[at + 1] as readonly EntryRow[])
        }
        return questions.map(({ partition, after }, index) => {
          const rows = pages.get(index)
          const last = rows?.at(-1)
          known.saw(last && { part: partition, seq: last.seq, appended: last.appended })
          return pageOf(after, rows)
        })
      })
    },
    newest: (log, partition) => position(log, newestStatement, (id) => [id, partition]),
    at: (log, partition, timeMs) =>
      position(log, atStatement, (id) => [id, partition, timeMs * 1_000, id, partition]),
    async sweep(log) {
      await logs.use(log, (known) => known.call(connection, 'sweep'))
    },
  }
}

/** @param rows absent if nothing was appended after this position. */
function pageOf(after: Position, rows: readonly EntryRow[] | undefined): PageResponse {
  const entries = rows?.map(entryOf) ?? []
  const missed = rows !== undefined && Number(rows[0]?.seq) !== Number(after) + 1
  return { entries, next: entries.at(-1)?.position ?? after, missed }
}

function entryOf({ seq, appended, id, lane, headers, body }: EntryRow): StoredEntry {
  return {
    id,
    body,
    ...(lane === null ? {} : { key: lane }),
    ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
    position: positionOf(seq),
    appendedAtMs: Math.floor(Number(appended) / 1_000),
  }
}
