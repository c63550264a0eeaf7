/**
 * The entries of logs in Postgres, ordered by transaction. The appends of one event loop tick are one insert and one commit. A
 * position is `transaction-number`.
 */
import type { Position, StoredEntry } from '../../../ports/log-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { LogEntries } from '../../shared/logs/log-engine.ts'
import { parseNotifications } from '../../shared/logs/log-notifications.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { PostgresConnection } from '../client.ts'
import { appendNotifier } from './append-notifier.ts'
import type { PostgresLogNames } from './names.ts'
import type { LogStatements } from './statements.ts'

export function postgresLogEntries(
  connection: PostgresConnection,
  runtime: Runtime,
  names: PostgresLogNames,
  statements: LogStatements,
): LogEntries {
  const notify = appendNotifier(connection, runtime)

  async function place(log: string, text: string, values: readonly number[]): Promise<Position> {
    const [row] = await names.query<PlaceRow>(log, text, values)
    return positionOf(row as PlaceRow)
  }
  return {
    isMoveTarget: true,
    positionPattern: /^\d{20}-\d{19}$/,
    declare: names.declare,
    isAppendAtomic: true,
    appendsInFlight: 1, // Concurrent appends could use different connections.
    async append(log, entries) {
      const rows = entries.map(({ partition, entry: { id: name, key, headers, body } }, index) => {
        const head = headers && JSON.stringify(headers)
        return { n: index, p: partition, i: name, k: key, h: head, b: body }
      })
      const stored = await names.query<PlaceRow>(log, statements.append, [JSON.stringify(rows)])
      const partitions = entries.map(({ partition }) => partition)
      await notify(await names.channel(log), partitions)
      // Numbers are assigned in row order.
      return stored.map(positionOf).sort()
    },
    async read(log, questions) {
      const asked = questions.map(({ partition, after, limit }, index) => {
        return { n: index, p: partition, ...placeOf(after), l: limit }
      })
      const rows = await names.query<EntryRow>(log, statements.read, [JSON.stringify(asked)])
      return questions.map(({ after, limit }, index) => {
        const own = rows.filter(({ question }) => question === index)
        const entries = own.filter(({ xid }) => xid !== null).map(entryOf)
        entries.sort((one, other) => (one.position < other.position ? -1 : 1))
        const isHeldBack = own.some((row) => row.is_held_back)
        return {
          entries,
          next: entries.at(-1)?.position ?? after,
          missed: own[0]?.missed ?? false,
          isHeldBack,
          isLast: entries.length < limit && !isHeldBack,
        }
      })
    },
    newest: (log) => place(log, statements.newest, []),
    at: (log, partition, timeMs) => place(log, statements.at, [partition, timeMs]),
    async sweep(log) {
      await names.query(log, statements.sweep, [])
    },
    listen(log, listener) {
      const { anything, message } = parseNotifications(listener)
      const subscribe = () =>
        subscribeWithRetry(runtime.timers, anything, async (missed) =>
          connection.listen(await names.channel(log), { message, missed }),
        )
      let end = subscribe()
      const stopWatching = names.moved.add(log, () => {
        end()
        end = subscribe()
      })
      return () => {
        stopWatching()
        end()
      }
    },
  }
}

interface PlaceRow {
  readonly xid: string
  readonly number: string
}
interface EntryRow extends PlaceRow {
  readonly question: number
  readonly is_held_back: boolean
  readonly missed: boolean
  readonly appended_ms: number
  readonly id: string
  readonly key: string | null
  readonly headers: string | null
  readonly body: string
}

const positionOf = ({ xid, number }: PlaceRow): Position =>
  `${xid.padStart(20, '0')}-${number.padStart(19, '0')}`

/** Strips leading zeros, which would make Postgres read a number as octal. */
function placeOf(position: Position): { readonly x: string; readonly m: string } {
  const [xid = '0', number = '0'] = position.split('-')
  return { x: String(BigInt(xid)), m: String(BigInt(number)) }
}

function entryOf(row: EntryRow): StoredEntry {
  const { id, key, headers, body, appended_ms } = row
  return {
    id,
    body,
    ...(key === null ? {} : { key }),
    ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
    position: positionOf(row),
    appendedAtMs: Math.floor(appended_ms),
  }
}
