/**
 * Builds syntax trees from tokens. Rewriting by position needs the end of each expression, which libpg-query's own tree lacks.
 * The grammar must consume every token, so it loses nothing of a statement that it accepts.
 */
import { LRUCache } from 'lru-cache'
import { unsupportedSql } from '../refusal.ts'
import { readCommand } from './commands.ts'
import { readExpression } from './expressions.ts'
import { mysqlLexer } from './mysql-tokens.ts'
import { loadPostgresLexer } from './postgres-tokens.ts'
import type { Reader } from './reader.ts'
import {
  keywords,
  type Lexer,
  type SqlDialect,
  TokenCursor,
  type TokenizedStatement,
} from './tokens.ts'
import type { Expression, Parameter, Parse, ParsedStatement, Query, Write } from './tree.ts'
import { readQueryOrWrite } from './writes.ts'

const textLengthMax = 16 * 2 ** 20
const cacheBytesMax = 32 * 2 ** 20
/** An estimate that includes the plans which callers keep for a tree. */
const bytesPerToken = 300
const dataKeywords = keywords('select values with ( insert replace update delete')

class StatementReader extends TokenCursor implements Reader {
  readonly parameters: Parameter[] = []

  expression(above?: number): Expression {
    return this.nested(() => readExpression(this, above))
  }

  queryOrWrite(): Query | Write {
    return this.nested(() => readQueryOrWrite(this))
  }
}

export function parseStatement(
  statement: TokenizedStatement,
  dialect: SqlDialect,
): ParsedStatement {
  const sql = new StatementReader(statement, dialect)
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

function cachedParser(dialect: SqlDialect, lexer: Lexer): Parse {
  const cache = new LRUCache<string, readonly ParsedStatement[]>({
    maxSize: cacheBytesMax,
    maxEntrySize: cacheBytesMax / 8,
  })
  return (text) => {
    const cached = cache.get(text)
    if (cached) return cached
    if (text.length > textLengthMax)
      throw unsupportedSql(
        `The SQL has ${text.length} characters, and the limit is ${textLengthMax}`,
        'Pass large values as parameters, or send fewer rows at a time',
      )
    const tokenized = lexer.tokenize(text)
    const statements = tokenized.map((statement) => parseStatement(statement, dialect))
    const tokenCount = tokenized.reduce((sum, { tokens }) => sum + tokens.length, 1)
    cache.set(text, statements, { size: 4 * text.length + bytesPerToken * tokenCount })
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
