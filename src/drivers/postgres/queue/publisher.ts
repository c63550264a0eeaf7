/**
 * Sends the inserts and length checks of all queues of a store. Those of one event loop tick share a statement.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import { lockTimeoutsMs } from '../../shared/connection/blocked-requests.ts'
import type { SqlQueue, SqlQueueEngine } from '../../shared/sql-queue/engine.ts'
import type { PostgresConnection } from '../client.ts'
import { withLockTimeout } from '../connection/local-settings.ts'
import type { BeginScan, Scan } from '../positions/scan-positions.ts'
import { withIdCheck } from '../server/row-ids.ts'
import { createSharedStatement } from './shared-statement.ts'
import { hasCapacityStatement, isFullStatement, locatedCapacityStatement } from './statements.ts'

interface Insert {
  readonly queue: SqlQueue
  readonly json: string
  /** Absent if no message has a key or an id to check. */
  readonly lockTimeoutMs?: number
}

type NamedQueue = Pick<SqlQueue, 'id' | 'name'>

const withQueueCheck = (text: string): string => withIdCheck('holdfast_queue', text)

const statements = {
  isFull: withQueueCheck(isFullStatement),
  publish: withQueueCheck('select holdfast_queue_publish($1::int, $2::text::json)::text'),
  publishChecked: withQueueCheck(
    `select array_to_json(holdfast_queue_publish_checked($1::int, ${withLockTimeout('$2::text::json', '$3')}))::text as stored`,
  ),
  // `stored` is null for a stale id.
  publishShared: `select a.n::int, case
      when (select q.name from holdfast_queue q where q.id = a.queue) is distinct from a.name then null
      when a.is_checked = 1 then array_to_json(holdfast_queue_publish_checked(a.queue, a.messages::json))::text
      else holdfast_queue_publish(a.queue, a.messages::json)::text || '[]' end as stored
    from unnest(${withLockTimeout('$1::int[]', '$5')}, $2::text[], $3::int[], $4::text[])
      with ordinality as a (queue, name, is_checked, messages, n)`,
}

/** In characters. A larger insert gains nothing from sharing. */
const sharedLengthMax = { insert: 100_000, statement: 1_000_000 } as const

/**
 * Two kinds of insert are sent alone, besides large ones. The retry of a blocked send would block the others. And
 * `while-waiting` ids take advisory locks that all queues share, so two queues in one transaction could take them out of
 * order. The text search is safe, because quotes inside a value are escaped.
 */
const mayShare = ({ json, lockTimeoutMs = lockTimeoutsMs.batch }: Insert): boolean =>
  lockTimeoutMs === lockTimeoutsMs.batch &&
  json.length <= sharedLengthMax.insert &&
  !json.includes('"o":"while-waiting"')

export function createPublisher(
  connection: PostgresConnection,
  timers: Timers,
  beginScan: BeginScan,
): Pick<SqlQueueEngine, 'isFull' | 'publish' | 'publishChecked'> {
  async function insertAlone({ queue, json, lockTimeoutMs }: Insert): Promise<readonly number[]> {
    const [row] = await (lockTimeoutMs === undefined
      ? connection.query<{ stored?: string }>(statements.publish, [queue.id, json, queue.name])
      : connection.query<{ stored?: string }>(statements.publishChecked, [
          queue.id,
          json,
          lockTimeoutMs,
          queue.name,
        ]))
    return JSON.parse(row?.stored ?? '[]') as number[]
  }

  const insert = createSharedStatement<Insert, readonly number[]>({
    timers,
    mayShare,
    keyOf: ({ queue }) => String(queue.id),
    weight: { of: ({ json }) => json.length, max: sharedLengthMax.statement },
    sendAlone: insertAlone,
    async sendShared(batch, lockTimeoutMs) {
      const rows = await connection.query<{ n: number; stored: string | null }>(
        statements.publishShared,
        [
          batch.map(({ queue }) => queue.id),
          batch.map(({ queue }) => queue.name),
          batch.map((request) => Number(request.lockTimeoutMs !== undefined)),
          batch.map(({ json }) => json),
          lockTimeoutMs,
        ],
      )
      return rows
        .toSorted((a, b) => a.n - b.n)
        .map(({ stored }) => (stored === null ? undefined : (JSON.parse(stored) as number[])))
    },
  })

  /** Returns the queues that are certainly not full. */
  async function findQueuesWithCapacity(
    ids: readonly number[],
    scan?: Scan,
  ): Promise<readonly NamedQueue[]> {
    if (scan === undefined) return connection.query<NamedQueue>(hasCapacityStatement, [ids])
    type Row = NamedQueue & { readonly has_room: boolean; readonly located: string | null }
    const scans = Object.fromEntries(ids.map((id) => [id, scan.argumentFor(String(id))]))
    const rows = await connection.query<Row>(locatedCapacityStatement, [JSON.stringify(scans)])
    for (const { id, located } of rows) scan.remember(String(id), JSON.parse(located ?? 'null'))
    return rows.filter((row) => row.has_room)
  }

  const isFull = createSharedStatement<{ readonly queue: SqlQueue }, boolean>({
    timers,
    async sendAlone({ queue: { id, name } }) {
      const scan = beginScan()
      if (scan && (await findQueuesWithCapacity([id], scan))[0]?.name === name) return false
      const [row] = await connection.query<{ is_full: boolean }>(statements.isFull, [id, name])
      return row?.is_full ?? false
    },
    async sendShared(batch) {
      const rows = await findQueuesWithCapacity(
        batch.map(({ queue }) => queue.id),
        beginScan(),
      )
      const names = new Map(rows.map(({ id, name }) => [id, name]))
      return batch.map(({ queue }) => (names.get(queue.id) === queue.name ? false : undefined))
    },
  })

  return {
    isFull: (queue) => isFull({ queue }),
    publish: (queue, json) => insert({ queue, json }),
    publishChecked: (queue, json, lockTimeoutMs) => insert({ queue, json, lockTimeoutMs }),
  }
}
