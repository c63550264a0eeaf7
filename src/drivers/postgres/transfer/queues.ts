/**
 * Queues in Postgres, for `holdfast move`. Messages get their row ids as published ones do. The state is the highest row id
 * after the page before, so a repeated page first deletes the queue's rows above it.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { QueueItem } from '../../../core/ports/transfer/queue-items.ts'
import {
  type QueueQueries,
  readOwnerRow,
  sqlQueueReader,
  toKeyRows,
  toMessageRow,
} from '../../shared/transfer/message-tables.ts'
import { type QueueWriter, queueCollection } from '../../shared/transfer/queues.ts'
import { pauseStatement } from '../queue/admin-statements.ts'
import { declareStatement } from '../queue/statements.ts'
import type { PostgresTransferContext } from './context.ts'
import { messageTables, toEpochMs, toTimestamp } from './messages.ts'

/** Each state has a partial index of its own. */
const rowsOfQueue = [
  "m.queue = q.id and m.state in ('r', 'l', 'b')",
  "m.queue = q.id and m.state = 'd'",
  "m.queue = q.id and m.state = 'f'",
].map((condition) => `select row_id, position from holdfast_queue_message m where ${condition}`)

const queries: Omit<QueueQueries, 'nowMs'> = {
  summary: `
select counted.*, (select count(*)::int from holdfast_queue_key k where k.queue = q.id and k.key = '') as pauses
from holdfast_queue q, lateral (
  select count(*)::int as messages, (min(row_id) - 1)::text as start,
    min(position)::text as position_min, max(position)::text as position_max
  from (${rowsOfQueue.join(' union all ')}) own) counted
where q.id = ?::int`,
  messages: {
    columns: `m.row_id::text as place, m.id, m.key as lane, m.headers, m.body, m.published_ms::text,
      m.urgent::int, m.attempts, m.position::text, m.reason, m.state::text, ${toEpochMs('m.since')} as since_ms,
      (select k.parked from holdfast_queue_key k where k.queue = m.queue and k.key = m.key) as parked`,
    // `coalesce` hides the filter's selectivity from the planner. For a queue that it believes short, each page would sort the
    // whole table.
    from: `from holdfast_queue_message m
      where coalesce(m.queue = ?::int, false) and m.row_id > ?::text::bigint order by m.row_id`,
  },
  ids: `select id, ${toEpochMs('until')} as ends_ms from holdfast_queue_seen
    where queue = ?::int and id > ?::text and ${toEpochMs('until')} > ?::float8 order by id`,
}

/** Later dead letters must sort after the moved ones. The margin covers what other sessions take between the two calls. */
const raiseStatement = `
select setval('holdfast_queue_position', $1::bigint + 1000000)::text
where nextval('holdfast_queue_position') <= $1::bigint`

const lastStatement = 'select coalesce(max(row_id), 0)::text as last from holdfast_queue_message'

const undoStatement =
  'delete from holdfast_queue_message where row_id > $2::text::bigint and queue = $1::int'

const messagesStatement = `
with keys as (
  insert into holdfast_queue_key (queue, key, parked)
  select $1::int, k.lane, k.parked from json_to_recordset($3::text::json) as k (lane text, parked text)
  on conflict do nothing),
added as (
  insert into holdfast_queue_message
    (queue, state, urgent, attempts, since, id, key, headers, body, published_ms, reason, position)
  select $1::int, m.state::"char", m.urgent = 1, m.attempts, ${toTimestamp('m.since')}, m.id, m.lane, m.headers, m.body,
    m.published, m.reason, m.place
  from json_to_recordset($2::text::json) as m (n int, state text, urgent int, attempts int, since bigint, id text,
    lane text, headers text, body text, published bigint, reason text, place bigint)
  order by m.n returning row_id)
select max(row_id)::text as last from added`

const idsStatement = `
insert into holdfast_queue_seen (queue, id, until)
select case when s."isCancelled" then -$1::int else $1::int end, s.id, ${toTimestamp('s."expiresAtMs"')}
from json_to_recordset($2::text::json) as s (id text, "isCancelled" boolean, "expiresAtMs" bigint)
on conflict do nothing`

export function postgresQueueTransfer(context: PostgresTransferContext): Collection<QueueItem> {
  const { connection, namespace } = context
  const tables = messageTables(context)
  const readQueueId = async (queue: string) => (await readOwnerRow(tables, 'queue', queue)).id
  const queryLast = async (text: string, values: (string | number)[] = []): Promise<string> =>
    String((await connection.query<{ last: string }>(text, values))[0]?.last)
  const writer: QueueWriter = {
    async create(queue, { lengthMax, retainMs, isPaused, positionMax }) {
      await connection.query(declareStatement, [`${namespace}:${queue}`, lengthMax, retainMs])
      if (isPaused) await connection.query(pauseStatement, [await readQueueId(queue)])
      if (positionMax > 0) await connection.query(raiseStatement, [positionMax])
      return queryLast(lastStatement)
    },
    async addMessages(queue, messages, state) {
      const id = await readQueueId(queue)
      await connection.query(undoStatement, [id, state])
      const rows = [messages.map(toMessageRow), toKeyRows(messages)].map((list) =>
        JSON.stringify(list),
      )
      return queryLast(messagesStatement, [id, ...rows])
    },
    addIds: async (queue, ids) =>
      connection.query(idsStatement, [await readQueueId(queue), JSON.stringify(ids)]),
  }
  const nowMs = async () =>
    Number(await queryLast(`select ${toEpochMs('clock_timestamp()')} as last`))
  return queueCollection(sqlQueueReader(tables, { ...queries, nowMs }), writer)
}
