/**
 * What a statement says about its rows. Only positive conditions that reject nulls are recorded. A row that cannot satisfy those
 * of its region can therefore be left out without changing the result, also below an outer join or NOT EXISTS.
 */
import type { QueryColumn } from '../../query/logical-catalog.ts'
import type { List } from '../../sql/list.ts'
import type { Expression, Output, TableReference } from '../../sql/syntax/tree.ts'

/** Part of a statement, such as a subquery or the nullable side of a join. Its rows matter only where its parent's do. */
export interface Region {
  readonly parent: Region | undefined
  readonly conditions: Condition[]
}

/** A column of one use of a table or subquery. */
export interface Term {
  /** Folded. `undefined` if the database chooses it. */
  readonly name: string | undefined
  /** The name as a result shows it. */
  readonly label?: string | undefined
  /** Equality is transitive only within a domain. That of a column which could be a key is its `KeyKind`. */
  readonly domain?: string | undefined
  readonly source?: Source
  /** For a column of a table, its entry in the catalog. */
  readonly column?: QueryColumn
  /** `*` leaves it out. */
  readonly isInvisible?: boolean
  readonly isNotNull?: boolean
  /** For a column of a select list, the output that gives it. */
  readonly output?: Output
  /** The column that a subquery passes on. */
  readonly origin?: Term | undefined
  /** That subquery, if filtering its input would differ from filtering its output, as with LIMIT. */
  readonly barrier?: Region | undefined
}

/** The values that a column can have. An array is the operand of `= ANY`. */
export type Bound =
  | { readonly kind: 'list' | 'array'; readonly values: List<Expression> }
  | { readonly kind: 'and' | 'or'; readonly bounds: readonly Bound[] }

export type Condition =
  | { readonly kind: 'equal'; readonly left: Term; readonly right: Term }
  | { readonly kind: 'bound'; readonly term: Term; readonly bound: Bound }
  | { readonly kind: 'or'; readonly branches: readonly (readonly Condition[])[] }
  | { readonly kind: 'exists'; readonly region: Region }

export type TableKind = 'sharded' | 'broadcast' | 'unsharded' | 'system'

/** One use of a table. A reference in a common table expression has one for each use of that. */
export interface Source {
  readonly reference: TableReference
  readonly table: string
  readonly kind: TableKind
  readonly region: Region
  readonly columns: Term[]
}

export interface Relation {
  readonly columns: readonly Term[]
  /** Whether it has further columns, at unknown positions. */
  readonly isOpen: boolean
}

export interface QueryRelation extends Relation {
  readonly region: Region
  /** A region that has a row whenever the query returns one. */
  readonly witness?: Region | undefined
}

export const regionIn = (parent: Region | undefined): Region => ({ parent, conditions: [] })

export const isWithin = (region: Region | undefined, outer: Region): boolean =>
  region !== undefined && (region === outer || isWithin(region.parent, outer))

export const baseOf = (term: Term): Term => (term.origin ? baseOf(term.origin) : term)
