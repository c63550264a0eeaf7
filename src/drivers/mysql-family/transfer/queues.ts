/**
 * Queues in MariaDB and MySQL, for `holdfast move`. Messages get their row ids as published ones do. The state is the highest
 * row id after the page before, so a repeated page first deletes the queue's rows above it.
 */
import type { Collection } from '../../../ports/transfer/collection.ts'
import type { QueueItem } from '../../../ports/transfer/queue-items.ts'
import {
  type QueueQueries,
  readOwnerRow,
  sqlQueueReader,
  toKeyRows,
  toMessageRow,
} from '../../shared/transfer/message-tables.ts'
import { type QueueWriter, queueCollection } from '../../shared/transfer/queues.ts'
import { packetsOf } from '../packets.ts'
import { longText, nowUs, textOf } from '../procedure.ts'
import type { MariadbTransferContext } from './context.ts'
import { jsonRows, messageTables } from './messages.ts'

const nameText = textOf(200)
const letters = "from holdfast_queue_message where queue = q.id and state = 'd'"
const all = 'from holdfast_queue_message force index (holdfast_queue_ready) where queue = q.id'

const queries: Omit<QueueQueries, 'nowMs'> = {
  summary: `select (select count(*) ${all}) as messages, (select cast(min(row_id) - 1 as char) ${all}) as start,
    (select min(position) ${letters}) as position_min, (select max(position) ${letters}) as position_max,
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
const above =
  'holdfast_queue_message force index (primary) where queue = ? and row_id > cast(? as signed)'

const messagesStatement = `insert into holdfast_queue_message
    (queue, state, class, attempts, since, id, lane, headers, body, published_ms, reason, position)
  select ?, j.state, 1 - j.urgent, j.attempts, j.since * 1000, j.id, j.lane, j.headers, j.body, j.published, j.reason, j.place
  from ${jsonRows({
    ...{ n: 'int', state: textOf(1), urgent: 'int', attempts: 'int', since: 'bigint' },
    ...{ id: nameText, lane: nameText, headers: longText, body: longText },
    ...{ published: 'bigint', reason: longText, place: 'bigint' },
  })} order by j.n`

const keysStatement = `replace into holdfast_queue_key (queue, name, parked)
  select ?, j.lane, j.parked from ${jsonRows({ lane: nameText, parked: longText })}`

const idsStatement = `replace into holdfast_queue_seen (queue, id, ends)
  select j.queue, j.id, j.ends * 1000 from ${jsonRows({ queue: 'int', id: nameText, ends: 'bigint' })}`

export function mariadbQueueTransfer(context: MariadbTransferContext): Collection<QueueItem> {
  const { connection, namespace } = context
  const tables = messageTables(context)
  const { query, write } = tables
  const idOf = async (queue: string) => (await readOwnerRow(tables, 'queue', queue)).id
  const last = async (text: string) => String((await query(text, []))[0]?.last)
  const writer: QueueWriter = {
    async create(queue, { lengthMax, retainMs, isPaused, positionMax }) {
      await connection.call('holdfast_queue_declare', [
        `${namespace}:${queue}`,
        lengthMax,
        retainMs,
      ])
      if (isPaused) await write(pauseStatement, await idOf(queue))
      if (positionMax > 0)
        for (const text of raiseStatements(await tables.isMysql(), positionMax)) await write(text)
      return last(lastStatement)
    },
    async addMessages(queue, messages, state) {
      const id = await idOf(queue)
      if ((await query(`select 1 from ${above} limit 1`, [id, state])).length > 0)
        await write(`delete holdfast_queue_message from ${above}`, id, state)
      for (const packet of packetsOf(messages)) {
        const keys = toKeyRows(packet)
        if (keys.length > 0) await write(keysStatement, id, JSON.stringify(keys))
        await write(messagesStatement, id, JSON.stringify(packet.map(toMessageRow)))
      }
      return last(lastStatement)
    },
    async addIds(queue, ids) {
      const own = await idOf(queue)
      const rows = ids.map(({ id, isCancelled, expiresAtMs }) => {
        return { queue: isCancelled ? -own : own, id, ends: expiresAtMs }
      })
      await write(idsStatement, JSON.stringify(rows))
    },
  }
  const nowMs = async () => Number(await last(`select ${nowUs} div 1000 as last`))
  return queueCollection(sqlQueueReader(tables, { ...queries, nowMs }), writer)
}
