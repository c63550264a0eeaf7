/**
 * The entries of logs in Postgres, ordered by transaction. The appends of one event loop tick are one insert and one commit. A
 * position is `transaction-number`.
 */
import type { Position, StoredEntry } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { LogEntries } from '../../shared/logs/log-engine.ts'
import { parseNotifications } from '../../shared/logs/log-notifications.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { PostgresConnection, PostgresStatements } from '../client.ts'
import { pollPrefix } from '../connection/deferred-notifications.ts'
import { createWakeUpGuard } from '../connection/notification-sender.ts'
import type { PostgresLogNames } from './names.ts'
import { logStatements } from './statements.ts'

export function postgresLogEntries(
  connection: PostgresConnection,
  runtime: Runtime,
  names: PostgresLogNames,
): LogEntries {
  const notify = createAppendNotifier(connection, runtime)

  async function queryPosition(
    log: string,
    text: string,
    values: readonly number[],
  ): Promise<Position> {
    const [row] = await names.query<PositionRow>(log, text, values)
    return formatPosition(row as PositionRow)
  }
  return {
    isMoveTarget: true,
    positionPattern: /^\d{20}-\d{19}$/,
    declare: names.declare,
    isAppendAtomic: true,
    appendsInFlight: 1, // Concurrent appends could use different connections.
    async append(log, entries) {
      const rows = entries.map(({ partition, entry: { id: name, key, headers, body } }, index) => {
        const headersJson = headers && JSON.stringify(headers)
        return { n: index, p: partition, i: name, k: key, h: headersJson, b: body }
      })
      const stored = await names.query<PositionRow>(log, logStatements.append, [
        JSON.stringify(rows),
      ])
      const partitions = entries.map(({ partition }) => partition)
      await notify(await names.channel(log), partitions)
      // Numbers are assigned in row order.
      return stored.map(formatPosition).sort()
    },
    async read(log, requests) {
      const requestRows = requests.map(({ partition, after, limit, sizeMax }, index) => {
        return { n: index, p: partition, ...parsePosition(after), l: limit, s: sizeMax }
      })
      const rows = await names.query<EntryRow>(log, logStatements.read, [
        JSON.stringify(requestRows),
      ])
      return requests.map(({ after, limit, sizeMax }, index) => {
        const pageRows = rows.filter(({ question }) => question === index)
        const entries = pageRows.filter(({ xid }) => xid !== null).map(parseEntry)
        entries.sort((a, b) => (a.position < b.position ? -1 : 1))
        const isHeldBack = pageRows.some((row) => row.is_held_back)
        return {
          entries,
          next: entries.at(-1)?.position ?? after,
          missed: pageRows[0]?.missed ?? false,
          isHeldBack,
          isLast: entries.length < limit && !isHeldBack && bytesAtMost(pageRows) < sizeMax,
        }
      })
    },
    newest: (log) => queryPosition(log, logStatements.newest, []),
    at: (log, partition, timeMs) => queryPosition(log, logStatements.at, [partition, timeMs]),
    async nowMs(log) {
      const [row] = await names.query<{ now_ms: number }>(log, logStatements.now, [])
      return row?.now_ms
    },
    async sweep(log) {
      await names.query(log, logStatements.sweep, [])
    },
    listen(log, listener) {
      const { anything, message } = parseNotifications(listener)
      const subscribe = () =>
        subscribeWithRetry(runtime.timers, anything, async (missed) =>
          connection.listen(await names.channel(log), { message, missed }),
        )
      let unsubscribe = subscribe()
      const stopWatching = names.idChanges.add(log, () => {
        unsubscribe()
        unsubscribe = subscribe()
      })
      return () => {
        stopWatching()
        unsubscribe()
      }
    },
  }
}

interface PositionRow {
  readonly xid: string
  readonly number: string
}
interface EntryRow extends PositionRow {
  readonly question: number
  readonly is_held_back: boolean
  readonly missed: boolean
  readonly appended_ms: number
  readonly id: string
  readonly key: string | null
  readonly headers: string | null
  readonly body: string
}

/** A character has up to three bytes. */
const bytesAtMost = (rows: readonly EntryRow[]): number =>
  3 * rows.reduce((sum, row) => sum + (row.body?.length ?? 0) + (row.headers?.length ?? 0), 0)

const formatPosition = ({ xid, number }: PositionRow): Position =>
  `${xid.padStart(20, '0')}-${number.padStart(19, '0')}`

/** Strips leading zeros, which would make Postgres read a number as octal. */
function parsePosition(position: Position): { readonly x: string; readonly m: string } {
  const [xid = '0', number = '0'] = position.split('-')
  return { x: String(BigInt(xid)), m: String(BigInt(number)) }
}

function parseEntry(row: EntryRow): StoredEntry {
  const { id, key, headers, body, appended_ms } = row
  return {
    id,
    body,
    ...(key === null ? {} : { key }),
    ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
    position: formatPosition(row),
    appendedAtMs: Math.floor(appended_ms),
  }
}

const NOTIFY = 'select pg_notify($1, $2)::text as told'
const REQUEST_POLLS = `select count(pg_notify(channel, '${pollPrefix}e'))::int from unnest($1::text::text[]) as channel`
/**
 * Each notification costs every group a read. A busy sender therefore pauses after announcing several entries, so that pages
 * get longer.
 */
const pauseMs = 5

/**
 * @param partitions the partition of each entry.
 * @returns a promise that the append must await, if any. It never rejects.
 */
type NotifyAppended = (channel: string, partitions: readonly number[]) => Promise<void> | undefined

/**
 * Notifies readers of appended entries. That happens after the commit, because a notification inside would make all commits of the
 * database wait for each other.
 */
export function createAppendNotifier(
  { query }: PostgresStatements,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
): NotifyAppended {
  const guard = createWakeUpGuard<string>(runtime, (channels) => query(REQUEST_POLLS, [channels]))
  /** The partitions that wait for the end of their channel's pause. */
  const paused = new Map<string, Set<number>>()
  const notify = (channel: string, partitions: readonly number[]): Promise<unknown> =>
    query(NOTIFY, [channel, `e ${[...new Set(partitions)].join()}`]).catch(() => {}) // readers poll, too

  function notifySoon(channel: string, partitions: readonly number[]): void {
    const waiting = paused.get(channel)
    if (waiting !== undefined) {
      for (const partition of partitions) waiting.add(partition)
      return
    }
    const sending = notify(channel, partitions)
    if (partitions.length === 1) return
    const pending = new Set<number>()
    paused.set(channel, pending)
    function resume(): void {
      paused.delete(channel)
      if (pending.size > 0) notifySoon(channel, [...pending])
    }
    void sending.then(() => runtime.timers.schedule(pauseMs, resume, { background: true }))
  }

  return (channel, partitions) =>
    guard.wake([channel], {
      atOnce: () => notify(channel, partitions),
      inBackground: () => notifySoon(channel, partitions),
    })
}
