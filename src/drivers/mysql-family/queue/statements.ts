/**
 * The statements of queues that are not stored procedures.
 */
import type { Poll } from '../polls.ts'
import { nowUs } from '../sql.ts'

export const lengthStatement =
  'select length_max as most from holdfast_queue where id = ? and name = ?'
const rowsInState = (state: string): string =>
  `select 1 as found from holdfast_queue_message force index (holdfast_queue_ready) where queue = ? and state = '${state}'`
/** Two lookups, because stale statistics make MySQL scan the whole index for a list of states. */
export const isFullStatement: string = `${rowsInState('r')} union all ${rowsInState('b')} limit 1 offset ?`

const countInState = (state: string): string =>
  `(select count(*) from holdfast_queue_message where queue = q.id and state = '${state}')`
const dueRows = `holdfast_queue_message where queue = q.id and state = 'l' and since <= ${nowUs}`
const abandonedRows = `holdfast_queue_consumer c join holdfast_queue_message m on m.consumer = c.id and m.state = 'f'
  where c.queue = q.id and c.alive_until < ${nowUs}`
const [due, abandoned] = [dueRows, abandonedRows].map((rows) => `(select count(*) from ${rows})`)
const ageOf = (since: string): string => `coalesce(${nowUs} - (${since}), 0)`

/** Due messages and those of expired consumers count as ready, even if no consumer is running to move them. */
export const statsStatement: string = `select ${countInState('r')} + ${due} + ${abandoned} as ready,
  ${countInState('l')} - ${due} as held_back, ${countInState('f')} - ${abandoned} as taken,
  ${countInState('b')} as blocked, ${countInState('d')} as dead,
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

// A scalar subquery, because the optimizer may turn a correlated `exists` into a scan of the whole table.
const hasRow = (rows: string): string => `(select 1 from ${rows} limit 1) is not null`

/** 1 if an exchange would find a ready message that is not paused, a due one, or an expired consumer. */
export const queuePoll: Poll = {
  columns: "wanted int path '$[1]'",
  answer: `${hasRow("holdfast_queue_message force index (holdfast_queue_ready) where queue = k.wanted and state = 'r'")}
      and not (${hasRow("holdfast_queue_key where queue = k.wanted and name = ''")})
    or (select since from holdfast_queue_message force index (holdfast_queue_due)
      where queue = k.wanted and state = 'l' order by queue, state, since limit 1) <= ${nowUs}
    or ${hasRow(`holdfast_queue_consumer where queue = k.wanted and alive_until < ${nowUs}`)}`,
}

export const expiredIdsStatement: string = `select count(*) as expired from (
  select 1 from holdfast_queue_seen where queue = ? and ends <= ${nowUs} limit ?) as ids`

/** A fixed number, so that the server prepares one statement. */
export const rowsPerStatement = 100
const idList = `(${Array(rowsPerStatement).fill('cast(? as signed)')})`
/** The values for one list of ids. No row has the id 0. */
export const padIds = (ids: readonly string[]): string[] =>
  Array.from({ length: rowsPerStatement }, (_, index) => ids[index] ?? '0')

export const storedRowsStatement: string = `select cast(row_id as char) as id from holdfast_queue_message force index (primary)
  where row_id in ${idList}`
export const unlockedRowsStatement: string = `${storedRowsStatement} for update skip locked`

/** The minimum time to live of a consumer without messages. Released procedures contain this number. */
export const idleTtlMs = 15_000
export const emptyConsumersStatement: string = `select cast(c.id as char) as id from holdfast_queue_consumer c force index (primary)
  where c.id in ${idList}
    and not (${hasRow('holdfast_queue_message m force index (holdfast_queue_in_flight) where m.consumer = c.id')})
  for update skip locked`
/** Needs no procedure: it finds its rows by primary key, so it works at every isolation level. */
export const idleHeartbeatStatement: string = `update holdfast_queue_consumer force index (primary)
  set alive_until = greatest(alive_until, ${nowUs} + ${idleTtlMs * 1_000}) where id in ${idList}`

/** A row of `holdfast_queue_seen` under the negated queue id records when an id was cancelled. */
export const cancelledStatement: string = `
  select cast(greatest(0, (${nowUs} - s.ends) / 1000 + q.retain_ms) as double) as ago
  from holdfast_queue q join holdfast_queue_seen s on s.queue = -q.id
  where q.id = ? and s.id = ? and s.ends > ${nowUs}`
