/**
 * Builds syntax trees from tokens. Rewriting by position needs the end of each expression, which libpg-query's own tree lacks.
 * The grammar must consume every token, so it loses nothing of a statement that it accepts.
 */
import { LRUCache } from 'lru-cache'
import { type CondensedStatement, tokenizeCondensed } from '../bulk/condensed.ts'
import { type Gap, outlineOf } from '../bulk/gaps.ts'
import { type GapContext, readGap } from '../bulk/lazy-rows.ts'
import { countRoughTokens } from '../bulk/scanner.ts'
import type { List } from '../list.ts'
import { unsupportedSql } from '../refusal.ts'
import { readCommand } from './commands.ts'
import { readExpression } from './expressions.ts'
import { mysqlLexer } from './mysql-tokens.ts'
import { loadPostgresLexer } from './postgres-tokens.ts'
import { type Reader, readItem } from './reader.ts'
import {
  keywords,
  type Lexer,
  type SqlDialect,
  TokenCursor,
  type TokenizedStatement,
} from './tokens.ts'
import type { Expression, Parameter, Parse, ParsedStatement, Query, Row, Write } from './tree.ts'
import { descendants } from './walk.ts'
import { readQueryOrWrite } from './writes.ts'

/** The default of MySQL's `max_allowed_packet`. */
const textLengthMax = 64 * 2 ** 20
/** The tokens and trees of so many fit into a heap of 256 MB. The rows in gaps do not count. */
const tokensMax = 1_000_000
const statementsMax = 100_000
/** A shorter text is parsed whole, since its tree is small and may be used again. */
const condensedLengthMin = 65_536
const cacheBytesMax = 32 * 2 ** 20
/** An estimate that includes the plans which callers keep for a tree. */
const bytesPerToken = 300
const bytesPerParameter = 64
const dataKeywords = keywords('select values with ( insert replace update delete')

class StatementReader extends TokenCursor implements Reader {
  readonly parameters: Parameter[] = []

  expression(above?: number): Expression {
    return this.nested(() => readExpression(this, above))
  }

  queryOrWrite(): Query | Write {
    return this.nested(() => readQueryOrWrite(this))
  }

  omittedRows(): List<Row> | undefined {
    return undefined
  }
}

/** Only holds what the rows need, so that the tree does not keep the tokens. */
function gapContext(
  text: string,
  parameters: Parameter[],
  dialect: SqlDialect,
  lexer: Lexer,
): GapContext {
  return {
    text,
    parameters,
    lexer,
    isPostgres: dialect === 'postgres',
    parseCell(tokens) {
      const sql = new StatementReader({ text, tokens }, dialect)
      const cell = readItem(sql)
      return sql.isDone ? cell : sql.fail()
    },
  }
}

class CondensedReader extends StatementReader {
  readonly #gaps: CondensedStatement['gaps']
  readonly #context: GapContext

  constructor(statement: CondensedStatement, dialect: SqlDialect, lexer: Lexer) {
    super(statement, dialect)
    this.#gaps = statement.gaps
    this.#context = gapContext(this.text, this.parameters, dialect, lexer)
  }

  override omittedRows(): List<Row> | undefined {
    const gap = this.#gaps.get(this.end)
    return gap && readGap(this.#context, gap)
  }
}

export const parseStatement = (
  statement: TokenizedStatement,
  dialect: SqlDialect,
): ParsedStatement => readStatement(new StatementReader(statement, dialect))

function readStatement(sql: StatementReader): ParsedStatement {
  if (dataKeywords.has(sql.peek().key)) {
    const tree = sql.queryOrWrite()
    return sql.isDone ? { text: sql.text, tree, parameters: sql.parameters } : sql.fail()
  }
  const offset = sql.start
  const text = sql.text.slice(offset)
  const parameters = sql.tokens
    .filter(({ type }) => type === 'parameter')
    .map(
      ({ value, start, end }): Parameter => ({
        kind: 'parameter',
        index: Number(value),
        start: start - offset,
        end: end - offset,
      }),
    )
  return { text, tree: { ...readCommand(sql), start: 0, end: text.length }, parameters }
}

export async function loadLexer(dialect: SqlDialect): Promise<Lexer> {
  return dialect === 'postgres' ? await loadPostgresLexer() : mysqlLexer
}

const parsers: Partial<Record<SqlDialect, Parse>> = {}

interface Parsed {
  readonly statements: readonly ParsedStatement[]
  readonly tokenCount: number
}

const sum = (counts: readonly number[]): number => counts.reduce((total, one) => total + one, 0)
const countTokens = (tokenized: readonly TokenizedStatement[]): number =>
  sum(tokenized.map(({ tokens }) => tokens.length))

function parseWhole(text: string, dialect: SqlDialect, lexer: Lexer): Parsed {
  const tokenized = lexer.tokenize(text)
  const statements = tokenized.map((statement) => parseStatement(statement, dialect))
  return { statements, tokenCount: countTokens(tokenized) }
}

const countOmittedRows = ({ tree }: ParsedStatement): number =>
  sum(
    descendants(tree).map((node) =>
      node.kind === 'insert' && node.source?.kind === 'values'
        ? node.source.rows.length - node.source.samples.length
        : 0,
    ),
  )

/** `undefined` unless the lexer and the grammar confirm that each gap follows a row of an INSERT. */
function parseCondensed(
  text: string,
  gaps: readonly Gap[],
  dialect: SqlDialect,
  lexer: Lexer,
): Parsed | undefined {
  const tokenized = tokenizeCondensed(lexer, text, gaps)
  const statements = tokenized.map((statement) =>
    readStatement(new CondensedReader(statement, dialect, lexer)),
  )
  const isConfirmed =
    sum(statements.map(countOmittedRows)) === sum(gaps.map(({ bounds }) => bounds.length / 2))
  return isConfirmed ? { statements, tokenCount: countTokens(tokenized) } : undefined
}

function requireFewTokens(count: number): void {
  if (count <= tokensMax) return
  throw unsupportedSql(
    `The SQL has more than ${tokensMax} words, values and signs outside of the rows of INSERT … VALUES`,
    'Split it into several calls, or pass a long list as one array or JSON parameter',
  )
}

function parseText(text: string, dialect: SqlDialect, lexer: Lexer): Parsed {
  if (text.length < condensedLengthMin) return parseWhole(text, dialect, lexer)
  if (text.length > textLengthMax)
    throw unsupportedSql(
      `The SQL has ${text.length} characters, and the limit is ${textLengthMax}`,
      'Pass large values as parameters, or send fewer rows at a time',
    )
  const isPostgres = dialect === 'postgres'
  const { gaps, tokenCount, semicolonCount } = outlineOf(text, isPostgres, tokensMax)
  requireFewTokens(tokenCount)
  if (semicolonCount > statementsMax)
    throw unsupportedSql(
      `The SQL has more than ${statementsMax} statements`,
      'Split it into several calls',
    )
  if (gaps.length === 0) return parseWhole(text, dialect, lexer)
  // Postgres's lexer refuses a NUL, also in a string.
  const canCondense = !isPostgres || !text.includes('\0')
  const condensed = canCondense && parseCondensed(text, gaps, dialect, lexer)
  if (condensed) return condensed
  requireFewTokens(countRoughTokens(text, isPostgres))
  return parseWhole(text, dialect, lexer)
}

function cachedParser(dialect: SqlDialect, lexer: Lexer): Parse {
  const cache = new LRUCache<string, readonly ParsedStatement[]>({
    maxSize: cacheBytesMax,
    maxEntrySize: cacheBytesMax / 8,
  })
  return (text) => {
    const cached = cache.get(text)
    if (cached) return cached
    const { statements, tokenCount } = parseText(text, dialect, lexer)
    const parameterCount = sum(statements.map(({ parameters }) => parameters.length))
    const treeBytes = bytesPerToken * (tokenCount + 1) + bytesPerParameter * parameterCount
    cache.set(text, statements, { size: 4 * text.length + treeBytes })
    return statements
  }
}

/** MySQL's parameters are numbered from 0 in each statement. */
export async function loadParser(dialect: SqlDialect): Promise<Parse> {
  parsers[dialect] ??= cachedParser(dialect, await loadLexer(dialect))
  return parsers[dialect]
}

/** `undefined` until `loadParser` has resolved. */
export const loadedParser = (dialect: SqlDialect): Parse | undefined => parsers[dialect]
