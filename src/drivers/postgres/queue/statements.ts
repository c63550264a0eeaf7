/**
 * The plain SQL statements for queues in Postgres. `../routines/queues.sql` has the stored functions.
 *
 * The state of a message is a letter: `r` ready, `l` delayed (later), `b` blocked behind another message with its key,
 * `f` in flight, `d` dead. Ready and blocked messages count against `length_max`.
 */
import { pollPrefix } from '../connection/deferred-notifications.ts'

/** The update comes first, because even an insert that meets a conflict uses up an id. */
export const declareStatement = `
with known as (
  update holdfast_queue q set length_max = coalesce($2::int, q.length_max), retain_ms = coalesce($3::int, q.retain_ms)
  where q.name = $1::text returning q.id, q.length_max, q.retain_ms),
made as (
  insert into holdfast_queue as q (name, length_max, retain_ms)
  select $1::text, coalesce($2::int, 1000000), coalesce($3::int, 600000) where not exists (select from known)
  on conflict (name) do update
    set length_max = coalesce($2::int, q.length_max), retain_ms = coalesce($3::int, q.retain_ms)
  returning q.id, q.length_max, q.retain_ms)
select * from known union all select * from made`

/**
 * The ready messages of one class. Only their own index gives this order; with `urgent = false`, the primary key would too,
 * and a plan could walk through all other queues.
 */
const readyRows = (queue: string, isUrgent: boolean, order = 'm.urgent desc, m.row_id'): string =>
  `holdfast_queue_message m where m.queue = ${queue} and m.state = 'r'
    and m.urgent ${isUrgent ? '> false' : '< true'} order by ${order}`

/** There are no more ordinary ready messages than row ids from the first to the last, so they are counted only if those could fill the queue. */
export const isFullStatement: string = `
select case when room <= 0 then true
  when (select m.row_id from ${readyRows('q.id', false, 'm.urgent, m.row_id desc')} limit 1)
      - (select m.row_id from ${readyRows('q.id', false)} limit 1) + 1 >= room
    then exists (select from ${readyRows('q.id', false)} offset room - 1 limit 1)
  else false end as is_full
from holdfast_queue q, lateral (
  select q.length_max - count(*) as room from (
    (select from ${readyRows('q.id', true)} limit q.length_max)
    union all select from holdfast_queue_message m where m.queue = q.id and m.state = 'b'
    limit q.length_max) others) counted
where q.id = $1::int`

const countedMax = 100

/** Selects the queues that are certainly not full, at a bounded cost for each. The others need `isFullStatement`. */
export const hasCapacityStatement: string = `
select q.id, q.name from holdfast_queue q, lateral (
  select count(*) as count from (
    (select from ${readyRows('q.id', true)} limit ${countedMax})
    union all (select from holdfast_queue_message m where m.queue = q.id and m.state = 'b'
      order by m.key, m.row_id limit ${countedMax})) others) counted
where q.id = any($1::int[]) and counted.count < ${countedMax} and q.length_max > counted.count + coalesce(
  (select m.row_id from ${readyRows('q.id', false, 'm.urgent, m.row_id desc')} limit 1)
    - (select m.row_id from ${readyRows('q.id', false)} limit 1) + 1, 0)`

export type WakeStatements = Readonly<Record<'alone' | 'shared' | 'pollRequest', string>>

/** These run after the commit that they announce. A consumer that becomes idle at that moment polls once more. */
const buildWakeStatements = (consumers: (queue: string) => string): WakeStatements => ({
  alone: `
select pg_notify(one.channel, one.id::text)::text from (
  select c.channel, c.id from ${consumers('$1::int')} c where c.queue = $1::int and c.is_idle
  order by c.alive_until desc limit 1) one`,
  shared: `
select pg_notify(one.channel, one.id::text)::text from unnest($1::int[]) as asked (queue), lateral (
  select c.channel, c.id from ${consumers('asked.queue')} c where c.queue = asked.queue and c.is_idle
  order by c.alive_until desc limit 1) one`,
  // This includes busy consumers, because they may be idle by the time of the next message.
  pollRequest: `
select pg_notify(one.channel, '${pollPrefix}' || one.id)::text from unnest($1::int[]) as asked (queue), lateral (
  select c.channel, c.id from ${consumers('asked.queue')} c where c.queue = asked.queue
  order by c.is_idle desc, c.alive_until desc limit 3) one`,
})

export const wakeStatements: WakeStatements = buildWakeStatements(() => 'holdfast_queue_consumer')
/** These skip the old row versions that an open transaction keeps. */
export const skippingWakeStatements: WakeStatements = buildWakeStatements(
  (queue) => `holdfast_queue_consumers(${queue})`,
)

/** As `hasCapacityStatement`, from scan positions. */
export const locatedCapacityStatement = `
select q.id, q.name, room.has_room, room.located::text from jsonb_each($1::text::jsonb) asked,
  lateral (select * from holdfast_queue q where q.id = asked.key::int limit 1) q,
  holdfast_queue_room(q.id, q.length_max, asked.value) room`

export const addConsumerStatement = `
insert into holdfast_queue_consumer (queue, channel, alive_until)
values ($1::int, $2, clock_timestamp() + $3::int * interval '1 ms') returning id::text`

const countInState = (state: string): string =>
  `(select count(*)::int from holdfast_queue_message m where m.queue = $1::int and m.state = '${state}')`

/** Requeued messages are at the front, so the oldest need not be the first. */
const frontTimes = (urgent: boolean): string =>
  `(select m.since from ${readyRows('$1::int', urgent)} limit 100)`

const delayedRows = `holdfast_queue_message m where m.queue = $1::int and m.state = 'l'`
const heldRows = `holdfast_queue_consumer c join holdfast_queue_message m on m.consumer = c.id and m.state = 'f'
  where c.queue = $1::int`

/** Due messages and those of expired consumers count as ready, even if no consumer is running to move them. */
export const statsStatement: string = `
with due as (select count(*)::int as count, min(m.since) as since
    from ${delayedRows} and m.since <= statement_timestamp()),
  abandoned as (select count(*)::int as count, min(c.alive_until) as since
    from ${heldRows} and c.alive_until < statement_timestamp())
select ${countInState('r')} + due.count + abandoned.count as ready, ${countInState('l')} - due.count as delayed,
  ${countInState('b')} as blocked, ${countInState('d')} as dead,
  (select count(*)::int from ${heldRows}) - abandoned.count as "inFlight",
  greatest(0, extract(epoch from clock_timestamp() - least(due.since, abandoned.since,
    (select min(front.since) from (${frontTimes(true)} union all ${frontTimes(false)}) front))) * 1000
  )::bigint::float8 as "oldestMs"
from due, abandoned`

export const deadLettersStatement = `
select m.position::text, m.id, m.key, m.headers, m.body, m.reason, m.attempts,
  extract(epoch from m.since)::float8 * 1000 as died_ms
from holdfast_queue_message m
where m.queue = $1::int and m.state = 'd' and m.position > $2::bigint
order by m.position limit $3::int`

export const lastPositionStatement = `
select coalesce(max(m.position), 0)::text as last from holdfast_queue_message m
where m.queue = $1::int and m.state = 'd'`

/** A row of `holdfast_queue_seen` under the negated queue id records when a message id was cancelled. */
export const cancelStatement = `
with answer as (select holdfast_queue_cancel($1::int, $2::text) as cancelled),
  forgotten as (
    delete from holdfast_queue_seen s using answer
    where answer.cancelled and s.queue = $1::int and s.id = $2::text returning s.id),
  noted as (
    insert into holdfast_queue_seen (queue, id, until)
    select -q.id, forgotten.id, clock_timestamp() + q.retain_ms * interval '1 ms'
    from forgotten, holdfast_queue q where q.id = $1::int
    on conflict (queue, id) do update set until = excluded.until)
select cancelled from answer`

export const cancelledStatement = `
select greatest(0, extract(epoch from clock_timestamp() - s.until) * 1000 + q.retain_ms)::float8 as "agoMs"
from holdfast_queue_seen s, holdfast_queue q
where q.id = $1::int and s.queue = -$1::int and s.id = $2::text and s.until > clock_timestamp()`

/**
 * Deletes the expired ids of all queues, as `holdfast_queue_publish_checked` does. `now()` is stable, so the index on `until`
 * is used.
 */
export const purgeIdsStatement = `
delete from holdfast_queue_seen s where s.ctid = any (array(
  select o.ctid from holdfast_queue_seen o where o.until <= now()
  order by o.until limit $1::int for update skip locked))`

const isUnlocked = (row: string): string =>
  `(not exists (select from ${row}) or exists (select from ${row} for update skip locked))`

/** Settling a message writes its row, that of its key, and that of the next message of the key. */
export const unlockedRowsStatement: string = `
select asked.id::text from unnest($1::bigint[]) asked (id) left join holdfast_queue_message m on m.row_id = asked.id
where ${isUnlocked('holdfast_queue_message own where own.row_id = m.row_id')}
  and ${isUnlocked('holdfast_queue_key k where k.queue = m.queue and k.key = m.key')}
  and ${isUnlocked(`holdfast_queue_message n where n.row_id = (select min(b.row_id) from holdfast_queue_message b
    where b.queue = m.queue and b.key = m.key and b.state = 'b')`)}`
