/** Statements other than queries and writes. A form that the tree cannot describe is `other`. */
import { unsupportedSql } from '../refusal.ts'
import { keywords, type TokenCursor } from './tokens.ts'
import type { Command, ExplainClause, Setting, Span, TransactionControl } from './tree.ts'

type Control = Omit<TransactionControl, 'kind' | keyof Span>

const ddl = keywords('create alter drop truncate rename comment grant revoke')
const queries = keywords('select insert replace update delete with')
const levels = ['serializable', 'repeatable read', 'read committed', 'read uncommitted']

function readModes(sql: TokenCursor): Omit<Control, 'action'> {
  const modes: { isolation?: string; readOnly?: boolean } = {}
  for (;;) {
    if (sql.take('isolation', 'level'))
      modes.isolation = levels.find((level) => sql.take(...level.split(' '))) ?? sql.fail()
    else if (sql.take('read', 'only')) modes.readOnly = true
    else if (sql.take('read', 'write')) modes.readOnly = false
    else {
      const wasIgnored =
        sql.takeAny(',', 'not', 'deferrable') || sql.take('with', 'consistent', 'snapshot')
      if (!wasIgnored) return modes
    }
  }
}

function readControl(sql: TokenCursor): Control | undefined {
  if (sql.take('set', 'transaction')) return { action: 'set', ...readModes(sql) }
  for (const scope of sql.isPostgres ? ['local', 'session'] : [])
    if (sql.take('set', scope, 'transaction')) return { action: 'set', ...readModes(sql) }
  if (sql.take('savepoint')) return { action: 'savepoint', savepoint: sql.name().name }
  if (sql.take('release', 'savepoint') || sql.take('release'))
    return { action: 'release', savepoint: sql.name().name }
  const synonyms = sql.isPostgres ? ['end', 'abort'] : []
  const keyword = sql.take('start', 'transaction')
    ? 'begin'
    : sql.takeAny('begin', 'commit', 'rollback', ...synonyms)
  if (!keyword) return undefined
  sql.takeAny('work', 'transaction')
  if (keyword === 'begin') return { action: keyword, ...readModes(sql) }
  if (keyword === 'rollback' && (sql.take('to', 'savepoint') || sql.take('to')))
    return { action: 'rollback to', savepoint: sql.name().name }
  sql.take('and', 'no', 'chain')
  return { action: keyword === 'commit' || keyword === 'end' ? 'commit' : 'rollback' }
}

function modeNames(sql: TokenCursor, prefix: string): string[] {
  return Object.keys(readModes(sql)).map(
    (mode) => `${prefix}transaction_${mode === 'readOnly' ? 'read_only' : mode}`,
  )
}

function postgresNames(sql: TokenCursor): string[] {
  sql.skipAny('session', 'local')
  if (sql.take('characteristics', 'as', 'transaction')) return modeNames(sql, 'default_')
  if (sql.take('time', 'zone')) return ['timezone']
  if (sql.take('authorization')) return ['session_authorization']
  if (sql.take('all')) return ['all']
  const name = sql
    .path()
    .map(({ name }) => name.toLowerCase())
    .join('.')
  if (name === 'schema') return ['search_path']
  if (name === 'names') return ['client_encoding']
  return [name]
}

/** The variables that a SET assigns, or `undefined` if it reaches beyond the session. */
function mysqlNames(sql: TokenCursor): string[] | undefined {
  if (sql.take('session', 'transaction')) return modeNames(sql, '')
  const names = sql.list(() => {
    sql.takeAny('session', 'local')
    const name = sql
      .next()
      .value.toLowerCase()
      .replace(/^@@(session\.|local\.)?/, '')
    while (!sql.isDone && !sql.at(',')) sql.skip()
    return name
  })
  const isBeyondSession = /^(global|persist|persist_only|password|statement|default|resource)\b/
  return names.some((name) => isBeyondSession.test(name)) ? undefined : names
}

const lexingSettings = {
  postgres: { name: 'standard_conforming_strings', values: /^(of|f|n|0)/i },
  mysql: {
    name: 'sql_mode',
    values: /ansi|no_backslash_escapes|oracle|mssql|postgresql|db2|maxdb/i,
  },
}

/** The server must divide a text into the same tokens as the parser. */
function requireSameLexing(sql: TokenCursor, names: readonly string[]): void {
  const { name, values } = lexingSettings[sql.isPostgres ? 'postgres' : 'mysql']
  if (names.includes(name) && sql.tokens.some(({ value }) => values.test(value)))
    throw unsupportedSql(
      `This value of ${name} changes the meaning of quotes or backslashes`,
      'Keep the default for connections of the pool',
    )
}

function commandKind(sql: TokenCursor, keyword: string): Command['kind'] {
  // Migration files wrap DDL in DO blocks.
  if (ddl.has(keyword) || (sql.isPostgres && keyword === 'do')) return 'ddl'
  const isShow = keyword === 'show' || keyword === 'describe' || keyword === 'desc'
  return isShow && !sql.tokens.some(({ key }) => queries.has(key)) ? 'show' : 'other'
}

function atStatement(sql: TokenCursor): boolean {
  let ahead = 0
  while (sql.peek(ahead).key === '(') ahead += 1
  const { key } = sql.peek(ahead)
  return queries.has(key) || key === 'values'
}

function readPostgresOptions(sql: TokenCursor): Omit<ExplainClause, 'end'> {
  if (!sql.at('(') || atStatement(sql)) {
    const words = sql.skipAny('analyze', 'analyse', 'verbose')
    return { isAnalyze: words.some((word) => word !== 'verbose'), format: undefined }
  }
  const options = sql.group(() => {
    const { key, value } = sql.next()
    const words = []
    while (!sql.atAny(',', ')')) words.push(sql.next().value.toLowerCase())
    // A quoted name can have escapes, and so counts as ANALYZE.
    return { name: key || (value === 'format' ? value : 'analyze'), argument: words.join('') }
  })
  return {
    isAnalyze: options.some(
      ({ name, argument }) => /^analy[sz]e$/.test(name) && !/^(false|off|0)$/.test(argument),
    ),
    format: options.findLast(({ name }) => name === 'format')?.argument,
  }
}

function readMysqlOptions(sql: TokenCursor, keyword: string): Omit<ExplainClause, 'end'> {
  const words = [keyword, ...sql.skipAny('analyze', 'extended', 'partitions')]
  const format = sql.take('format', '=') ? sql.next().value.toLowerCase() : undefined
  return { isAnalyze: words.includes('analyze'), format }
}

/** `undefined` unless a query or write follows. */
function readExplain(sql: TokenCursor): ExplainClause | undefined {
  const offset = sql.start
  const keyword = sql.takeAny('explain', ...(sql.isPostgres ? [] : ['describe', 'desc', 'analyze']))
  if (keyword === undefined) return undefined
  const options = sql.isPostgres ? readPostgresOptions(sql) : readMysqlOptions(sql, keyword)
  return atStatement(sql) ? { ...options, end: sql.start - offset } : undefined
}

/** Tries EXPLAIN, transaction control and SET in turn. Any other statement is classified by its first word. */
export function readCommand(sql: TokenCursor): TransactionControl | Setting | Command {
  const span = { start: sql.start, end: sql.text.length }
  const keyword = sql.peek().key
  const explain = readExplain(sql)
  if (explain) return { kind: 'other', ...span, keyword, explain }
  sql.position = 0
  const control = readControl(sql)
  if (control && sql.isDone) return { kind: 'transaction', ...span, ...control }
  if (!control && (sql.take('set') || (sql.isPostgres && sql.take('reset')))) {
    const isLocal = sql.isPostgres && sql.atAny('local', 'constraints')
    const names = sql.isPostgres ? postgresNames(sql) : mysqlNames(sql)
    requireSameLexing(sql, names ?? [])
    const readsTables = sql.tokens.some(({ key }) => key === 'from' || key === 'table')
    if (names && !readsTables) return { kind: 'setting', ...span, names, isLocal }
  }
  return { kind: commandKind(sql, keyword), ...span, keyword }
}
