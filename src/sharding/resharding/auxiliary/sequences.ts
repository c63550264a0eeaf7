/**
 * Advances the sequences of a Postgres target past the ids that have moved there, as MySQL and SQLite do themselves.
 * A sequence keeps its increment and offset. Ids beyond a large gap count as another shard's range, and are not passed.
 */

import type { Steps } from '../../database/shard.ts'
import { rangeMin } from '../../guard/uniqueness.ts'
import { queryEach } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'

/** Other sessions draw ids meanwhile, and `setval` must not put the sequence behind them. */
const spareIds = 1_000n

/** It skips a sequence that the role may not use. A resharding rejects those beforehand. */
export function* advanceSequences({ shard, schema }: Side): Steps<void> {
  const { quote } = shard.dialect
  const literal = (name: string): string => `'${name.replaceAll("'", "''")}'`
  const usable = schema.sequences.filter(({ mayDraw }) => mayDraw)
  const drawn = yield* queryEach(
    usable.map(
      ({ name, table }) =>
        `SELECT nextval(${literal(name)})::text AS id FROM ${quote(table)} LIMIT 1`,
    ),
  )
  const used = usable.flatMap((sequence, at) =>
    (drawn[at] ?? []).map(({ id }) => ({
      ...sequence,
      position: BigInt(String(id)),
      highest: BigInt(String(id)),
    })),
  )
  // Table shards may share a sequence.
  const highestOf = (name: string): bigint =>
    used.reduce(
      (most, one) => (one.name === name && one.highest > most ? one.highest : most),
      -(2n ** 63n),
    )
  for (let isRising = true; isRising; ) {
    const found = yield* queryEach(
      used.map(
        ({
          name,
          table,
          column,
          max,
        }) => `SELECT max(${quote(column)})::text AS id FROM ${quote(table)}
        WHERE ${quote(column)} > ${highestOf(name)} AND ${quote(column)} <= least(${highestOf(name) + rangeMin}, ${max})::int8`,
      ),
    )
    isRising = found.some(([row]) => row?.id)
    for (const [at, one] of used.entries())
      one.highest = BigInt(String(found[at]?.[0]?.id ?? one.highest))
  }
  const behind = used.filter(
    ({ name, position, highest }) => highest > position && highest === highestOf(name),
  )
  yield* queryEach(
    behind.map(({ name, increment, max, maySet, position, highest }) => {
      const wanted = position + ((highest - position) / increment + spareIds) * increment
      const value = wanted <= max ? wanted : position + ((max - position) / increment) * increment
      return maySet
        ? `SELECT setval(${literal(name)}, ${value}) WHERE nextval(${literal(name)}) < ${value}`
        : `SELECT count(nextval(${literal(name)})) FROM generate_series(1, ${(value - position) / increment})`
    }),
  )
}
