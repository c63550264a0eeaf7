/**
 * EXPLAIN in a session, and the sessions behind `shards().explain()`.
 */

import type { RoutedCall } from '../routing/call.ts'
import { resolveCall, withRoute } from '../routing/execute.ts'
import { executeExplain, explainRoute } from '../routing/explain/explain.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { missingValueError, unsupportedSql } from '../sql/refusal.ts'
import type { ExplainClause, ParsedStatement, Query, Write } from '../sql/syntax/tree.ts'
import { lastValueError, requireDefault, StatementAccess } from './access/access.ts'
import { factsOf } from './statement-facts.ts'
import type { SessionState } from './transaction.ts'

const isQueryOrWrite = (statement: ParsedStatement): statement is ParsedStatement<Query | Write> =>
  'order' in statement.tree || 'table' in statement.tree

async function resolve(
  session: SessionState,
  request: SqlRequest,
  isAnalyze: boolean,
): Promise<{ readonly call: RoutedCall; readonly access: StatementAccess }> {
  const { parser, open } = session.context
  const [statement, ...others] = (await parser())(request.text)
  if (!statement || others.length > 0 || !isQueryOrWrite(statement))
    throw unsupportedSql(
      'Only one query or write has a plan',
      'Pass a SELECT, INSERT, UPDATE or DELETE',
    )
  const facts = factsOf(statement)
  if (request.values.length < facts.valueCount) throw missingValueError(request.values.length)
  if (facts.effect === 'last value' && !session.transaction?.lastWriter) throw lastValueError(facts)
  if (facts.effect && facts.tables.length === 0 && isAnalyze)
    throw unsupportedSql(
      `EXPLAIN ANALYZE would call ${facts.calls[0]?.name}(), which depends on its connection`,
      'Leave out ANALYZE',
    )
  const access = new StatementAccess(session, await open(), facts)
  return { access, call: await resolveCall(access, statement, request) }
}

export async function explainInSession(
  session: SessionState,
  clause: ExplainClause,
  request: SqlRequest,
): Promise<SqlResult> {
  if (session.transaction?.progress.migration)
    throw unsupportedSql('EXPLAIN cannot run in a migration', 'Run it after the commit')
  const explain = { ...clause, prefix: request.text.slice(0, clause.end) }
  const explained = { ...request, text: request.text.slice(clause.end) }
  const { call, access } = await resolve(session, explained, clause.isAnalyze)
  return access.run(() => withRoute(call, (fresh, route) => executeExplain(fresh, route, explain)))
}

/** @returns a result whose only row is the `StatementPlan`. */
export async function planInSession(
  session: SessionState,
  request: SqlRequest,
): Promise<SqlResult> {
  const { context } = session
  const resolved = await resolve(session, request, false)
  const plan = await withRoute(resolved.call, (call, route) => {
    if (route.kind === 'unsharded' && (route.isWrite || call.plan.locking.length > 0))
      requireDefault(context, 'A table that is not sharded')
    return explainRoute(call, route)
  })
  return context.client.withRows(context.client.empty('EXPLAIN'), [plan])
}
