/**
 * The unique indexes and exclusion constraints of a table, with all that a query needs to compute a new row's index entry: the
 * index's expressions and condition, the generated columns that these read, and the defaults.
 */
import { groupBy } from '../sql/list.ts'
import type { Fact, QueryColumn } from './catalog-facts.ts'

/** SQL over the unqualified columns of one row. */
export interface Formula {
  readonly sql: string
  /** The inputs that it reads, also through generated columns. */
  readonly reads: readonly string[]
}

export interface IndexElement extends Formula {
  /** As the engine's errors show it. */
  readonly label: string
  /** Two rows conflict if this holds between them for each element. */
  readonly operator: string
  /** Set if it is a whole column that is compared for equality. */
  readonly column?: string | undefined
  /** Set if it is the first characters of a column, on MySQL. */
  readonly prefix?: { readonly column: string; readonly length: number } | undefined
}

export interface IndexInput extends QueryColumn {
  /** Absent if a query cannot predict the default. */
  readonly defaultSql?: string | undefined
  readonly isSetByTrigger?: boolean
}

export interface UniqueIndex {
  /** As the errors of a physical table have it. MySQL puts the table and a dot first. */
  readonly name: string
  readonly isPrimary: boolean
  /** An exclusion constraint, or a key WITHOUT OVERLAPS on Postgres. */
  readonly isExclusion: boolean
  readonly isDeferrable: boolean
  /** NULLS NOT DISTINCT. */
  readonly areNullsEqual: boolean
  /** False if it reads more than columns, such as the whole row, or has several entries for one row. */
  readonly isComputable: boolean
  readonly elements: readonly IndexElement[]
  readonly condition?: Formula | undefined
  /** The columns that it reads and that statements set. */
  readonly inputs: readonly IndexInput[]
  /** The generated columns that it reads, each after those that it reads itself. */
  readonly generated: readonly (Formula & { readonly column: QueryColumn })[]
}

const quoteForMysql = (name: string): string => `\`${name.replaceAll('`', '``')}\``
const hexLiteral = (text: string): string => `X'${Buffer.from(text).toString('hex')}'`
const escapes: Readonly<Record<string, string>> = { 0: '\0', n: '\n', r: '\r', Z: '\x1a' }
const withoutEscapes = (text: string): string =>
  text.replace(/\\(.)|''/gs, (_, char = "'") => escapes[char] ?? char)

/** The catalog of MySQL escapes an expression once more, and shows each of its bytes as a character. */
function decodeExpression(shown: string): string {
  const text = shown.replace(/\\(.)/gs, '$1')
  const decoded = Buffer.from(text, 'latin1').toString()
  return Buffer.from(decoded).toString('latin1') === text ? decoded : text
}

/** The client would take a `?` or `:name` in a string for a parameter. */
const withoutPlaceholders = (sql: string): string =>
  sql.replace(/`[^`]*`|(_\w+)?'((?:[^'\\]|\\.|'')*)'/gs, (all, charset = '_utf8mb4', text = '') =>
    /[?:]/.test(text) ? `${charset} ${hexLiteral(withoutEscapes(text))}` : all,
  )

const constantOnMysql =
  /^(null|-?[\d.]+(e[+-]?\d+)?|(_\w+|[bx])?'([^'\\]|\\.|'')*'|(current_timestamp|now|curdate)(\(\d?\))?)$/is

/** The SQL of a generated column, or of a default that a query can predict. */
function expressionOf(fact: Fact, column: QueryColumn, isPostgres: boolean): string | undefined {
  const [, , , , shown, isExpression, isMariadb] = fact
  if (typeof shown !== 'string') return undefined
  if (isPostgres) return shown
  // MySQL shows a constant without quotes, and bits and bytes as literals.
  if (!isMariadb && !isExpression) {
    const isLiteral = /^(bit|\w*binary)\b/.test(column.type) && shown !== ''
    return isLiteral ? shown : `_utf8mb4 ${hexLiteral(shown)}`
  }
  const sql = isMariadb ? shown : decodeExpression(shown)
  return column.isGenerated || constantOnMysql.test(sql) ? withoutPlaceholders(sql) : undefined
}

/** Postgres prints keywords in capitals, so these end the name of a type. MySQL quotes every column. */
const postgresTokens =
  /'[^']*'|::(?:[a-z_\d .]|"[^"]*")+|\w+\(|"((?:[^"]|"")+)"|\b([a-z_][a-z_\d]*)/g
const mysqlTokens = /'(?:[^'\\]|\\.)*'|`((?:[^`]|``)+)`/gs

/** The names in SQL that the engine has printed, without those of functions and types. */
function namesIn(sql: string, isPostgres: boolean): string[] {
  const tokens = isPostgres ? postgresTokens : mysqlTokens
  const quote = isPostgres ? '"' : '`'
  return [...sql.matchAll(tokens)].flatMap(
    ([, quoted, word]) => quoted?.replaceAll(quote + quote, quote) ?? word ?? [],
  )
}

const assignments =
  /(?:^|[;,]|\b(?:begin|then|else|loop|set))\s*new\.["`]?([^\s"`:=]+)["`]?\s*:?=|\binto\s+(?:strict\s+)?new\.["`]?([^\s"`,;]+)/gim

/** The columns that a BEFORE trigger assigns, in lower case. */
const assignedByTriggers = (facts: readonly Fact[]): string[] =>
  facts
    .filter(([kind]) => kind === 'before')
    .flatMap(([, , , , body]) => [...String(body).matchAll(assignments)])
    .map(([, assigned, selected]) => String(assigned ?? selected).toLowerCase())

interface Table {
  readonly facts: readonly Fact[]
  readonly columns: readonly QueryColumn[]
  readonly isPostgres: boolean
}

/** Names the details of a fact of the kind `unique`, which is one element of an index. */
function toIndexPart([, table, name, , ...details]: Fact) {
  // `whole` is the column if the element is nothing else, `shown` its SQL, and `length` that of a prefix.
  const [isPrimary, whole, shown, length, ...onlyPostgres] = details
  const [operator, collation, condition, isDeferrable, areNullsEqual] = onlyPostgres
  const element = { whole, shown, length, operator, collation }
  return { table, name, isPrimary, condition, isDeferrable, areNullsEqual, ...element }
}

type IndexPart = ReturnType<typeof toIndexPart>

function describeIndex(
  { facts, columns, isPostgres }: Table,
  parts: readonly IndexPart[],
): UniqueIndex {
  const { table, name, isPrimary, operator, condition, isDeferrable, areNullsEqual } =
    parts[0] as IndexPart
  const triggered = assignedByTriggers(facts)
  const inputs = new Map<string, IndexInput>()
  const generated = new Map<string, UniqueIndex['generated'][number]>()
  let isComputable = true

  /** Registers the column, and returns the inputs that it stands for. */
  function read(word: string): readonly string[] {
    const column = columns.find((one) => one.name === word)
    if (column === undefined) {
      if (!isPostgres || word === table || word === 'tableoid') isComputable = false
      return []
    }
    const fact = facts.find(([kind, , own]) => kind === 'default' && own === word)
    const sql = fact ? expressionOf(fact, column, isPostgres) : 'NULL'
    if (column.isGenerated) {
      const formula = { ...formulaOf(sql ?? ''), column }
      generated.set(word, formula)
      return formula.reads
    }
    const isSetByTrigger = triggered.includes(word.toLowerCase())
    inputs.set(word, { ...column, defaultSql: isSetByTrigger ? undefined : sql, isSetByTrigger })
    return [word]
  }

  function formulaOf(sql: string): Formula {
    // A multi-valued index of MySQL, or the period of a system-versioned table of MariaDB.
    if (!isPostgres && /\barray\)$|^ROW (START|END)$/.test(sql)) isComputable = false
    return { sql, reads: [...new Set(namesIn(sql, isPostgres).flatMap(read))] }
  }

  function elementOf({ whole, shown, length, operator: own, collation }: IndexPart): IndexElement {
    const column = whole === null ? undefined : String(whole)
    if (isPostgres) {
      const { reads, sql: label } = formulaOf(String(shown))
      const sql = collation ? `(${label}) COLLATE ${collation}` : label
      return { sql, reads, label, column, operator: String(own ?? '=') }
    }
    const sql =
      column === undefined
        ? withoutPlaceholders(decodeExpression(String(shown)))
        : quoteForMysql(column)
    const element = { ...formulaOf(sql), label: column ?? sql, operator: '=' }
    if (column === undefined || !length) return { ...element, column }
    return {
      ...element,
      sql: `LEFT(${sql}, ${length})`,
      prefix: { column, length: Number(length) },
    }
  }

  const elements = parts.map(elementOf)
  const filter = condition ? formulaOf(String(condition)) : undefined
  return {
    name,
    isPrimary: !!isPrimary,
    isExclusion: !!operator,
    isDeferrable: !!isDeferrable,
    areNullsEqual: !!areNullsEqual,
    isComputable,
    elements,
    condition: filter,
    inputs: [...inputs.values()],
    generated: [...generated.values()],
  }
}

/** @param table one physical table, with its facts in the order of their positions. */
export function uniqueIndexesOf(table: Table): UniqueIndex[] {
  const parts = table.facts.filter(([kind]) => kind === 'unique').map(toIndexPart)
  return groupBy(parts, ({ name }) => name).map((own) => describeIndex(table, own))
}

/** Equal for the same index of two physical tables. */
export const indexId = ({ elements, condition, isPrimary, areNullsEqual }: UniqueIndex): string =>
  JSON.stringify([elements, condition, isPrimary, areNullsEqual])
