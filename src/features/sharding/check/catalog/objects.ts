/**
 * The objects of one database as a plain value. A reader selects each as one JSON text, so that the branches of its union need no
 * common types or collations, and the client's type parsers do not matter.
 */
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Steps } from '../../database/shard.ts'

/** A name, with its schema first if it has one. */
export type Path = readonly string[]

export interface Relation {
  readonly schema: string
  readonly name: string
  readonly kind: 'table' | 'view' | 'materialized view' | 'sequence' | 'virtual table'
  /** Whether the name alone finds it. */
  readonly isVisible: boolean
  /** The sharded or broadcast table of which it is a partition. */
  readonly partitionOf?: string | null
  /** Whether the role lacks the privilege to select all rows of a table, or to draw from a sequence. */
  readonly isDenied?: boolean
}

/** SQL that the database stores and runs. */
export interface Code {
  readonly kind:
    | 'trigger'
    | 'rule'
    | 'policy'
    | 'default'
    | 'generated column'
    | 'check'
    | 'index'
    | 'domain'
    | 'view'
    | 'function'
  /** For a default, generated column or domain, the name of the column. */
  readonly name: string
  /** That of the table, if it has one. */
  readonly schema: string
  /** The table or view that it belongs to. A function has none. */
  readonly table?: string
  /** `null` if the account may not read it. */
  readonly body: string | null
  /** Set if it is not SQL or the engine's procedural SQL. */
  readonly language?: string | null
  /** For a function, whether the name alone finds it. */
  readonly isVisible?: boolean
  /** The schemas in which the names of its body are looked up first. */
  readonly searchPath?: readonly string[] | null
  /** What fires a trigger on MySQL. */
  readonly event?: string
  /** `FUNCTION` or `PROCEDURE`, on MySQL. */
  readonly routineType?: string
  /** The transition tables of a trigger. */
  readonly locals?: readonly (string | null)[]
  /** The relations and functions that Postgres has recorded as its dependencies. */
  readonly reads?: readonly Path[] | null
  readonly calls?: readonly Path[] | null
}

/** Of a sharded or broadcast table. */
export interface TableColumn {
  readonly table: string
  readonly name: string
  readonly position: number
  /** In lower case. For a domain, its base type. */
  readonly type: string
}

export interface Reference {
  readonly child: Path
  readonly columns: readonly string[]
  readonly parent: Path
  readonly parentColumns: readonly string[]
}

export interface SchemaObjects {
  readonly dialect: SqlDialect
  readonly relations: readonly Relation[]
  readonly code: readonly Code[]
  readonly columns: readonly TableColumn[]
  /** The foreign keys from or to sharded and broadcast tables. */
  readonly references: readonly Reference[]
  /** Whether MySQL may be hiding triggers from the account. */
  readonly hidesTriggers?: boolean
}

/** One column of a foreign key. */
interface ReferencePart {
  readonly name: string
  readonly position: number
  readonly child: Path
  readonly column: string
  readonly parent: Path
  readonly parentColumn: string
}

interface Facts {
  relation: Relation[]
  code: Code[]
  column: TableColumn[]
  reference: ReferencePart[]
}

/** @param selects each gives one column: a JSON array of a key of `Facts` and an object. */
export function* selectObjects(
  dialect: SqlDialect,
  selects: readonly string[],
  prefix = '',
): Steps<SchemaObjects> {
  const { rows } = yield { text: `${prefix} ${selects.join(' UNION ALL ')}`, values: [] }
  const facts: Facts = { relation: [], code: [], column: [], reference: [] }
  for (const text of rows.map((row) => textOf(Object.values(row)[0])).sort()) {
    const [kind, fact]: [keyof Facts, never] = JSON.parse(text)
    facts[kind].push(fact)
  }
  const byPosition = (one: { position: number }, other: { position: number }): number =>
    one.position - other.position
  const references = new Map<string, Reference>()
  for (const { name, child, column, parent, parentColumn } of facts.reference.sort(byPosition)) {
    const id = JSON.stringify([child, name])
    const { columns = [], parentColumns = [] } = references.get(id) ?? {}
    references.set(id, {
      child,
      parent,
      columns: [...columns, column],
      parentColumns: [...parentColumns, parentColumn],
    })
  }
  return {
    dialect,
    relations: facts.relation,
    code: facts.code,
    columns: facts.column.sort(byPosition),
    references: [...references.values()],
  }
}
