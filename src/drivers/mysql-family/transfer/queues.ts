/**
 * Queues in MariaDB and MySQL, for `holdfast move`. Messages get their row ids as published ones do. The state is the highest
 * row id after the page before, so a repeated page first deletes the queue's rows above it.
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
import { splitIntoPackets } from '../packets.ts'
import { longText, nowUs, varchar } from '../sql.ts'
import type { MysqlTransferContext } from './context.ts'
import { jsonRows, messageTables } from './messages.ts'

const nameText = varchar(200)
const fromDeadLetters = "from holdfast_queue_message where queue = q.id and state = 'd'"
const fromMessages =
  'from holdfast_queue_message force index (holdfast_queue_ready) where queue = q.id'

const queries: Omit<QueueQueries, 'nowMs'> = {
  summary: `select (select count(*) ${fromMessages}) as messages, (select cast(min(row_id) - 1 as char) ${fromMessages}) as start,
    (select min(position) ${fromDeadLetters}) as position_min, (select max(position) ${fromDeadLetters}) as position_max,
    (select count(*) from holdfast_queue_key where queue = q.id and name = '') as pauses
    from holdfast_queue q where q.id = ?`,
  messages: {
    columns: `cast(m.row_id as char) as place, m.id, m.lane, m.headers, m.body, m.published_ms, m.class = 0 as urgent,
      m.attempts, m.position, m.reason, m.state, m.since div 1000 as since_ms,
      (select k.parked from holdfast_queue_key k where k.queue = m.queue and k.name = m.lane) as parked`,
    from: `from holdfast_queue_message m force index (primary)
      where m.queue = ? and m.row_id > cast(? as signed) order by m.row_id`,
  },
  ids: `select id, ends div 1000 as ends_ms from holdfast_queue_seen force index (primary)
    where queue = ? and id > ? and ends div 1000 > ? order by id`,
}

const pauseStatement = `replace into holdfast_queue_key (queue, name, parked) values (?, '', 'paused')`

/** Later dead letters must sort after the moved ones. MySQL's sequence is a table. Neither can go back. */
const raiseStatements = (isMysql: boolean, position: number): readonly string[] =>
  isMysql
    ? [
        `replace into holdfast_queue_position (id) values (${position})`,
        `delete from holdfast_queue_position where id = ${position}`,
      ]
    : [`select setval(holdfast_queue_position, ${position})`]

const lastStatement =
  'select cast(coalesce(max(row_id), 0) as char) as last from holdfast_queue_message'

/** These rows are deleted only if any exist, because the deletion locks gaps that other namespaces insert into. */
const rowsAbove =
  'holdfast_queue_message force index (primary) where queue = ? and row_id > cast(? as signed)'

const messagesStatement = `insert into holdfast_queue_message
    (queue, state, class, attempts, since, id, lane, headers, body, published_ms, reason, position)
  select ?, j.state, 1 - j.urgent, j.attempts, j.since * 1000, j.id, j.lane, j.headers, j.body, j.published, j.reason, j.place
  from ${jsonRows({
    n: 'int',
    state: varchar(1),
    urgent: 'int',
    attempts: 'int',
    since: 'bigint',
    id: nameText,
    lane: nameText,
    headers: longText,
    body: longText,
    published: 'bigint',
    reason: longText,
    place: 'bigint',
  })} order by j.n`

const keysStatement = `replace into holdfast_queue_key (queue, name, parked)
  select ?, j.lane, j.parked from ${jsonRows({ lane: nameText, parked: longText })}`

const idsStatement = `replace into holdfast_queue_seen (queue, id, ends)
  select j.queue, j.id, j.ends * 1000 from ${jsonRows({ queue: 'int', id: nameText, ends: 'bigint' })}`

export function mysqlQueueTransfer(context: MysqlTransferContext): Collection<QueueItem> {
  const { connection, namespace } = context
  const tables = messageTables(context)
  const { query, write } = tables
  const readQueueId = async (queue: string) => (await readOwnerRow(tables, 'queue', queue)).id
  const queryLast = async (text: string) => String((await query(text, []))[0]?.last)
  const writer: QueueWriter = {
    async create(queue, { lengthMax, retainMs, isPaused, positionMax }) {
      await connection.call('holdfast_queue_declare', [
        `${namespace}:${queue}`,
        lengthMax,
        retainMs,
      ])
      if (isPaused) await write(pauseStatement, await readQueueId(queue))
      if (positionMax > 0)
        for (const text of raiseStatements(await tables.isMysql(), positionMax)) await write(text)
      return queryLast(lastStatement)
    },
    async addMessages(queue, messages, state) {
      const id = await readQueueId(queue)
      if ((await query(`select 1 from ${rowsAbove} limit 1`, [id, state])).length > 0)
        await write(`delete holdfast_queue_message from ${rowsAbove}`, id, state)
      for (const packet of splitIntoPackets(messages)) {
        const keys = toKeyRows(packet)
        if (keys.length > 0) await write(keysStatement, id, JSON.stringify(keys))
        await write(messagesStatement, id, JSON.stringify(packet.map(toMessageRow)))
      }
      return queryLast(lastStatement)
    },
    async addIds(queue, ids) {
      const queueId = await readQueueId(queue)
      const rows = ids.map(({ id, isCancelled, expiresAtMs }) => {
        return { queue: isCancelled ? -queueId : queueId, id, ends: expiresAtMs }
      })
      await write(idsStatement, JSON.stringify(rows))
    },
  }
  const nowMs = async () => Number(await queryLast(`select ${nowUs} div 1000 as last`))
  return queueCollection(sqlQueueReader(tables, { ...queries, nowMs }), writer)
}
