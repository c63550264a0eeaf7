/**
 * Second versions of the lease functions, whose lookups skip the old versions of a busy lock's row.
 */
import type { SqlMigration } from '../../../runtime/migrations/sql-schema.ts'
import { clockToken, leaseTables } from '../lease-tables.ts'
import { sharedLeaseFunctions } from '../shared-lease-tables.ts'
import { extractFunction } from './derive-function.ts'
import { inIndexOrder, newestVersion } from './newest-version.ts'

const derivedNames = ['lock', 'acquire', 'share', 'release', 'renew', 'withdraw']
const callPattern = new RegExp(`\\b(holdfast_lease_(?:write|${derivedNames.join('|')}))\\(`, 'g')

const selectRow = (name: string): string =>
  `select l.ctid from holdfast_lease l where ${newestVersion('l.name', name)}`

const writeFunction = `
create or replace function holdfast_lease_write_v2(r holdfast_lease) returns void language plpgsql ${inIndexOrder} as $write$
begin
  update holdfast_lease set token = r.token, attempt = r.attempt, holder = r.holder, until = r.until,
    turn = r.turn, line = r.line, holders = r.holders, told = r.told, told_until = r.told_until
  where ctid = (${selectRow('r.name')});
end $write$;
`

const derivedFunctions = derivedNames
  .map((name) => extractFunction(leaseTables + sharedLeaseFunctions, `holdfast_lease_${name}`))
  .join('')
  .replaceAll(callPattern, '$1_v2(')
  .replace('as $lock$', (start) => `${inIndexOrder} ${start}`)
  .replace('l.name = n for update', `${newestVersion('l.name', 'n')} for update`)
  .replace('r.until where name = n', `r.until where ctid = (${selectRow('n')})`)

/** The equivalents of `acquireLocksStatement` and `releaseLocksStatement`. */
const batchFunctions = `
create or replace function holdfast_lease_take_locks(names text[], attempts text[], owners text[], ttls float8[])
returns table (name text, token text) language plpgsql ${inIndexOrder} as $take$
declare
  asked record;
  place tid;
begin
  for asked in select * from unnest(names, attempts, owners, ttls) as given (n, a, h, ttl) order by n collate "C" loop
    ${selectRow('asked.n')} for no key update into place;
    if found then
      update holdfast_lease l set token = greatest(l.token + 1, ${clockToken}), attempt = asked.a, holder = asked.h,
        until = clock_timestamp() + asked.ttl * interval '1 ms', turn = false, holders = null
      where l.ctid = place and (l.until <= clock_timestamp() or l.attempt is null and l.holders is null) and l.line = '{}'
      returning l.name, l.token into name, token;
    else
      insert into holdfast_lease as l (name, token, attempt, holder, until)
      values (asked.n, ${clockToken}, asked.a, asked.h, clock_timestamp() + asked.ttl * interval '1 ms')
      on conflict do nothing returning l.name, l.token into name, token;
    end if;
    if found then return next; end if;
  end loop;
end $take$;

create or replace function holdfast_lease_free_locks(names text[], attempts text[], tokens bigint[])
returns table (name text) language plpgsql ${inIndexOrder} as $free$
begin
  for i in 1..cardinality(names) loop
    update holdfast_lease freed set attempt = null, until = clock_timestamp() where freed.ctid = (
      select mine.ctid from holdfast_lease mine where mine.ctid = (${selectRow('names[i]')})
        and mine.attempt = attempts[i] and mine.token = tokens[i] and mine.until > clock_timestamp()
        and not mine.turn and mine.line = '{}' for update skip locked)
    returning freed.name into name;
    if found then return next; end if;
  end loop;
end $free$;
`

export const leaseLookupMigration: SqlMigration = {
  name: 'lease-lookups',
  postgres: [writeFunction + derivedFunctions + batchFunctions],
}
