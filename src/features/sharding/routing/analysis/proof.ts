/**
 * Derives what holds for every row of a region that can affect the result: which columns are equal, and which values they have.
 *
 *     SELECT * FROM orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = 7
 *       `i.order_id` and `o.id` identify one order, so `i.user_id` is 7 too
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

interface Identity {
  readonly source: Source
  /** The table of the row, and its columns that the terms equal. */
  readonly table: string
  readonly unique: readonly string[]
  /** Both in one text. */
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

/** One such as `recipient_id` → `users.id` leads to another key. */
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
  const regions = new Set<Region>()
  const sources = new Set<Source>()
  const leaders = new Map<Term, Term>()
  const find = (term: Term): Term => (leaders.has(term) ? find(leaders.get(term) as Term) : term)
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
