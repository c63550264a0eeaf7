/**
 * The admin statements for queues in Postgres. They use the indexes that deliveries need anyway.
 *
 * A queue is paused while `holdfast_queue_key` has a row for the empty key, which no message can have.
 */
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import { matchesMax, namesMax, type Segment } from '../../shared/queue-admin/admin.ts'

export const isPausedSql = (queue: string): string =>
  `exists (select from holdfast_queue_key paused where paused.queue = ${queue} and paused.key = '')`

export const namesStatement: string = `
select name from holdfast_queue where name > $1::text and name < $2::text order by name limit ${namesMax}`

const queueIdByName = '(select q.id from holdfast_queue q where q.name = $1::text)'

export const isPausedStatement: string = `select 1 as found where ${isPausedSql(queueIdByName)}`

export const pauseStatement = `
insert into holdfast_queue_key (queue, key, parked) values ($1::int, '', 'paused') on conflict do nothing`

/** Consumers of a paused queue are not marked as idle, so all are notified. */
export const resumeStatement = `
with resumed as (delete from holdfast_queue_key k where k.queue = $1::int and k.key = '')
select pg_notify(c.channel, c.id::text)::text from holdfast_queue_consumer c where c.queue = $1::int`

const columns = (sortKey: string): string => `(${sortKey})::text as place, m.row_id::text as row_id,
  m.id, m.key, m.headers, m.body, m.attempts, m.reason, m.published_ms::float8 as published_ms,
  extract(epoch from m.since)::float8 * 1000 as since_ms,
  case m.state when 'r' then 'ready' when 'b' then 'blocked' when 'd' then 'dead'
    when 'l' then case when m.since <= statement_timestamp() then 'due' else 'delayed' end
    else case when m.consumer = any(array(${selectConsumers('<')})) then 'abandoned' else 'in-flight' end
  end as segment`

function selectConsumers(comparison: string): string {
  return `select c.id from holdfast_queue_consumer c
    where c.queue = ${queueIdByName} and c.alive_until ${comparison} statement_timestamp()`
}

const toTimestamp = (microseconds: string): string =>
  `timestamptz 'epoch' + (${microseconds}) * interval '1 microsecond'`

/** Parameters: name, the cursor's sort key and row id, from, to, limit. */
const selectPage = (sortKey: string, condition: string, order: string): string => `
select ${columns(sortKey)} from holdfast_queue_message m
where m.queue = ${queueIdByName} and ${condition} order by ${order} limit $6::int`

const isPublishedInRange = 'm.published_ms between $4::bigint and $5::bigint'

// The condition mentions `$2` because Postgres needs the type of every parameter, even an unused one.
const byRow = (condition: string): string =>
  selectPage(
    '0',
    `${condition} and $2::bigint <= 0 and m.row_id > $3::bigint and ${isPublishedInRange}`,
    'm.row_id',
  )

const byDueTime = (comparison: string): string =>
  selectPage(
    '(extract(epoch from m.since) * 1000000)::bigint',
    `m.state = 'l' and m.since ${comparison} statement_timestamp()
      and (m.since, m.row_id) > (${toTimestamp('$2::bigint')}, $3::bigint) and ${isPublishedInRange}`,
    'm.since, m.row_id',
  )

export const listStatements: Readonly<Record<Segment, string>> = {
  urgent: byRow(`m.state = 'r' and m.urgent = true`),
  ready: byRow(`m.state = 'r' and m.urgent = false`),
  blocked: byRow(`m.state = 'b'`),
  abandoned: byRow(`m.state = 'f' and m.consumer = any(array(${selectConsumers('<')}))`),
  'in-flight': byRow(`m.state = 'f' and m.consumer = any(array(${selectConsumers('>=')}))`),
  due: byDueTime('<='),
  delayed: byDueTime('>'),
  dead: selectPage(
    'm.position',
    `m.state = 'd' and m.position < $2::bigint and $3::bigint >= 0
      and m.since >= ${toTimestamp('$4::bigint * 1000')} and m.since < ${toTimestamp('$5::bigint * 1000 + 1000')}`,
    'm.position desc',
  ),
}

const withId = (condition: string): string => `(select w.row_id from holdfast_queue_message w
  where w.queue = ${queueIdByName} and w.id = $2::text and ${condition} limit ${matchesMax})`

export const findStatement: string = `
select ${columns('coalesce(m.position, 0)')} from holdfast_queue_message m where m.row_id = any(array(
  ${withId(`w.state = 'd'`)} union all ${withId(`w.state in ('r', 'l', 'b')`)} union all
  ${withId(`w.state = 'f' and w.consumer = any(array(select c.id from holdfast_queue_consumer c where c.queue = ${queueIdByName}))`)}))
order by m.row_id limit ${matchesMax}`

/**
 * Parameters: queue, position. A publisher that adds a dead letter to a parked key updates the key's row, so
 * the comparison of `xmin` keeps that key parked.
 */
export const discardOldestStatement: string = `
with oldest as (
  select d.row_id, d.position, octet_length(d.body) as bytes from holdfast_queue_message d
  where d.queue = $1::int and d.state = 'd' and d.position <= $2::bigint order by d.position limit 1000),
gone as (
  delete from holdfast_queue_message m where m.state = 'd' and m.row_id = any(array(
    select row_id from oldest order by position
      limit (select case when max(bytes) >= ${largeMessages.bytesMin} then ${largeMessages.countMax} end from oldest)))
  returning m.row_id, m.id, m.key),
freed as (
  delete from holdfast_queue_seen s where s.queue = $1::int and s.id = any(array(select id from gone))),
released as (
  delete from holdfast_queue_key k using holdfast_queue_key seen
  where seen.queue = $1::int and seen.key in (select key from gone) and seen.parked is not null
    and k.queue = seen.queue and k.key = seen.key and k.xmin = seen.xmin
    and not exists (select from holdfast_queue_message d
      where d.queue = seen.queue and d.key = seen.key and d.state = 'd'
        and d.row_id not in (select row_id from gone)))
select count(*)::int as deleted from gone`
