/**
 * The syntax tree of a statement, in one form for Postgres and MySQL. It is never printed: SQL is rewritten by editing spans of
 * its text. Every table, column, parameter, call and subquery of the text is in the tree, or the parser refuses the statement.
 * The one exception is in `Values`.
 */

import type { List } from '../list.ts'

/** Offsets for `String.slice`. */
export interface Span {
  readonly start: number
  readonly end: number
}

/** The span includes the quotes. The name is unquoted, and folded to lower case where Postgres does so. */
export interface Identifier extends Span {
  readonly name: string
}

/** `a`, `t.a` or `s.t.a`. The path of a star has only its qualifiers. */
export interface ColumnReference extends Span {
  readonly kind: 'column' | 'star'
  readonly path: readonly Identifier[]
}

export interface Parameter extends Span {
  readonly kind: 'parameter'
  /** From 0. */
  readonly index: number
}

export interface Literal {
  readonly kind: 'literal'
  readonly type: 'number' | 'string' | 'boolean' | 'null' | 'default'
  /** A number as written, with its sign, or a string without its quotes and escapes. */
  readonly value: string
}

export interface Cast {
  readonly kind: 'cast'
  readonly operand: Expression
  /** In lower case, with any length and `[]`. */
  readonly type: string
}

/** Parentheses are not nodes. */
export interface Operation {
  readonly kind: 'operation'
  /**
   * `in` has the tested value first, then the list or one subquery. `any` is `= ANY`. `comparison` is every other comparison.
   * `fields` is `(row).*`.
   */
  readonly operator:
    | 'and'
    | 'or'
    | 'not'
    | '='
    | 'in'
    | 'any'
    | 'exists'
    | 'row'
    | 'array'
    | 'is null'
    | 'is not null'
    | 'comparison'
    | 'collate'
    | 'fields'
    | 'other'
  readonly operands: readonly Expression[]
}

/** The span includes FILTER and OVER. */
export interface Call extends Span {
  readonly kind: 'call'
  /** In lower case, without its schema. */
  readonly name: string
  readonly schema?: string | undefined
  readonly arguments: readonly Item[]
  readonly isDistinct: boolean
  readonly order: readonly OrderItem[]
  readonly filter?: Item | undefined
  /** The expressions of its OVER clause, if it has one. */
  readonly window?: readonly Expression[] | undefined
  /** Those of them after PARTITION BY. */
  readonly partition?: readonly Expression[]
  /** The window of the WINDOW clause that it names, in parentheses or without. */
  readonly windowName?: Identifier
}

/** The span includes the parentheses. */
export interface Subquery extends Span {
  readonly kind: 'subquery'
  readonly query: Query
}

/** `@name` or `@@name` of MySQL, with the signs. */
export interface Variable extends Span {
  readonly kind: 'variable'
  readonly name: string
}

export type Expression =
  ColumnReference | Parameter | Literal | Cast | Operation | Call | Subquery | Variable

/** A whole expression of a clause or list. The span has no keyword, alias or direction. */
export interface Item extends Span {
  readonly expression: Expression
}

export interface Output extends Item {
  readonly alias?: Identifier | undefined
}

export interface OrderItem extends Item {
  /** The text after the expression, such as `DESC NULLS LAST`. */
  readonly direction: string
}

/** The span is that of the schema and name. It can also name a common table expression. */
export interface TableReference extends Span {
  readonly kind: 'table'
  readonly schema?: Identifier | undefined
  readonly name: Identifier
  readonly alias?: Identifier | undefined
  readonly columnAliases: readonly Identifier[]
  /** ONLY, TABLESAMPLE, PARTITION and index hints. */
  readonly modifiers: readonly Span[]
}

/** A subquery or a function after FROM. */
export interface DerivedTable {
  readonly kind: 'derived'
  readonly source: Expression
  readonly isLateral: boolean
  readonly alias?: Identifier | undefined
  readonly columnAliases: readonly Identifier[]
}

export interface Join {
  readonly kind: 'join'
  /** A cross join is an inner join without a condition. */
  readonly type: 'inner' | 'left' | 'right' | 'full'
  readonly left: FromItem
  readonly right: FromItem
  readonly on?: Item | undefined
  readonly using?: readonly Identifier[] | 'natural' | undefined
  /** `(a JOIN b ON …) AS name`, which hides the names of its tables. The span is inside the parentheses. */
  readonly named?: Span & {
    readonly alias: Identifier
    readonly columnAliases: readonly Identifier[]
  }
}

export type FromItem = TableReference | DerivedTable | Join

/** The span has no keyword. */
export interface From extends Span {
  readonly items: readonly FromItem[]
}

export interface CommonTable extends Span {
  readonly name: Identifier
  readonly columnAliases: readonly Identifier[]
  readonly body: Query | Write
  /** The columns that SEARCH and CYCLE add. */
  readonly addedColumns: readonly Identifier[]
}

/** The span includes the keyword. */
export interface With extends Span {
  readonly isRecursive: boolean
  readonly tables: readonly CommonTable[]
}

/** The span is inside the parentheses. */
export interface NamedWindow extends Span {
  readonly name: Identifier
  /** The window that it refines. */
  readonly base: Identifier | undefined
}

interface QueryClauses extends Span {
  readonly with?: With | undefined
  readonly order: readonly OrderItem[]
  /** Also FETCH FIRST. */
  readonly limit?: Item | undefined
  readonly offset?: Item | undefined
  /** FOR UPDATE and its variants, with the keywords. */
  readonly locking?: Span | undefined
  /** Other clauses, in lower case, such as `with ties`, `rollup`, `window`, `into` and `sql_calc_found_rows`. */
  readonly extras: readonly { readonly name: string; readonly operands: readonly Expression[] }[]
}

export interface Select extends QueryClauses {
  readonly kind: 'select'
  /** A list for DISTINCT ON. */
  readonly distinct: boolean | readonly Item[]
  readonly outputs: readonly Output[]
  readonly from?: From | undefined
  readonly where?: Item | undefined
  readonly groups: readonly Item[]
  readonly having?: Item | undefined
  /** The WINDOW clause, with its keyword. Its expressions are in `extras`. */
  readonly windows?: Span & { readonly list: readonly NamedWindow[] }
}

export interface SetOperation extends QueryClauses {
  readonly kind: 'set operation'
  readonly operator: 'union' | 'intersect' | 'except'
  readonly isAll: boolean
  readonly left: Query
  readonly right: Query
}

/** The span includes the parentheses. */
export interface Row extends Span {
  readonly cells: List<Item>
}

export interface Values extends QueryClauses {
  readonly kind: 'values'
  /** In a long INSERT, most are parsed each time that they are read, so their nodes have no identity. */
  readonly rows: List<Row>
  /**
   * The rows that traversals visit. Each cell of any other row has no subquery, and differs only in literals and parameters from
   * the same cell of one of these.
   */
  readonly samples: readonly (Row & { readonly cells: readonly Item[] })[]
}

export type Query = Select | SetOperation | Values

export interface Assignment {
  /** Several for `(a, b) = …`. */
  readonly columns: readonly ColumnReference[]
  readonly value: Item
}

interface WriteClauses extends Span {
  readonly with?: With | undefined
  readonly table: TableReference
  readonly returning: readonly Output[]
}

export interface Insert extends WriteClauses {
  readonly kind: 'insert'
  readonly columns: readonly Identifier[]
  /** MySQL's `INSERT … SET` is one row of values. `undefined` for DEFAULT VALUES. */
  readonly source: Query | undefined
  /** Also IGNORE, REPLACE and ON DUPLICATE KEY UPDATE. */
  readonly conflict?:
    | {
        readonly action: 'ignore' | 'replace' | 'update'
        readonly target: readonly Expression[]
        readonly constraint?: Identifier | undefined
        /** The name of the new row on MySQL. */
        readonly alias?: Identifier | undefined
        readonly assignments: readonly Assignment[]
        readonly conditions: readonly Item[]
      }
    | undefined
}

export interface UpdateOrDelete extends WriteClauses {
  readonly kind: 'update' | 'delete'
  readonly assignments: readonly Assignment[]
  /** FROM or USING. In MySQL's forms for several tables it contains the object in `table` too. */
  readonly from?: From | undefined
  readonly where?: Item | undefined
  readonly order: readonly OrderItem[]
  readonly limit?: Item | undefined
}

export type Write = Insert | UpdateOrDelete

export interface TransactionControl extends Span {
  readonly kind: 'transaction'
  /** `set` is SET TRANSACTION. */
  readonly action: 'begin' | 'commit' | 'rollback' | 'savepoint' | 'release' | 'rollback to' | 'set'
  readonly savepoint?: string | undefined
  /** In lower case. */
  readonly isolation?: string | undefined
  readonly readOnly?: boolean | undefined
}

/** SET and RESET, if they read no table. */
export interface Setting extends Span {
  readonly kind: 'setting'
  /** In lower case. */
  readonly names: readonly string[]
  /** Whether it ends with the transaction. */
  readonly isLocal: boolean
}

/** `ddl` includes TRUNCATE and GRANT, and `show` includes DESCRIBE. */
export interface Command extends Span {
  readonly kind: 'ddl' | 'show' | 'other'
  /** Its first word, in lower case. */
  readonly keyword: string
  readonly explain?: ExplainClause | undefined
}

/** What stands before the query or write of an EXPLAIN, of MySQL's DESCRIBE, or of MariaDB's ANALYZE. */
export interface ExplainClause {
  /** Where the explained statement starts in the text. */
  readonly end: number
  /** Whether the statement is executed. */
  readonly isAnalyze: boolean
  /** In lower case. */
  readonly format: string | undefined
}

export type SqlStatement = Query | Write | TransactionControl | Setting | Command

export interface ParsedStatement<Tree extends SqlStatement = SqlStatement> {
  /** The text of this statement alone, to which all spans refer. */
  readonly text: string
  readonly tree: Tree
  /** In the order of the text. */
  readonly parameters: readonly Parameter[]
}

/**
 * Returns the same objects for a text while it is in a bounded cache, so a plan can be kept in a WeakMap.
 * @throws {InvalidArgumentError} the text is too long, or is not understood.
 */
export type Parse = (text: string) => readonly ParsedStatement[]

/** Replaces a span, or inserts if the span is empty. */
export interface Edit extends Span {
  readonly text: string
}
