/**
 * The statements of the history, which are the migrations that build empty databases before their first start (`state.ts`).
 *
 * Queries and writes run only in the history's home database. DDL runs in every database, for unsharded tables too, because
 * a later statement may rename such a table to a sharded one or refer to it. `history.names` collects those tables, so that
 * `end.ts` can drop them outside the home. A statement changes only where table shards need their physical names.
 */
import { textLiteral } from '../../database/literals.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { loadLexer } from '../../sql/syntax/parser.ts'
import { render } from '../../sql/syntax/render.ts'
import {
  isName,
  keywords,
  type Token,
  TokenCursor,
  type TokenizedStatement,
} from '../../sql/syntax/tokens.ts'
import type { SqlStatement } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { engineOf } from '../connections.ts'
import { type DdlContext, edited, firstTableEdits, type PhysicalDdl } from '../ddl/context.ts'
import { expandDoBlock } from '../ddl/do-block.ts'
import { expandDdl } from '../ddl/expand.ts'
import type { Draft } from '../draft.ts'
import type { History, Step } from '../journal.ts'
import { readDdlContext } from '../schema.ts'
import { expandRename } from './renames.ts'
import { isShared, readRelations, wordsIn } from './state.ts'

const schemaVerbs = keywords('create alter drop comment grant revoke execute')
const writeVerbs = keywords('insert merge select execute perform call')
const dataVerbs = {
  postgres: keywords('select with insert update delete merge call lock analyze refresh'),
  mysql: keywords('select with insert replace update delete'),
}

/** Whether a statement that has no route on shards can run in the history, inside its transaction. */
export const isDataVerb = (set: ShardSet, verb = ''): boolean =>
  dataVerbs[engineOf(set)].has(verb.toLowerCase())

/** @param tree if the parser understands the statement. */
export async function sendToHistory(
  { set, home }: Draft,
  request: SqlRequest,
  tree?: SqlStatement,
): Promise<SqlResult> {
  if (set.tableShards.size === 0) return home.send(request)
  const tokens = (await loadLexer(engineOf(set))).scan(request.text)
  const named = (tree ? descendants(tree) : []).flatMap((node) =>
    node.kind === 'table' ? [node.name.start, node.alias?.start] : [],
  )
  const edits = firstTableEdits({ definition: set, dialect: home.dialect }, tokens, named)
  return home.send({ ...request, text: render({ ...request, parameters: [] }, [], edits).text })
}

/** To the expansion, only tables with table shards differ from those of one database. */
function historyContext(context: DdlContext): DdlContext {
  const { tableShards } = context.definition
  const split = [...tableShards.values()]
  const definition = {
    ...context.definition,
    logicalTables: new Map(split.map(({ table }) => [table, []])),
    tables: new Map(split.flatMap(({ names }) => names.map((name) => [name, []] as const))),
    broadcast: [],
  }
  return { ...context, definition, isHistory: true }
}

/** Also the words in the body of a DO block, and in its dynamic SQL. */
function wordsOf({ tokens }: TokenizedStatement): string[] {
  if (tokens[0]?.key !== 'do') return tokens.filter(isName).map(({ value }) => value)
  return tokens.flatMap(({ value }) => wordsIn(value)).flatMap((word) => [word, word.toLowerCase()])
}

/** A block that only reads and writes rows runs in one database. */
async function expandBlock(
  context: DdlContext,
  sql: TokenCursor,
  words: readonly string[],
): Promise<{ expanded: PhysicalDdl[]; isData: boolean }> {
  const isData = !words.some((word) => schemaVerbs.has(word))
  if (!words.some((word) => context.definition.tableShards.has(word)))
    return { isData, expanded: [{ on: 'default', text: edited(sql) }] }
  const lexer = await loadLexer('postgres')
  if (!isData) return { isData, expanded: expandDoBlock(context, sql, lexer) }
  const { value: text, start, end } = sql.tokens.find(({ type }) => type === 'string') as Token
  const body = render({ text, parameters: [] }, [], firstTableEdits(context, lexer.scan(text)))
  const edit = { start, end, text: textLiteral(context.dialect, body.text) }
  return { isData, expanded: [{ on: 'default', text: edited(sql, [edit]) }] }
}

/** The part of a draft that the history needs. It updates `history`. */
export type HistoryDraft = Pick<Draft, 'set' | 'home' | 'members' | 'settings' | 'history'>

/** DO blocks and CREATE TABLE AS can write rows. Only those of the first database count. */
function emptyingSql(
  { set, home: { dialect } }: HistoryDraft,
  { names }: History,
  table: string | undefined,
): string {
  if (table !== undefined) return `DELETE FROM ${dialect.quote(table)}`
  const all = [...names, ...set.tables.keys(), ...set.broadcast]
  const body = `BEGIN EXECUTE coalesce((SELECT 'TRUNCATE ' || string_agg(oid::regclass::text, ', ') FROM pg_class
    WHERE relkind IN ('r', 'p') AND pg_table_is_visible(oid) AND relname = ANY (ARRAY[${all.map((name) => textLiteral(dialect, name))}])), '');
    END`
  return `DO ${textLiteral(dialect, body)}`
}

/**
 * Also notes the names that the statement may create.
 * @returns `undefined` if it names a table that the history has not created. Such a table can be missing in the other
 * databases, or have rows there, so the statement follows the usual rules.
 */
export async function planInHistory(
  draft: HistoryDraft,
  history: History,
  ddl: TokenizedStatement,
): Promise<Step[] | undefined> {
  const { set, home, members, settings } = draft
  const context = historyContext(await readDdlContext(set, home))
  const sql = new TokenCursor(ddl, engineOf(set))
  const words = wordsOf(ddl)
  const isBlock = sql.at('do')
  let expanded: PhysicalDdl[]
  if (isBlock) {
    const block = await expandBlock(context, sql, words)
    expanded = block.expanded
    if (block.isData) return expanded.map(({ text }) => ({ text, settings, only: history.home }))
  } else {
    expanded = (await expandRename(context, home, ddl)) ?? expandDdl(context, sql)
  }

  const { table } = expanded[0] ?? {}
  const named = table === undefined ? words : [...words, table]
  const relations = (await Promise.all(members.map(readRelations))).flat()
  const existing = new Set(relations.map(({ name }) => name))
  const created = history.names.filter((name) => existing.has(name))
  const isForeign = (name: string): boolean =>
    existing.has(name) && !created.includes(name) && !isShared(set, name)
  const isInOtherSchema = ddl.tokens.some(
    ({ value }, at) =>
      value === table &&
      ddl.tokens[at - 1]?.key === '.' &&
      !context.schemas.includes(ddl.tokens[at - 2]?.value ?? ''),
  )
  const hasTables = isBlock || expanded.some(({ on }) => on === 'default')
  if (hasTables && (isInOtherSchema || named.some(isForeign))) return undefined

  // Any unknown word may be the name of a new table. The next statement keeps only those that have come to exist.
  const added = words.filter((word) => !existing.has(word) && !isShared(set, word))
  draft.history = { ...history, names: [...new Set([...created, ...added])] }
  const isNeeded = isShared(set, table ?? '') || words.some((word) => set.logicalTables.has(word))
  // The text for the default database runs everywhere, so the shorter text for the others is not needed beside it.
  const hasDefaultText = expanded.some(({ on }) => on === 'default')
  const steps = expanded
    .filter(({ on }) => on !== 'others' || !hasDefaultText)
    .map(
      ({ on, text, table, index }): Step => ({
        text,
        table,
        index,
        settings,
        except: on === 'others' ? history.home : undefined,
        isOptional: (on === 'default' && !isNeeded) || undefined,
      }),
    )
  const createsTable =
    ddl.tokens[0]?.key === 'create' && table !== undefined && !existing.has(table)
  const hasQuery = ddl.tokens.some(({ key }) => key === 'select' || key === 'values')
  const mayWrite = isBlock ? words.some((word) => writeVerbs.has(word)) : createsTable && hasQuery
  if (!mayWrite) return steps
  const text = emptyingSql(draft, draft.history, isBlock ? undefined : table)
  return [...steps, { text, except: history.home, isOptional: true }]
}
