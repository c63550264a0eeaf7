/**
 * Advances the sequences of a target, so that the numbers of a moved key keep growing: past those of the source, and on Postgres
 * past the ids that have moved. AUTO_INCREMENT does this by itself. A sequence keeps its increment and offset. Numbers beyond a
 * large gap can be another shard's range, and are then not passed.
 *
 * The sequences of two shards can be kept apart in two ways, and both must survive a move:
 *
 * - By offset. The source counts 2, 4, … and is at 500. The target counts 1, 3, … and is at 101. The target is advanced by whole
 *   increments to 499, so its next number is 501.
 * - By range. The target counts from 1 and the source from 1,000,000,000, both in steps of 1. Following the source would make
 *   both draw the same numbers. So a gap of `rangeMin` or more is taken for the start of another range, and the target stays.
 *
 * `followSequences` compares the sequences of the two databases, and `advanceSequences` compares those of one with its stored
 * ids.
 */

import { physicalDefinition, readObjects } from '../../check/catalog/catalog.ts'
import { sequenceUses } from '../../check/code/draws.ts'
import { schemaGraph } from '../../check/code/walk.ts'
import { textLiteral } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query, queryEach } from '../../database/shard.ts'
import type { Definition } from '../../definition.ts'
import { rangeMin, readMariadbSequence, readUniqueness } from '../../guard/uniqueness.ts'
import type { Layout } from '../rows/row-sql.ts'
import type { Side } from '../schema/schema.ts'

/**
 * How many increments `setval` jumps beyond its goal. Other sessions draw ids between the check of the sequence and the call of
 * `setval`, which must not put the sequence behind those.
 */
const spareIds = 1_000n

interface UsedSequence {
  readonly quoted: string
  /** The columns that it fills, by which it is recognized if its name differs between databases. */
  readonly fills: string
  /** Whether it fills a unique column, where a large gap is taken for a range. */
  readonly isUnique: boolean
}

interface Position {
  readonly name: string
  /** No number beyond it has been drawn. */
  readonly last: bigint
  readonly increment: bigint
  readonly start: bigint
  /** The maximum, or the minimum of a descending sequence. */
  readonly end: bigint
  readonly maySet: boolean
}

/** Leaves out those that the role may not use, which `check()` reports. */
function* readUsedSequences(shard: Shard, definition: Definition): Steps<UsedSequence[]> {
  if (shard.dialect.name === 'postgres') yield* query('SET LOCAL jit = off')
  const objects = yield* readObjects(definition, shard.dialect.name)
  const uses = sequenceUses(schemaGraph(objects, definition)).filter(
    ({ sequence }) => !sequence.isDenied,
  )
  if (uses.length === 0) return []
  const { counters } = yield* readUniqueness(shard, definition.tables)
  return uses.map(({ quoted, fills }) => ({
    quoted,
    fills: JSON.stringify(fills),
    isUnique: fills.some(({ table, column }) =>
      counters.some((one) => one.table === table && one.column === column),
    ),
  }))
}

function* readPositions({ dialect }: Shard, names: readonly string[]): Steps<Position[]> {
  if (dialect.name === 'mysql') {
    const positions: Position[] = []
    for (const name of names) {
      const { next, increment, start, max } = yield* readMariadbSequence(name)
      positions.push({ name, last: next - increment, increment, start, end: max, maySet: true })
    }
    return positions
  }
  // A sequence shows no last value after RESTART, or to a role that has only UPDATE.
  const rows = yield* query(`SELECT name, seqincrement::text AS increment, seqstart::text AS start,
      CASE WHEN seqincrement > 0 THEN seqmax ELSE seqmin END::text AS bound, has_sequence_privilege(seqrelid, 'UPDATE')::int AS allowed,
      coalesce(CASE WHEN has_sequence_privilege(seqrelid, 'SELECT, USAGE') THEN pg_sequence_last_value(seqrelid) END, nextval(seqrelid))::text AS last
    FROM unnest(ARRAY[${names.map((name) => textLiteral(dialect, name))}]) name JOIN pg_sequence ON seqrelid = to_regclass(name)`)
  return rows.map((row) => ({
    name: String(row.name),
    last: BigInt(String(row.last)),
    increment: BigInt(String(row.increment)),
    start: BigInt(String(row.start)),
    end: BigInt(String(row.bound)),
    maySet: Number(row.allowed) > 0,
  }))
}

/**
 * @returns the statement that moves `own`, in the target, past `other`, in the source. The list is empty if that is not needed,
 * would enter the other's range, or would exhaust the sequence.
 */
function catchUpSql(
  { dialect }: Shard,
  own: Position,
  other: Position,
  isUnique: boolean,
): string[] {
  const { name, last, increment, end } = own
  const stepsTo = (value: bigint): bigint => (value - last) / increment
  // Sequences with different offsets never draw the same number, so only those in step can depend on separate ranges.
  const isInStep = (other.last - last) % increment === 0n
  // For a unique column, any large gap counts as a range, however it came about. For other sequences only a distant START does.
  const rangeStart = isUnique ? other.last : other.start
  const steps = stepsTo(other.last)
  const isOtherRange = isInStep && rangeStart - last >= rangeMin
  if (isOtherRange || steps >= stepsTo(end)) return []
  // MariaDB may still have lower numbers in its cache, and never sets a sequence back.
  if (dialect.name === 'mysql')
    return [`SELECT SETVAL(${name}, ${last + steps * increment}) AS value`]
  if (steps <= 0n) return []
  const literal = textLiteral(dialect, name)
  const wanted = steps + spareIds
  // `nextval` can never move a sequence back, so it is preferred for a short distance. It also serves if the role may not call
  // `setval`, or if there is no room for the spare ids.
  if (steps <= spareIds || !own.maySet || wanted >= stepsTo(end))
    return [`SELECT count(nextval(${literal})) AS value FROM generate_series(1, ${steps})`]
  // The WHERE skips `setval` if other sessions have reached the goal since the position was read.
  const goal = last + steps * increment
  return [
    `SELECT setval(${literal}, ${last + wanted * increment}) AS value WHERE nextval(${literal}) ${increment > 0n ? '<' : '>'} ${goal}`,
  ]
}

/** @returns a function that advances every sequence of these tables in `target` past its counterpart in `source`. */
export async function followSequences(
  { tables, broadcast = [] }: Pick<Layout, 'tables' | 'broadcast'>,
  source: Shard,
  target: Shard,
): Promise<() => Promise<void>> {
  const used = async (shard: Shard) =>
    shard.dialect.name === 'sqlite'
      ? []
      : shard.read(readUsedSequences(shard, physicalDefinition({ tables, broadcast })))
  const sources = await used(source)
  const targets = await used(target)
  const pairs = sources.flatMap((from) => {
    const to =
      targets.find(({ quoted }) => quoted === from.quoted) ??
      targets.find(({ fills }) => fills === from.fills && fills !== '[]')
    return to ? { from, to } : []
  })
  const names = (end: 'from' | 'to'): string[] => [
    ...new Set(pairs.map((pair) => pair[end].quoted)),
  ]
  function* catchUp(others: readonly Position[]): Steps<void> {
    const selects = (yield* readPositions(target, names('to'))).flatMap((own) => {
      const same = pairs.filter(({ to }) => to.quoted === own.name).map(({ from }) => from)
      const other = others.find(({ name }) => name === same[0]?.quoted)
      if (other === undefined) return []
      const isUnique = same.some((one) => one.isUnique)
      return catchUpSql(target, own, other, isUnique)
    })
    if (selects.length > 0) yield* query(selects.join(' UNION ALL '))
  }
  return async () => {
    if (pairs.length === 0) return
    const positions = await source.read(readPositions(source, names('from')))
    await target.write(catchUp(positions))
  }
}

/** Advances the sequences of Postgres past the ids in their columns. It skips a sequence that the role may not use. A resharding rejects those beforehand. */
export function* advanceSequences({ shard, schema }: Side): Steps<void> {
  const { quote } = shard.dialect
  const literal = (name: string): string => `'${name.replaceAll("'", "''")}'`
  const usable = schema.sequences.filter(({ mayDraw }) => mayDraw)
  // Drawing a number gives the position of each sequence. An empty table gives no row, and so drops out.
  const drawn = yield* queryEach(
    usable.map(
      ({ name, table }) =>
        `SELECT nextval(${literal(name)})::text AS id FROM ${quote(table)} LIMIT 1`,
    ),
  )
  // One entry for each column. `position` stays the drawn number, and `highest` rises to the largest id in the sequence's range.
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
  // Climbs through the ids in steps of `rangeMin`, and so stops at the first gap of that size.
  let isRising = true
  while (isRising) {
    const selects = used.map(({ name, table, column, max }) => {
      const id = quote(column)
      return `SELECT max(${id})::text AS id FROM ${quote(table)}
        WHERE ${id} > ${highestOf(name)} AND ${id} <= least(${highestOf(name) + rangeMin}, ${max})::int8`
    })
    const found = yield* queryEach(selects)
    isRising = found.some(([row]) => row?.id)
    for (const [at, one] of used.entries())
      one.highest = BigInt(String(found[at]?.[0]?.id ?? one.highest))
  }
  // Of the columns that share a sequence, the one with the highest id decides.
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
