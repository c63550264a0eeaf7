/** Expands the DDL inside a DO block, with which Drizzle and Sequelize ignore objects that exist already. */
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Lexer } from '../../sql/syntax/tokens.ts'
import { isName, keywords, type Token, TokenCursor } from '../../sql/syntax/tokens.ts'
import type { Span } from '../../sql/syntax/tree.ts'
import { type DdlContext, type ExpandedDdl, edited, type PhysicalDdl } from './context.ts'
import { expandDdl } from './expand.ts'

const verbs = keywords('create alter drop truncate comment grant revoke')
const beforeStatement = keywords('begin then else loop ;')
const effects = keywords('execute call perform insert update delete merge commit rollback do')

function requireControlFlow({ definition }: DdlContext, token: Token): void {
  const { logicalTables, tableShards } = definition
  if (effects.has(token.key) || (isName(token) ? logicalTables : tableShards).has(token.value))
    throw unsupportedSql(
      `A DO block that uses "${token.value}" outside DDL cannot be expanded to the shards`,
      'Write its statements without the block, or run it with each()',
    )
}

export function expandDoBlock(
  context: DdlContext,
  outer: TokenCursor,
  lexer: Lexer,
): PhysicalDdl[] {
  outer.expect('do')
  outer.take('language', 'plpgsql')
  const { type, value: text } = outer.next()
  outer.take('language', 'plpgsql')
  if (type !== 'string' || !outer.isDone) outer.fail()
  const body = new TokenCursor({ text, tokens: lexer.scan(text) }, 'postgres')
  const inner: (Span & ExpandedDdl)[] = []
  while (!body.isDone) {
    const { start, position } = body
    if (verbs.has(body.peek().key) && beforeStatement.has(body.peek(-1).key)) {
      while (!body.at(';')) body.skip()
      const ddl = { text, tokens: body.tokens.slice(position, body.position) }
      const expanded = expandDdl(context, new TokenCursor(ddl, 'postgres'))
      inner.push({ start, end: body.end, ddl, expanded })
    } else requireControlFlow(context, body.next())
  }
  const blockFor = (on: PhysicalDdl['on']) => {
    const edits = inner.map(({ expanded, start, end }) => {
      const texts = expanded
        .filter((ddl) => ddl.on === on || ddl.on === 'all')
        .map((ddl) => ddl.text)
      return { start, end, text: texts.join('; ') || 'NULL' }
    })
    return { on, inner, text: `DO E'${edited(body, edits).replace(/['\\]/g, '$&$&')}'` }
  }
  const places = inner.flatMap(({ expanded }) => expanded.map(({ on }) => on))
  if (places.every((on) => on === 'default')) return [blockFor('default')]
  return places.every((on) => on === 'all')
    ? [blockFor('all')]
    : [blockFor('default'), blockFor('others')]
}
