/**
 * The statements for the registry in Postgres. `registry` is the namespace. Entries are deleted with their session.
 */
import { versionAfter } from './record-statements.ts'

export const registryChannel = 'holdfast_registry'

const fromNow = (ms: string): string => `clock_timestamp() + ${ms}::float8 * interval '1 ms'`
const notify = `pg_notify('${registryChannel}', $1::text)`

/** $1 registry, $2 owner, $3 time to live in ms. It also deletes sessions that expired over a minute ago. */
export const openStatement: string = `with old as (
    select incarnation from holdfast_registry_session
      where registry = $1 and ends < now() - interval '1 minute' limit 100 for update skip locked),
  swept as (delete from holdfast_registry_session s using old
    where s.registry = $1 and s.incarnation = old.incarnation),
  next as (insert into holdfast_registry as r (registry, incarnation) values ($1, ${versionAfter('0')})
    on conflict (registry) do update set incarnation = ${versionAfter('r.incarnation')}
    returning incarnation)
  insert into holdfast_registry_session (registry, incarnation, owner, ends)
    select $1, incarnation, $2, ${fromNow('$3')} from next returning incarnation::text as incarnation`

/** $3 time to live in ms. It sends no notification, because each would take the server-wide notification lock at commit. */
export const keepAliveStatement: string = `update holdfast_registry_session set ends = ${fromNow('$3')}
  where registry = $1 and incarnation = $2::bigint and ends > clock_timestamp()
  returning 1 as alive`

/**
 * $3 key, $4 value. The session is locked, so that it cannot be closed concurrently. A key is taken over only if its owner is
 * visible and expired, because an invisible session was opened after this statement began.
 */
export const registerStatement: string = `with me as (
    select incarnation from holdfast_registry_session
      where registry = $1 and incarnation = $2::bigint and ends > clock_timestamp() for share),
  written as (
    insert into holdfast_registry_entry as e (registry, key, value, incarnation)
      select $1, $3, $4, incarnation from me
      on conflict (registry, key) do update
        set value = excluded.value, incarnation = excluded.incarnation
        where e.incarnation = excluded.incarnation or exists (
          select from holdfast_registry_session s where s.registry = e.registry
            and s.incarnation = e.incarnation and s.ends <= clock_timestamp())
      returning 1)
  select exists (select from me) as alive, exists (select from written) as written,
    case when exists (select from written) then ${notify} end`

/** $3 key. */
export const deregisterStatement: string = `with gone as (delete from holdfast_registry_entry
    where registry = $1 and incarnation = $2::bigint and key = $3 returning 1)
  select ${notify} from gone`

export const closeStatement: string = `with gone as (delete from holdfast_registry_session
    where registry = $1 and incarnation = $2::bigint returning 1)
  select ${notify} from gone`

/** $2 prefix. */
export const entriesStatement: string = `select asked.place::int as place, listed.*
  from unnest($2::text[]) with ordinality as asked (prefix, place), lateral (
    select e.key, e.value, e.incarnation::text as incarnation
    from holdfast_registry_entry e join holdfast_registry_session s using (registry, incarnation)
    where e.registry = $1 and e.key >= asked.prefix and starts_with(e.key, asked.prefix) and s.ends > clock_timestamp()
    limit 10000) listed`
