/**
 * What the text of one trigger, function or expression does.
 */
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import type { Path } from '../catalog/objects.ts'
import { type CodeStatement, readStatements } from './statements.ts'
import { type Item, isGroup, nameOf, tokenize, wordOf, wordSet } from './tokens.ts'

export interface Body {
  readonly statements: readonly CodeStatement[]
  readonly calls: Path[]
  /** Those of the calls that use CALL. */
  readonly procedures: Path[]
  readonly sequences: Path[]
  /** The names of its common table expressions and temporary tables. */
  readonly locals: Set<string>
  /** The columns of NEW that it sets. */
  readonly assigned: Set<string>
  /** Its unquoted words. */
  readonly words: Set<string>
  /** Whether it runs SQL that its text does not show, or changes the schema. */
  isDynamic: boolean
}

/** Built-in functions of Postgres that take a query or a table as text. */
const dynamicFunctions = /^((query|table|cursor|schema|database)_to_xml\w*|ts_stat|ts_rewrite)$/
const statementStarts = wordSet('; begin then else loop')
const schemaChanges = wordSet('create alter refresh copy')

function sequenceIn(argument: readonly Item[], dialect: SqlDialect): Path | undefined {
  const [first, second] = argument
  if (isGroup(first)) return sequenceIn(first, dialect)
  if (dialect !== 'postgres') return nameOf(first)
  const isLiteral = first?.kind === 'string' && !argument.some((item) => wordOf(item) === '|')
  if (isLiteral) return nameOf(tokenize(first.path[0] ?? '', dialect)[0])
  // The sequence of a column is found through that column.
  return wordOf(first) === 'pg_get_serial_sequence' && isGroup(second) ? [] : undefined
}

function scan(items: readonly Item[], dialect: SqlDialect, body: Body, isTop: boolean): void {
  for (const [at, item] of items.entries()) {
    if (isGroup(item)) scan(item, dialect, body, false)
    const path = nameOf(item)
    if (path === undefined) continue
    const word = wordOf(item)
    const name = path.at(-1) ?? ''
    const next = items[at + 1]
    const before = at > 0 ? wordOf(items[at - 1]) : isTop ? ';' : ''
    const earlier = wordOf(items[at - 2])
    body.words.add(word)
    if (before === 'call') body.procedures.push(path)
    if (before === 'call' || (isGroup(next) && !['into', 'function', 'procedure'].includes(before)))
      body.calls.push(path)
    if (earlier === 'value' && before === 'for') body.sequences.push(path)
    if (['nextval', 'setval'].includes(name) && isGroup(next)) {
      const sequence = sequenceIn(next, dialect)
      if (sequence === undefined) body.isDynamic = true
      else if (sequence.length > 0) body.sequences.push(sequence)
    }
    const isTemporary = /^temp(orary)?$/.test(wordOf(next))
    if (statementStarts.has(before) && schemaChanges.has(word) && nameOf(next)) {
      const table = items.slice(at + 3).find((one) => !/^(if|not|exists)$/.test(wordOf(one)))
      if (isTemporary) body.locals.add(nameOf(table)?.at(-1) ?? '')
      // Postgres prints a rule, and a function with a standard body, as its CREATE statement.
      else if (at > 0) body.isDynamic = true
    }
    if (word === 'execute' && next && (nameOf(next) || isGroup(next) || next.kind === 'string'))
      body.isDynamic = true
    if (isGroup(next) && dynamicFunctions.test(name)) body.isDynamic = true
    const [as, ...rest] = items.slice(isGroup(next) ? at + 2 : at + 1, at + 6)
    const definition = rest.find((one) => !['not', 'materialized'].includes(wordOf(one)))
    if (wordOf(as) === 'as' && isGroup(definition)) body.locals.add(name)
    const isSet = wordOf(next) === '=' && (statementStarts.has(before) || /^(set|,)$/.test(before))
    if (path[0] === 'new' && (isSet || wordOf(next) === ':=' || /^(into|strict)$/.test(before)))
      body.assigned.add(name)
  }
}

export function readBody(sql: string, dialect: SqlDialect): Body {
  const items = tokenize(sql, dialect)
  const body: Body = {
    statements: readStatements(items),
    calls: [],
    procedures: [],
    sequences: [],
    locals: new Set(),
    assigned: new Set(),
    words: new Set(),
    isDynamic: false,
  }
  scan(items, dialect, body, true)
  return body
}
