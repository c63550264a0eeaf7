/** What a table's rows and unique indexes will be after a statement of DDL, as SQL over its present rows. */

import { textOf } from '../../../primitives/join/runner.ts'
import { type Column, findColumns } from '../../database/catalog.ts'
import type { Shard } from '../../database/shard.ts'
import { loadLexer } from '../../sql/syntax/parser.ts'
import { isName, type Token, TokenCursor } from '../../sql/syntax/tokens.ts'
import { ask, engineOf } from '../connections.ts'
import { type ColumnAction, columnId, readColumnActions, readDrops } from '../ddl/columns.ts'
import { type NewIndex, readIndex } from '../ddl/indexes.ts'
import { predictValues, type TableBefore } from '../ddl/new-values.ts'
import type { Draft } from '../draft.ts'
import { logicalName, physicalName } from '../names.ts'

/** Columns are given by their `columnId`. */
export interface ChangedRows {
  /** The columns whose values are known beforehand. */
  readonly known: readonly string[]
  /** The columns of Postgres that remain `citext`. */
  readonly caseless: readonly string[]
  /** The columns of Postgres that will have a nondeterministic collation. */
  readonly nondeterministic: readonly string[]
  /** The select list of a row, if the statement changes values. */
  readonly outputs?: string
  /** The existing unique indexes whose values change. */
  readonly indexes: readonly NewIndex[]
}

type Parse = (text: string) => TokenCursor

/** Postgres does not let the base of a generated column change, so only MySQL's are read. */
async function readDefinitions(
  shard: Shard,
  table: string,
): Promise<{ unique: string[]; generated: string[] }> {
  if (shard.dialect.name === 'mysql') {
    const [shown] = await ask(shard, `SHOW CREATE TABLE ${shard.dialect.quote(table)}`)
    const text = textOf(shown?.['Create Table'])
    return {
      unique: text.match(/(?<=^ {2})(UNIQUE|PRIMARY) KEY .*\)/gm) ?? [],
      generated: text.match(/(?<=^ {2}).* GENERATED ALWAYS AS \(.*\) (?=STORED|VIRTUAL)/gm) ?? [],
    }
  }
  const select =
    'SELECT pg_get_indexdef(indexrelid) AS ddl FROM pg_index WHERE indisunique AND indrelid = to_regclass(quote_ident(?))'
  const { rows } = await shard.run(shard.sql(select, table))
  return { unique: rows.map(({ ddl }) => textOf(ddl)), generated: [] }
}

async function readDefaultCollation(shard: Shard, table: string): Promise<string> {
  if (shard.dialect.name !== 'mysql') return ''
  const select =
    'SELECT table_collation AS name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?'
  return textOf((await shard.run(shard.sql(select, table))).rows[0]?.name ?? '')
}

/** MySQL hashes a text under its collation, so this concerns only Postgres. */
async function readComparisons(
  shard: Shard,
  columns: readonly Column[],
  actions: readonly ColumnAction[],
): Promise<Pick<ChangedRows, 'caseless' | 'nondeterministic'>> {
  if (shard.dialect.name !== 'postgres') return { caseless: [], nondeterministic: [] }
  const retyped = actions.filter(({ isNew, keywords }) => !isNew && keywords[0] !== 'expression')
  const kept = columns.filter(({ name }) => !retyped.some((action) => action.name === name))
  const nondeterministic = kept.filter(({ isLoose }) => isLoose).map(({ name }) => name)
  const select =
    'SELECT 1 FROM pg_collation WHERE oid = to_regcollation(?) AND NOT collisdeterministic'
  for (const { name, keywords, items } of actions) {
    const at = keywords.indexOf('collate') + 1
    if (at === 0) continue
    const collation = items.slice(at, at + (keywords[at + 1] === '.' ? 3 : 1)).join('')
    if ((await shard.run(shard.sql(select, collation))).rows.length > 0) nondeterministic.push(name)
  }
  return {
    caseless: kept.filter(({ type }) => type.endsWith('citext')).map(({ name }) => name),
    nondeterministic,
  }
}

const findUses = (sql: TokenCursor, ids: readonly string[]): Token[] =>
  sql.tokens.filter((token) => isName(token) && ids.includes(columnId(sql, token.value)))

/** Adds the generated columns whose bases are in `values`. One can refer only to those before it. */
function addDerivedValues(
  values: Map<string, string>,
  definitions: readonly string[],
  table: TableBefore,
  parse: Parse,
): void {
  for (const definition of definitions) {
    const addition = parse(`ALTER TABLE t ADD ${definition}`)
    for (const [id, value] of predictValues(addition, { ...table, columns: [] })) {
      // The server quotes the columns, and so they differ from functions of the same name.
      const uses = findUses(parse(value), [...values.keys()]).filter(
        ({ type }) => type === 'quoted',
      )
      const replace = (text: string, { start, end, value: name }: Token): string =>
        `${text.slice(0, start)}(${values.get(columnId(addition, name))})${text.slice(end)}`
      if (uses.length > 0 && !values.has(id)) values.set(id, uses.reduceRight(replace, value))
    }
  }
}

/** @param cursor returns a cursor at the start of the statement. */
export async function predictRows(
  { set, home }: Draft,
  cursor: () => TokenCursor,
  table: string,
): Promise<ChangedRows> {
  const { dialect } = home
  const sql = cursor()
  const idOf = (name: string): string => columnId(sql, name)
  const lexer = await loadLexer(engineOf(set))
  const parse: Parse = (text) => new TokenCursor({ text, tokens: lexer.scan(text) }, engineOf(set))
  const actions = readColumnActions(cursor())
  const dropped = readDrops(cursor())
  const columns = (await home.read(findColumns(home, table))).filter(
    ({ name }) => !dropped.columns.includes(idOf(name)),
  )
  const before = { dialect, columns, defaultCollation: await readDefaultCollation(home, table) }
  const values = predictValues(cursor(), before)
  const present = columns.map(({ name }) => idOf(name))
  const comparisons = await readComparisons(home, columns, actions)
  const recollated = comparisons.nondeterministic.filter((id) =>
    columns.some(({ name, isLoose }) => name === id && !isLoose),
  )
  if (values.size + dropped.columns.length + recollated.length === 0 || columns.length === 0)
    return { ...comparisons, known: present, indexes: [] }

  // An expression over a column that the same statement adds cannot be evaluated yet.
  const added = actions.map(({ name }) => idOf(name)).filter((id) => !present.includes(id))
  for (const [id, value] of values)
    if (
      findUses(
        parse(value),
        added.filter((other) => other !== id),
      ).length > 0
    )
      values.delete(id)
  const { unique, generated } = await readDefinitions(home, table)
  addDerivedValues(values, generated, before, parse)

  const droppedNames = dropped.indexes.flatMap((name) => [
    name,
    idOf(physicalName(name, logicalName(set, table), table)),
  ])
  // Postgres drops an index with any of its columns. MySQL keeps it for the others.
  const isDropped = (index: TokenCursor): boolean =>
    droppedNames.includes(
      index.at('primary') ? 'primary' : idOf(index.peek(sql.isPostgres ? 3 : 2).value),
    ) ||
    (sql.isPostgres && findUses(index, dropped.columns).length > 0)
  const removed = dropped.columns.filter((id) => !added.includes(id))
  const indexes = unique
    .map(parse)
    .filter(
      (index) =>
        !isDropped(index) &&
        findUses(index, [...values.keys(), ...removed, ...recollated]).length > 0,
    )
    .flatMap(readIndex)
    .map((index) => ({
      ...index,
      parts: index.parts.filter(({ column = '' }) => !removed.includes(column)),
    }))
    .filter(({ parts }) => parts.length > 0)
  const known = [...new Set([...present, ...values.keys()])]
  const outputs = known.map(
    (id) => `${values.get(id) ?? dialect.quote(id)} AS ${dialect.quote(id)}`,
  )
  return { ...comparisons, known, indexes, outputs: outputs.join(', ') }
}
