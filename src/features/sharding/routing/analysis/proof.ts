/**
 * Derives what holds for every row of a region that can affect the result: which columns are equal, and which values they have.
 *
 *     SELECT * FROM orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = 7
 *       `i.order_id` and `o.id` identify one order, so `i.user_id` is 7 too
 *
 * `model.ts` defines the terms. In short, a *source* is one use of a table, a *term* is one of its columns or a column of a
 * subquery, and a *region* is a part of the statement with the conditions that its rows must meet. A *bound* lists the values
 * that a term can have. `prove` has three steps:
 *
 * 1. It collects the regions whose conditions hold for a row of the start region, and merges equal terms into classes.
 * 2. It equates the shard keys of sources that identify the same row, by a primary or foreign key.
 * 3. It answers `boundOf` from the bounds on any term of the same class.
 *
 * A missing equality or bound only makes the statement use more shards, or be refused. A wrong one makes it miss rows.
 */
import type { ForeignKey } from '../../query/logical-catalog.ts'
import type { Schema } from '../schema.ts'
import {
  type Bound,
  type Condition,
  isWithin,
  type Region,
  type Source,
  type Term,
} from './model.ts'
import { columnOf } from './scope.ts'

type Terms = readonly (Term | undefined)[]

export interface Proof {
  areEqual(one: Terms, other: Terms): boolean
  boundOf(term: Term | undefined): Bound | undefined
}

export const termsOf = (source: Source, names: readonly string[]): Terms =>
  names.map((name) => columnOf(source, name))

/**
 * Says that the `terms` of a source identify one row of `table`. In the example above, `i.order_id` and `o.id` are two identities
 * with the same `row`, which is `orders id`.
 */
interface Identity {
  readonly source: Source
  /** The table of the row, and its columns that the terms equal. */
  readonly table: string
  readonly unique: readonly string[]
  /** The table and those columns in one text. Only identities with the same text can be compared. */
  readonly row: string
  readonly terms: Terms
  /** Whether the row is that of the source itself. */
  readonly isOwn: boolean
}

/**
 * The columns of a source that identify a row with its shard key: the row itself, or its parent by a foreign key. Two sources
 * that identify the same row have the same shard key.
 */
export function identitiesOf(schema: Schema, source: Source): Identity[] {
  const { catalog, fold } = schema
  const identity = (table: string, unique: readonly string[], own: readonly string[]) => ({
    source,
    table,
    unique: unique.map(fold),
    row: `${table} ${unique}`,
    terms: termsOf(source, own.map(fold)),
    isOwn: own === unique,
  })
  const primaryKey = catalog.primaryKeys.get(source.table) ?? []
  const found = primaryKey.length > 0 ? [identity(source.table, primaryKey, primaryKey)] : []
  for (const link of catalog.foreignKeys.filter((key) => keepsShardKey(schema, key))) {
    const { table, columns, parent, parentColumns } = link
    if (table === source.table) found.push(identity(parent, parentColumns, columns))
    if (parent === source.table) found.push(identity(parent, parentColumns, parentColumns))
  }
  return found
}

/**
 * Whether a foreign key links only rows of one shard key. Each pair of its columns must be the same part of the shard key in both
 * tables, or belong to it in neither, as with `order_id` → `orders.id`. One such as `recipient_id` → `users.id` pairs an ordinary
 * column with a shard key, and so leads to another key.
 */
function keepsShardKey({ shardKey, fold }: Schema, link: ForeignKey): boolean {
  const childKey = shardKey(link.table)
  const parentKey = shardKey(link.parent)
  return (
    childKey.length > 0 &&
    parentKey.length > 0 &&
    link.parentColumns.every(
      (name, at) =>
        parentKey.indexOf(fold(name)) === childKey.indexOf(fold(link.columns[at] ?? '')),
    )
  )
}

export function prove(schema: Schema, start: Region): Proof {
  /** The regions whose conditions are known to hold. */
  const regions = new Set<Region>()
  /** The sharded sources that are known to have a real row, and not the nulls of an outer join. */
  const sources = new Set<Source>()
  /** A union-find forest of equal terms. A term without an entry represents its class. */
  const leaders = new Map<Term, Term>()
  const find = (term: Term): Term => (leaders.has(term) ? find(leaders.get(term) as Term) : term)
  // A column of a subquery equals the column that it passes on. But for a row inside a barrier, such as a subquery with LIMIT,
  // the conditions outside must not be used. In `SELECT * FROM (SELECT * FROM orders LIMIT 10) o WHERE o.user_id = 7`, the orders
  // of all users decide which ten rows are chosen.
  const canFollow = ({ barrier }: Term): boolean => !barrier || !isWithin(start, barrier)
  const base = (term: Term): Term => (term.origin && canFollow(term) ? base(term.origin) : term)
  const classOf = (term: Term): Term => find(base(term))
  const areEqual: Proof['areEqual'] = (one, other) =>
    one.length === other.length &&
    one.every((term, at) => term && other[at] && classOf(term) === classOf(other[at]))

  function equate(one: Term | undefined, other: Term | undefined): void {
    if (one && other && !areEqual([one], [other])) leaders.set(classOf(one), classOf(other))
  }

  /** A column that is not null comes from a real row, even on the nullable side of a join. */
  function assumeNotNull(term: Term): void {
    const { source } = base(term)
    if (source?.kind === 'sharded') sources.add(source)
    assume(source?.region)
  }

  /**
   * Adds a region, its ancestors, and the regions that its conditions require to have a row. An OR adds no equality or region,
   * because it is not known which branch holds.
   */
  function assume(region: Region | undefined): void {
    if (region === undefined || regions.has(region)) return
    regions.add(region)
    assume(region.parent)
    for (const condition of region.conditions) {
      if (condition.kind === 'exists') assume(condition.region)
      if (condition.kind === 'bound') assumeNotNull(condition.term)
      if (condition.kind !== 'equal') continue
      equate(condition.left, condition.right)
      assumeNotNull(condition.left)
      assumeNotNull(condition.right)
    }
  }

  /** Each bound on an equal term applies. An OR gives a bound only if all its branches do. */
  function boundIn(conditions: readonly Condition[], term: Term): Bound | undefined {
    const bounds = conditions.flatMap((condition): Bound[] => {
      if (condition.kind === 'bound')
        return areEqual([condition.term], [term]) ? [condition.bound] : []
      if (condition.kind !== 'or') return []
      const each = condition.branches.map((branch) => boundIn(branch, term))
      return each.every((bound) => bound !== undefined) ? [{ kind: 'or', bounds: each }] : []
    })
    return bounds.length > 1 ? { kind: 'and', bounds } : bounds[0]
  }

  assume(start)
  const identities = [...sources].flatMap((source) => identitiesOf(schema, source))
  for (const one of identities) {
    for (const other of identities) {
      if (one.row !== other.row || !areEqual(one.terms, other.terms)) continue
      // A child has the shard key of its parent, but can have another table key. So table keys are equated only for the same row.
      const keyOf = (source: Source) =>
        termsOf(source, [
          ...schema.shardKey(source.table),
          ...(one.isOwn && other.isOwn ? schema.tableKey(source.table) : []),
        ])
      for (const [at, term] of keyOf(one.source).entries()) equate(term, keyOf(other.source)[at])
    }
  }
  const all = [...regions].flatMap(({ conditions }) => conditions)
  return { areEqual, boundOf: (term) => term && boundIn(all, term) }
}
