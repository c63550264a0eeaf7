/**
 * Finds the tables that the statements of stored code name, and the equalities that restrict their rows. A name counts as a table
 * only where the grammar expects one, so a column or variable of the same name does not.
 *
 * This is no parser, since it must get through the procedural code of three dialects. A *block* is a statement or the
 * inside of parentheses. It is cut into *clauses* at keywords, and whatever is not understood is skipped.
 */
import type { Path } from '../catalog/objects.ts'
import { type Item, isGroup, nameOf, splitAt, wordOf, wordSet } from './tokens.ts'

export interface Source {
  readonly path: Path
  readonly alias: string
  action: 'read' | 'insert' | 'change'
  /** For an insert: the columns that it lists, and the values of each row. */
  columns?: readonly string[]
  readonly rows: Operand[][]
}

export interface Scope {
  readonly sources: Source[]
  readonly parent?: Scope | undefined
}

export interface Operand {
  readonly items: readonly Item[]
  readonly scope: Scope
}

export interface Equality {
  readonly sides: readonly [Operand, Operand]
  /** Whether it is one branch of an OR. */
  readonly isOptional: boolean
}

export interface CodeStatement {
  readonly sources: Source[]
  readonly equalities: Equality[]
}

const verbs = wordSet('select perform insert replace merge update delete truncate')
const clauseWords =
  wordSet(`from join straight_join using on where set values value into group order having limit window returning
  union except intersect loop for when`)
const modifiers = wordSet(
  'into only table lateral or ignore replace abort fail rollback low_priority high_priority delayed',
)
const wordsBeforeNonVerb = wordSet('on for key or')
const notAliases = wordSet('left right inner outer cross full natural use force default overriding')

interface Clause {
  readonly word: string
  readonly items: Item[]
}

function startsClause(items: readonly Item[], at: number): boolean {
  const word = wordOf(items[at])
  const before = wordOf(items[at - 1])
  const next = items[at + 1]
  if (word === 'select' || word === 'perform') return true
  // These are also functions, events of rules, and parts of FOR UPDATE and of upserts.
  if (verbs.has(word)) {
    if (isGroup(next) || wordOf(next) === 'set' || wordsBeforeNonVerb.has(before)) return false
    return nameOf(next) !== undefined || next?.kind === 'string'
  }
  if (word === 'table') return at === 0
  if (word === 'into') return !verbs.has(before) && !modifiers.has(before)
  if (word === 'value') return isGroup(next)
  // CASE WHEN can stand anywhere, but WHEN MATCHED ends the condition of a MERGE.
  if (word === 'when') return ['matched', 'not'].includes(wordOf(next))
  return clauseWords.has(word) && before !== 'distinct'
}

function splitClauses(items: readonly Item[], first: string): Clause[] {
  const clauses: Clause[] = [{ word: first, items: [] }]
  for (const [at, item] of items.entries()) {
    if (startsClause(items, at)) clauses.push({ word: wordOf(item), items: [] })
    else clauses.at(-1)?.items.push(item)
  }
  return clauses
}

const isQuery = (group: readonly Item[]): boolean =>
  group.some((item) => ['select', 'values', 'table'].includes(wordOf(item)))

function readConditions(
  items: readonly Item[],
  scope: Scope,
  found: Equality[],
  isInOr = false,
): void {
  const isOptional = isInOr || items.some((item) => wordOf(item) === 'or')
  for (const term of splitAt(items, 'and', 'or')) {
    const [first] = term
    if (term.length === 1 && isGroup(first) && !isQuery(first))
      readConditions(first, scope, found, isOptional)
    const words = term.map(wordOf)
    const isNullSafe = words.join(' ').includes('is not distinct from')
    if (words.includes('not') && !isNullSafe) continue
    const [left = [], right] = splitAt(term, '=', '==', '<=>', 'in', 'is')
    if (right === undefined) continue
    // A comparison of rows is one of each column.
    const isRow = left.length === 1 && isGroup(left[0]) && isGroup(right[0]) && !isQuery(right[0])
    const [lefts, rights] = isRow
      ? [splitAt(left[0] as Item[], ','), splitAt(right[0] as Item[], ',')]
      : [[left], [right]]
    for (const [at, items] of lefts.entries()) {
      const other = lefts.length > 1 ? (rights[at] ?? []) : right
      found.push({
        sides: [
          { items, scope },
          { items: other, scope },
        ],
        isOptional,
      })
    }
  }
}

/** @returns the outputs of its first SELECT. */
function readBlock(items: readonly Item[], outer: Scope, found: CodeStatement, isJoin = false) {
  /** Each verb opens a new one. */
  let scope = outer
  /** The latest verb. Without one, FROM and WHERE belong to something else, such as `EXTRACT(day FROM …)`. */
  let verb = isJoin ? 'select' : ''
  /** The table of an INSERT, which gets the rows of the VALUES, SELECT or SET that follows. */
  let target: Source | undefined
  let outputs: Operand[] | undefined
  /** Joins in parentheses, which `addTable` has read and which are no subqueries. */
  const joins = new Set<Item>()
  const cells = (list: readonly Item[]): Operand[] =>
    splitAt(list, ',').map((cell) => ({ items: cell, scope }))

  function addTable(element: readonly Item[], action: Source['action']): Source | undefined {
    const start = element.findIndex((item) => !modifiers.has(wordOf(item)))
    const [table, ...rest] = element.slice(Math.max(0, start))
    if (isGroup(table) && !isQuery(table)) {
      joins.add(table)
      readBlock(table, scope, found, true)
    }
    if (start < 0 || !table || isGroup(table) || !['name', 'string'].includes(table.kind)) return
    if (action === 'read' && isGroup(rest[0])) return // a function
    const alias = rest.find((item) => wordOf(item) !== 'as')
    const name = (!notAliases.has(wordOf(alias)) && nameOf(alias)) || table.path
    const source: Source = { path: table.path, alias: name.at(-1) ?? '', action, rows: [] }
    const columns = action === 'insert' ? rest.find(isGroup) : undefined
    if (columns && !isQuery(columns)) source.columns = columns.flatMap((one) => nameOf(one) ?? [])
    scope.sources.push(source)
    found.sources.push(source)
    return source
  }

  function readClause({ word, items: list }: Clause): void {
    const elements = splitAt(list, ',')
    const isUpsert = ['conflict', 'duplicate'].includes(wordOf(list[0]))
    if (verbs.has(word) || word === 'table') {
      scope = { sources: [], parent: outer }
      verb = word
    }
    if (word === 'select' || word === 'perform') {
      outputs ??= cells(list)
      target?.rows.push(cells(list))
    } else if (word === 'insert' || word === 'replace')
      target = addTable(list, word === 'insert' ? 'insert' : 'change')
    else if (['update', 'merge', 'truncate', 'table'].includes(word))
      for (const element of elements) addTable(element, word === 'table' ? 'read' : 'change')
    else if (word === 'values' || word === 'value')
      target?.rows.push(...list.filter(isGroup).map(cells))
    else if (word === 'using' && isGroup(list[0]) && !isQuery(list[0])) readUsing(list[0])
    else if (['from', 'join', 'straight_join', 'using'].includes(word) && verb !== '') {
      const action = verb === 'delete' && word === 'from' ? 'change' : 'read'
      for (const element of elements) addTable(element, action)
    } else if (word === 'on' && isUpsert) {
      if (target && list.some((item) => wordOf(item) === 'update')) target.action = 'change'
    } else if ((word === 'on' || word === 'where') && verb !== '') {
      readConditions(elements[0] ?? [], scope, found.equalities)
      if (word === 'on') for (const element of elements.slice(1)) addTable(element, 'read')
    } else if (word === 'set') readAssignments(elements)
    else if (word === 'loop') verb = ''
  }

  function readUsing(columns: readonly Item[]): void {
    const joined = scope.sources.slice(-1)
    const earlier = scope.sources.slice(0, -1)
    for (const items of splitAt(columns, ',')) {
      const side = (sources: Source[]): Operand => ({ items, scope: { sources } })
      found.equalities.push({ sides: [side(joined), side(earlier)], isOptional: false })
    }
  }

  /** MySQL can insert with SET, and update any table of a join. */
  function readAssignments(assignments: readonly Item[][]): void {
    const paths = assignments.map(([column]) => nameOf(column) ?? [])
    if (target && verb !== 'select' && target.rows.length === 0) {
      target.columns = paths.map((path) => path.at(-1) ?? '')
      target.rows.push(assignments.map((one) => ({ items: one.slice(2), scope: outer })))
    }
    if (verb !== 'update' || paths.some(({ length }) => length < 2)) return
    const isAssigned = ({ alias }: Source) => paths.some((path) => path.at(-2) === alias)
    if (!scope.sources.some(isAssigned)) return
    for (const source of scope.sources) source.action = isAssigned(source) ? 'change' : 'read'
  }

  /** Reads everything in parentheses as a block. `a IN (SELECT b …)` counts as the equality of `a` and `b`. */
  function readSubqueries(clause: Clause): void {
    for (const [at, item] of clause.items.entries()) {
      if (!isGroup(item) || joins.has(item)) continue
      const [output] = readBlock(item, scope, found) ?? []
      if (!output || !['in', 'any', '='].includes(wordOf(clause.items[at - 1]))) continue
      const term = splitAt(clause.items.slice(0, at), 'and', 'or', 'if', 'elsif', 'elseif').at(-1)
      if (clause.word !== 'set')
        found.equalities.push({ sides: [{ items: term ?? [], scope }, output], isOptional: false })
    }
  }

  for (const clause of splitClauses(items, isJoin ? 'from' : '')) {
    readClause(clause)
    readSubqueries(clause)
  }
  return outputs
}

export function readStatements(items: readonly Item[]): CodeStatement[] {
  return splitAt(items, ';').map((statement) => {
    const found: CodeStatement = { sources: [], equalities: [] }
    readBlock(statement, { sources: [] }, found)
    return found
  })
}
