/**
 * The statements of queues that are not stored procedures.
 */
import { nowUs } from '../procedure.ts'

export const lengthStatement =
  'select length_max as most from holdfast_queue where id = ? and name = ?'
export const isFullStatement = `select 1 as found from holdfast_queue_message m where m.queue = ? and m.state in ('r', 'b')
  limit 1 offset ?`

const countOf = (state: string): string =>
  `(select count(*) from holdfast_queue_message where queue = q.id and state = '${state}')`
const dueRows = `holdfast_queue_message where queue = q.id and state = 'l' and since <= ${nowUs}`
const abandonedRows = `holdfast_queue_consumer c join holdfast_queue_message m on m.consumer = c.id and m.state = 'f'
  where c.queue = q.id and c.alive_until < ${nowUs}`
const [due, abandoned] = [dueRows, abandonedRows].map((rows) => `(select count(*) from ${rows})`)
const ageOf = (since: string): string => `coalesce(${nowUs} - (${since}), 0)`

/** What is due, and what a consumer had when its lease ended, is ready even if no consumer is there to move it. */
export const statsStatement: string = `select ${countOf('r')} + ${due} + ${abandoned} as ready,
  ${countOf('l')} - ${due} as held_back, ${countOf('f')} - ${abandoned} as taken,
  ${countOf('b')} as blocked, ${countOf('d')} as dead,
  cast(greatest(0, ${ageOf("select min(since) from holdfast_queue_message where queue = q.id and state = 'r'")},
    ${ageOf(`select min(since) from ${dueRows}`)},
    ${ageOf(`select min(c.alive_until) from ${abandonedRows}`)}) / 1000 as double) as oldest
  from holdfast_queue q where q.id = ?`

export const deadLettersStatement = `select cast(m.position as char) as position, id, lane as \`key\`, headers, body,
    reason, attempts, cast(since / 1000 as double) as died_ms
  from holdfast_queue_message m where m.queue = ? and m.state = 'd' and m.position > cast(? as signed)
  order by m.position limit ?`
export const lastPositionStatement = `select cast(coalesce(max(position), 0) as char) as last from holdfast_queue_message
  where queue = ? and state = 'd'`

/** Whether an exchange would find a ready message that is not paused, a due one, or an expired consumer. */
export const pollStatement: string = `select
  exists (select 1 from holdfast_queue_message where queue = ? and state = 'r')
    and not exists (select 1 from holdfast_queue_key where queue = ? and name = '')
  or exists (select 1 from holdfast_queue_message where queue = ? and state = 'l' and since <= ${nowUs})
  or exists (select 1 from holdfast_queue_consumer where queue = ? and alive_until < ${nowUs}) as found`

export const expiredIdsStatement: string = `select count(*) as expired from (
  select 1 from holdfast_queue_seen where queue = ? and ends <= ${nowUs} limit ?) as ids`

/** A fixed number, so that the server prepares one statement. */
export const rowsPerStatement = 100
export const storedRowsStatement: string = `select cast(row_id as char) as id from holdfast_queue_message force index (primary)
  where row_id in (${Array(rowsPerStatement).fill('cast(? as signed)')})`
export const unlockedRowsStatement: string = `${storedRowsStatement} for update skip locked`
