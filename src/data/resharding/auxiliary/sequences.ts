/**
 * Advances the sequences of a Postgres target past the ids that have moved there, as MySQL and SQLite do themselves.
 * A sequence keeps its increment and offset. Ids beyond a large gap count as another shard's range, and are not passed.
 */
import type { Steps } from '../../sharding/shard.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'

const gapMin = 10_000_000n
/** Other sessions draw ids meanwhile, and `setval` must not put the sequence behind them. */
const spareIds = 1_000n

/** It skips a sequence that the role may not use. A resharding rejects those beforehand. */
export function* advanceSequences({ shard, schema }: Side): Steps<void> {
  const { quote } = shard.dialect
  for (const { name, table, column, increment, max, maySet, mayDraw } of schema.sequences) {
    if (!mayDraw) continue
    if ((yield* query(`SELECT 1 FROM ${quote(table)} LIMIT 1`)).length === 0) continue
    const sequence = `'${name.replaceAll("'", "''")}'`
    const [drawn] = yield* query(`SELECT nextval(${sequence})::text AS id`)
    const position = BigInt(String(drawn?.id))
    let highest = position
    for (;;) {
      const limit = highest + gapMin < max ? highest + gapMin : max
      const [row] = yield* query(`SELECT max(${quote(column)})::text AS id FROM ${quote(table)}
        WHERE ${quote(column)} > ${highest} AND ${quote(column)} <= ${limit}`)
      if (!row?.id) break
      highest = BigInt(String(row.id))
    }
    if (highest === position) continue
    const wanted = position + ((highest - position) / increment + spareIds) * increment
    const value = wanted <= max ? wanted : position + ((max - position) / increment) * increment
    yield* query(
      maySet
        ? `SELECT setval(${sequence}, ${value}) WHERE nextval(${sequence}) < ${value}`
        : `SELECT count(nextval(${sequence})) FROM generate_series(1, ${(value - position) / increment})`,
    )
  }
}
