/** The unique indexes and counters that DDL declares. */
import { isName, type TokenCursor } from '../../sql/syntax/tokens.ts'
import { columnId, readColumnActions } from './columns.ts'
import { skipIfExists } from './context.ts'
import { generatedValue } from './new-values.ts'

export interface NewIndex {
  /** The SQL of each column or expression, and the name of a plain column. */
  readonly parts: readonly {
    readonly text: string
    readonly column: string | undefined
    /** False for WITHOUT OVERLAPS, and for any operator but `=` in an exclusion constraint. */
    readonly isEquality: boolean
  }[]
  readonly condition: string
}

/** Moves behind the next ADD of an ALTER TABLE. */
function nextAddition(sql: TokenCursor): boolean {
  while (!sql.isDone && !sql.at('add')) sql.skip()
  return sql.take('add')
}

/** The new column that a sequence or AUTO_INCREMENT fills. */
export function findNewCounter(sql: TokenCursor): string | undefined {
  while (nextAddition(sql)) {
    if (sql.atAny('generated', 'constraint', 'index', 'key', 'unique')) continue
    sql.take('column')
    skipIfExists(sql)
    const name = sql.next().value
    const start = sql.position
    while (!sql.isDone && !sql.at(',')) sql.skip()
    const definition = sql.tokens.slice(start, sql.position).map(({ key }) => key)
    if (
      /^(small|big)?serial\d?\b|\bas identity\b|\bauto_increment\b|\bnextval \(/.test(
        definition.join(' '),
      )
    )
      return name
  }
  return undefined
}

/** Reads a column or expression, and skips its ordering, operator class and collation. */
function readPart(sql: TokenCursor): NewIndex['parts'][number] {
  const { start } = sql
  const name = isName(sql.peek()) ? sql.path().at(-1)?.name : undefined
  const group = sql.start
  const hasGroup = sql.at('(')
  if (hasGroup) sql.skip()
  const isPrefix = hasGroup && name !== undefined && !sql.isPostgres
  const text = isPrefix
    ? `LEFT(${sql.text.slice(start, group)}, ${sql.text.slice(group, sql.end)})`
    : sql.text.slice(start, sql.end)
  let isEquality = true
  for (; !sql.atAny(',', ')'); sql.skip())
    if (sql.atAny('with', 'without')) isEquality = sql.peek(1).value === '='
  return {
    text,
    column: hasGroup && !isPrefix ? undefined : name && columnId(sql, name),
    isEquality,
  }
}

/** Returns nothing for `USING INDEX`, whose index is unique already. */
export function readIndex(sql: TokenCursor): NewIndex[] {
  while (!sql.isDone && !sql.atAny('(', ',')) sql.next()
  if (!sql.at('(')) return []
  const parts = sql.group(() => readPart(sql))
  while (!sql.isDone && !sql.atAny('where', ',')) sql.skip()
  const condition = sql.take('where') ? sql.text.slice(sql.start, sql.tokens.at(-1)?.end) : 'true'
  return [{ parts, condition }]
}

export function newIndexes(sql: TokenCursor): NewIndex[] {
  if (sql.take('create', 'unique')) return readIndex(sql)
  const indexes: NewIndex[] = []
  while (sql.tokens[0]?.key === 'alter' && nextAddition(sql)) {
    if (sql.take('constraint') && !sql.atAny('unique', 'primary')) sql.next()
    const isExclusion = sql.at('exclude', 'using') || sql.at('exclude', '(')
    if (isExclusion || sql.atAny('unique', 'primary')) indexes.push(...readIndex(sql))
  }
  return indexes
}

/** A generated column can be declared unique, and so can one in MySQL's MODIFY and CHANGE. */
export const inlineIndexes = (sql: TokenCursor): NewIndex[] =>
  readColumnActions(sql)
    .filter((action) => (action.isNew ? generatedValue(action) : !sql.isPostgres))
    .filter(({ keywords }) => /^serial\b|\b(unique|key)\b/.test(keywords.join(' ')))
    .map(({ name, text }) => ({
      parts: [{ text, column: columnId(sql, name), isEquality: true }],
      condition: 'true',
    }))
