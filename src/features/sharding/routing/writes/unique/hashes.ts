/**
 * Hashes index entries in the database, so that those which can conflict have one hash, also under a collation. A part that cannot
 * be hashed like this is left out, which only makes more entries share a lock.
 */
import type { IndexElement, UniqueIndex } from '../../../query/unique-indexes.ts'
import type { Schema } from '../../schema.ts'

const hashLength = 20

/** Their hash functions agree with their equality, and depend on neither the session nor the database. */
const hashedTypes = `'{text,varchar,bpchar,citext,name,int2,int4,int8,numeric,float4,float8,bool,uuid,bytea,jsonb,
  date,time,timetz,timestamp,timestamptz,interval,inet,cidr,macaddr}'`

function postgresPart(given: string): string {
  // This turns a domain into its base type.
  const value = `coalesce(${given}, NULL)`
  return `(SELECT CASE WHEN typname = ANY(${hashedTypes}) THEN hash_array_extended(ARRAY[${value}], 0)::text
    WHEN typcategory IN ('E', 'V') OR typname = 'ltree' THEN ${value}::text END
    FROM pg_catalog.pg_type WHERE oid = pg_typeof(${value}))`
}

function mysqlPart(value: string, type: string): string {
  if (type.startsWith('timestamp')) return `UNIX_TIMESTAMP(${value})`
  if (/^(float|double|year)/.test(type)) return `${value} + 0E0`
  if (type === 'uuid') return `LOWER(REPLACE(${value}, '-', ''))`
  // Most collations ignore trailing characters that weigh as much as a space.
  const space = `WEIGHT_STRING(CONCAT(LEFT(${value}, 0), ' '))`
  const weights = `TRIM(TRAILING ${space} FROM WEIGHT_STRING(RTRIM(${value})))`
  return `IF(COLLATION(${value}) = 'binary', HEX(CONCAT(${value})), HEX(${weights}))`
}

/** @param values the SQL of each element's value. */
export function hashSql(
  { isPostgres }: Schema,
  index: UniqueIndex,
  values: readonly string[],
): string {
  const typeOf = ({ column }: IndexElement): string =>
    index.inputs.find(({ name }) => name === column)?.type ?? ''
  const parts = index.elements.flatMap((element, at) => {
    const value = values[at] as string
    if (index.isExclusion && element.operator !== '=') return []
    return isPostgres ? postgresPart(value) : mysqlPart(value, typeOf(element))
  })
  const text = `concat_ws(',', ${["''", ...parts]})`
  if (isPostgres) return `left(encode(sha256(convert_to(${text}, 'UTF8')), 'hex'), ${hashLength})`
  return `LEFT(SHA2(${text}, 256), ${hashLength})`
}
