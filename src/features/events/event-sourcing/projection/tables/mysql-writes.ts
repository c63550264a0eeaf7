/**
 * Finds the tables that a text of MySQL or MariaDB writes. A statement of any other kind than those it knows counts as unknown.
 * It cannot see what triggers and stored functions write.
 */
import { sqlTokens } from '../../../../../core/runtime/text/sql-lexer.ts'

export type MysqlWrite =
  | { readonly kind: 'certain'; readonly table: string }
  /** A join assigns to a column without naming its table. */
  | { readonly kind: 'possible'; readonly table: string; readonly column: string }
  | { readonly kind: 'unknown'; readonly verb: string }

interface Term {
  /** A keyword or a sign, in lower case. Empty for a quoted or dotted name. */
  word: string
  /** The parts of a dotted name. */
  readonly path: string[]
  /** What is inside, if it is a pair of parentheses. */
  readonly inner?: Term[]
}

interface Reference {
  readonly table: string
  /** The names by which the statement may refer to it, in lower case. */
  readonly names: readonly string[]
}

const words = (text: string): ReadonlySet<string> => new Set(text.split(' '))
const queries = words('select with values table')
const harmless = words('( select values table set do show savepoint release rollback commit start')
const verbs = words('select insert replace update delete')
const modifiers = words('low_priority high_priority delayed quick ignore into')
const joiners = words(', join straight_join')
const endOfTables = words('where order limit returning')

/** Splits the text into terms, joins dotted names, and nests what stands in parentheses. */
function parse(text: string): Term[] {
  const outer: Term[][] = []
  const top: Term[] = []
  let terms = top
  let isDotted = false
  function add(name: string, word: string): void {
    const last = terms.at(-1)
    if (isDotted && last !== undefined) {
      last.path.push(name)
      last.word = ''
    } else terms.push({ word, path: [name] })
    isDotted = false
  }
  for (const token of sqlTokens(text, 'mysql')) {
    if (token.kind === 'comment') continue
    // With ANSI_QUOTES, what looks like a string can be a name.
    if (token.kind !== 'code') add(token.text.slice(1, -1), '')
    else {
      for (const piece of token.text.match(/\d+\.\d*|[\w$@\x80-\uffff]+|\S/g) ?? []) {
        if (piece === '.') isDotted = true
        else if (piece === ')') terms = outer.pop() ?? top
        else if (piece === '(') {
          const inner: Term[] = []
          terms.push({ word: piece, path: [], inner })
          outer.push(terms)
          terms = inner
        } else add(piece, piece.toLowerCase())
      }
    }
  }
  return top
}

function split(terms: readonly Term[], separator: string): Term[][] {
  const parts: Term[][] = [[]]
  for (const term of terms) {
    if (term.word === separator) parts.push([])
    else parts.at(-1)?.push(term)
  }
  return parts
}

function before(terms: readonly Term[], ends: ReadonlySet<string>): readonly Term[] {
  const end = terms.findIndex(({ word }) => ends.has(word))
  return end < 0 ? terms : terms.slice(0, end)
}

/** The tables of a join. Subqueries and table functions cannot be written. */
function references(terms: readonly Term[]): Reference[] {
  return terms.flatMap(({ path, inner }, index) => {
    // In `USE INDEX FOR JOIN (…)`, no table follows the word JOIN.
    const isHint = terms[index - 2]?.word === 'for'
    if (index > 0 && (!joiners.has(terms[index - 1]?.word ?? '') || isHint)) return []
    if (inner) return queries.has(inner[0]?.word ?? '') ? [] : references(inner)
    if (terms[index + 1]?.inner) return []
    const table = path.at(-1) ?? ''
    const alias = terms
      .slice(index + 1, index + 5)
      .find(({ word }) => !['partition', '(', 'as'].includes(word))
    return [{ table, names: [table, alias?.path[0] ?? table].map((name) => name.toLowerCase()) }]
  })
}

/** Finds the table that a name or alias stands for. */
function resolve(joined: readonly Reference[], name: string): MysqlWrite[] {
  const found = joined.filter(({ names }) => names.includes(name.toLowerCase()))
  return (found.length > 0 ? found : [{ table: name }]).map(({ table }) => ({
    kind: 'certain',
    table,
  }))
}

function updateWrites(terms: readonly Term[]): MysqlWrite[] {
  const [tables = [], assignments = []] = split(terms, 'set')
  const joined = references(tables)
  if (joined.length === 1) return joined.map(({ table }) => ({ kind: 'certain', table }))
  return split(before(assignments, endOfTables), ',').flatMap(([target]): MysqlWrite[] => {
    const [column = '', owner] = target?.path.toReversed() ?? []
    if (owner !== undefined) return resolve(joined, owner)
    return joined.map(({ table }) => ({ kind: 'possible', table, column }))
  })
}

/** `DELETE targets FROM join`, `DELETE FROM targets USING join`, or `DELETE FROM table`. */
function deleteWrites(terms: readonly Term[]): MysqlWrite[] {
  const isFromFirst = terms[0]?.word === 'from'
  const clause = before(terms.slice(Number(isFromFirst)), endOfTables)
  const targets = before(clause, words(isFromFirst ? 'using' : 'from'))
  const joined = references(clause.slice(targets.length + 1))
  return split(targets, ',').flatMap(([target]) =>
    resolve(joined, target?.path.findLast((part) => part !== '*') ?? ''),
  )
}

function statementWrites(terms: readonly Term[]): MysqlWrite[] {
  const [first, second] = terms
  if (first === undefined) return []
  const after = (ends: ReadonlySet<string>) => terms.slice(before(terms, ends).length)
  // MariaDB's `SET STATEMENT variable = value FOR statement`.
  if (first.word === 'set' && second?.word === 'statement')
    return statementWrites(after(words('for')).slice(1))
  if (first.word === 'with') return statementWrites(after(verbs))
  // A longer BEGIN opens a compound statement, which may write anything.
  if (harmless.has(first.word) || (first.word === 'begin' && terms.length <= 2)) return []
  const rest = terms.slice(terms.findIndex(({ word }, index) => index > 0 && !modifiers.has(word)))
  if (first.word === 'update') return updateWrites(rest)
  if (first.word === 'delete') return deleteWrites(rest)
  const name = rest[0]?.path.at(-1) ?? ''
  // Holdfast names its procedures after the tables that they write.
  const isOwnCall = first.word === 'call' && name.startsWith('holdfast_')
  if (first.word === 'insert' || first.word === 'replace' || isOwnCall)
    return [{ kind: 'certain', table: name }]
  return [{ kind: 'unknown', verb: first.path.join('.').toUpperCase() }]
}

export const mysqlWrites = (text: string): readonly MysqlWrite[] =>
  split(parse(text), ';').flatMap(statementWrites)
