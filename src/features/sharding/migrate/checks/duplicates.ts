/** Each physical table applies a unique index to its own rows. This finds equal values in two of them. */
import { textOf } from '../../../../core/sql/join/runner.ts'
import { ask, type ConnectedShard } from '../connections.ts'
import type { ShapeColumn, UniqueIndex } from './table-shape.ts'

export interface PhysicalTable {
  readonly shard: ConnectedShard
  readonly table: string
  /** The table that has its rows as they are after the statement. */
  readonly source: string
}

/** About this many hashes are in memory at once. */
const hashesPerScan = 500_000

/** Equal values have equal hashes, on MySQL also under their collation. */
function hashSql(
  { dialect }: ConnectedShard,
  { parts }: UniqueIndex,
  columns: readonly ShapeColumn[],
): string {
  if (dialect.name === 'postgres') {
    const values = parts.map(({ text, column }) =>
      columns.some(({ name, type }) => name === column && type.endsWith('citext'))
        ? `lower(${text}::text)`
        : text,
    )
    return `encode(sha256(convert_to(ROW(${values})::text, 'UTF8')), 'hex') COLLATE "C"`
  }
  const weights = parts.map(({ text }) => `HEX(WEIGHT_STRING(CONCAT(${text})))`)
  return `SHA2(CONCAT_WS(',', ${weights}), 256)`
}

/** Scans each table once for each range of hashes. @returns the two tables. */
export async function findDuplicate(
  tables: readonly PhysicalTable[],
  index: UniqueIndex,
  columns: readonly ShapeColumn[],
): Promise<readonly PhysicalTable[] | undefined> {
  let total = 0
  for (const { shard, source } of tables) {
    const [row] = await ask(shard, `SELECT count(*) AS total FROM ${shard.dialect.quote(source)}`)
    total += Number(row?.total)
  }
  const prefixes = 16 ** 4
  const step = Math.ceil(prefixes / Math.ceil(total / hashesPerScan))
  const hex = (prefix: number) => prefix.toString(16).padStart(4, '0')
  const isSet = index.parts.map(({ text }) => `${text} IS NOT NULL`).join(' AND ')
  for (let from = 0; from < prefixes; from += step) {
    const range = `BETWEEN '${hex(from)}' AND '${hex(Math.min(from + step, prefixes) - 1)}'`
    const seen = new Map<string, PhysicalTable>()
    for (const physical of tables) {
      const { shard, source } = physical
      const hashes = `SELECT ${hashSql(shard, index, columns)} AS hash FROM ${shard.dialect.quote(source)}
        WHERE ${isSet} AND (${index.condition})`
      const text = `SELECT LEFT(hash, 32) AS hash FROM (${hashes}) AS found WHERE LEFT(hash, 4) ${range}`
      for (const { hash } of await ask(shard, text)) {
        const first = seen.get(textOf(hash)) ?? physical
        if (first !== physical) return [first, physical]
        seen.set(textOf(hash), physical)
      }
    }
  }
  return undefined
}
