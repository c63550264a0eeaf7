/**
 * The admin statements for queues in MySQL and MariaDB.
 *
 * A queue is paused while `holdfast_queue_key` has a row for the empty key, which no message can have.
 */
import { matchesMax, namesMax, type Segment } from '../../shared/queue-admin/admin.ts'
import { nowUs } from '../sql.ts'

export const namesStatement: string = `select name from holdfast_queue where name > ? and name < ?
  order by name limit ${namesMax}`

const queueIdByName = '(select q.id from holdfast_queue q where q.name = ?)'

export const isPausedStatement: string = `select 1 as found from holdfast_queue_key where queue = ${queueIdByName} and name = ''`

const isAbandoned = `exists (select 1 from holdfast_queue_consumer c where c.id = m.consumer and c.alive_until < ${nowUs})`

const select = (
  sortKey: string,
  index: string,
): string => `select cast(${sortKey} as char) as place,
    cast(m.row_id as char) as row_id, m.id, m.lane as \`key\`, m.headers, m.body, m.attempts, m.reason, m.published_ms,
    cast(m.since / 1000 as double) as since_ms,
    case m.state when 'r' then 'ready' when 'b' then 'blocked' when 'd' then 'dead'
      when 'l' then if(m.since <= ${nowUs}, 'due', 'delayed')
      else if(${isAbandoned}, 'abandoned', 'in-flight') end as segment
  from holdfast_queue_message m force index (${index}) where m.queue = ${queueIdByName}`

const number = 'cast(? as signed)'

/** Parameters: name, the cursor's sort key (twice) and row id, from, to, limit. */
const selectPage = (sortKey: string, index: string, condition: string): string =>
  `${select(sortKey, index)} and ${condition}
    and ${sortKey} >= ${number} and (${sortKey} > ${number} or m.row_id > ${number})
    and m.published_ms between ? and ? order by ${sortKey}, m.row_id limit ?`

const byRow = (condition: string): string =>
  selectPage('m.class', 'holdfast_queue_ready', condition)
const byDueTime = (comparison: string): string =>
  selectPage('m.since', 'holdfast_queue_due', `m.state = 'l' and m.since ${comparison} ${nowUs}`)

export const listStatements: Readonly<Record<Segment, string>> = {
  urgent: byRow(`m.state = 'r' and m.class < 1`),
  ready: byRow(`m.state = 'r' and m.class >= 1`),
  blocked: byRow(`m.state = 'b'`),
  abandoned: byRow(`m.state = 'f' and ${isAbandoned}`),
  'in-flight': byRow(`m.state = 'f' and not ${isAbandoned}`),
  due: byDueTime('<='),
  delayed: byDueTime('>'),
  // It takes the same parameters as the others, although a position is unique.
  dead: `${select('m.position', 'holdfast_queue_dead')} and m.state = 'd'
    and m.position <= ${number} and (m.position < ${number} or m.row_id < ${number})
    and m.since div 1000 between ? and ? order by m.position desc limit ?`,
}

export const findStatement: string = `${select('coalesce(m.position, 0)', 'holdfast_queue_id')} and m.id = ?
  order by m.row_id limit ${matchesMax}`
