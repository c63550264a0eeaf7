/**
 * Compares a restore with the live database, which keeps changing, without locking its writers out.
 *
 * Only row versions from before the comparison count. That set can only shrink. So a bucket of such rows that has the same
 * checksum before and after the restored moment must have it at that moment, too.
 */
import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { Comparison } from '../../../core/ports/data/backup-engine.ts'
import type { QueryColumn } from './preflight.ts'

/** By table: `rows:checksum` of each bucket, or `undefined` if the role cannot see all rows. */
export type Checksums = ReadonlyMap<string, ReadonlyMap<string, string> | undefined>

/** Selects the transaction id below which all transactions have ended. */
export const horizonSql =
  'select (pg_snapshot_xmin(pg_current_snapshot())::text::bigint % 4294967296)::text'

/** These settings fix the text form of a row. The lock timeout is needed because a prepared transaction can hold locks forever. */
export const comparisonOptions: string = Object.entries({
  timezone: 'UTC',
  datestyle: 'ISO',
  intervalstyle: 'postgres',
  extra_float_digits: 3,
  bytea_output: 'hex',
  lc_monetary: 'C',
  search_path: 'pg_catalog',
  client_encoding: 'UTF8',
  statement_timeout: 0,
  lock_timeout: '60s',
})
  .map(([name, value]) => `-c ${name}=${value}`)
  .join(' ')

const checksumsSql = (horizon: number): string => `
  select json_build_array(c.oid::regclass::text,
    case when has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') and not row_security_active(c.oid)
    then query_to_xml(format($query$
      select string_agg(bucket, ' ') as buckets from (
        select format('%%s=%%s:%%s', left(hash, 2), count(*), sum(('x' || right(hash, 15))::bit(60)::bigint)) as bucket
        from (select encode(sha256(textsend(row(t.*)::text)), 'hex') as hash from only %s t
          where (t.xmin::text::bigint - ${horizon} + 4294967296) %% 4294967296 >= 268435456 offset 0) hashed
        group by left(hash, 2)) buckets$query$, c.oid::regclass), false, true, '')::text end)::text
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where c.relkind = 'r' and c.relpersistence = 'p' and n.nspname !~ '^pg_' and n.nspname <> 'information_schema'`

export async function readChecksums(queryColumn: QueryColumn, horizon: number): Promise<Checksums> {
  const tables = await queryColumn(checksumsSql(horizon))
  return new Map(
    tables.map((text) => {
      const [name, xml]: [string, string | null] = JSON.parse(text)
      const buckets = [...(xml ?? '').matchAll(/([0-9a-f]{2})=(\d+:\d+)/g)]
      return [
        name,
        xml === null ? undefined : new Map(buckets.map(([, key = '', sum = '']) => [key, sum])),
      ]
    }),
  )
}

/** @throws {CorruptDataError} the restore differs where the database has not changed. */
export function compareChecksums(
  before: Checksums,
  restored: Checksums,
  after: Checksums,
): Comparison {
  const incomplete: string[] = []
  const differing: string[] = []
  let tables = 0
  let rows = 0
  for (const [name, first] of before) {
    const copy = restored.get(name)
    const last = after.get(name)
    if (first === undefined || last === undefined) {
      incomplete.push(name)
      continue
    }
    const buckets = [...new Set([...first.keys(), ...last.keys(), ...(copy?.keys() ?? [])])]
    const unchanged = buckets.filter((bucket) => first.get(bucket) === last.get(bucket))
    if (unchanged.length < buckets.length) incomplete.push(name)
    if (!copy || unchanged.some((bucket) => copy.get(bucket) !== first.get(bucket)))
      differing.push(name)
    tables += 1
    for (const bucket of unchanged) rows += Number.parseInt(first.get(bucket) ?? '0', 10)
  }
  if (differing.length === 0) return { tables, rows, incomplete }
  throw new CorruptDataError(
    `the restored database differs from the live one in ${differing.slice(0, 20).join(', ')}`,
    { details: { tables: differing } },
  )
}
