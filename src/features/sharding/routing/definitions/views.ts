/**
 * Resolves the views of a statement. Those over sharded tables are replaced by their definitions, which are read for each call,
 * because a view can be replaced, and Postgres prints it for the session's search path.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { QueryCatalog } from '../../query/logical-catalog.ts'
import type { Send } from '../../sql/pool/types.ts'
import { loadParser } from '../../sql/syntax/parser.ts'
import type { TableReference } from '../../sql/syntax/tree.ts'
import { inlineViews, type ViewDefinition } from '../analysis/views.ts'
import { type RoutedCall, textRows } from '../call.ts'
import { type Plan, planOfText } from '../plan.ts'
import { checkDefinitions } from './hidden-use.ts'

/** A view reads its tables as its owner, unless it has `security_invoker`. */
const postgresViewSql = `SELECT pg_get_viewdef(v.oid) AS definition, CASE
    WHEN EXISTS (SELECT FROM pg_options_to_table(v.reloptions)
      WHERE CASE WHEN option_name = 'security_barrier' THEN option_value::boolean END) THEN 'is a security barrier'
    WHEN EXISTS (SELECT FROM pg_options_to_table(v.reloptions)
      WHERE CASE WHEN option_name = 'security_invoker' THEN option_value::boolean END) THEN NULL
    WHEN EXISTS (SELECT FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
        JOIN pg_class t ON refclassid = 'pg_class'::regclass AND t.oid = refobjid
      WHERE ev_class = v.oid AND (t.relrowsecurity OR NOT has_table_privilege(t.oid, 'SELECT')))
      THEN 'reads its tables with the privileges and row security of its owner' END AS obstacle
  FROM pg_class v WHERE v.oid = to_regclass($1) AND relkind = 'v' AND has_any_column_privilege(v.oid, 'SELECT')`

const mysqlViewSql = `SELECT 0 AS place, CONVERT(view_definition USING utf8mb4) AS content, DATABASE() AS own
    FROM information_schema.views WHERE table_schema = DATABASE() AND table_name = ?
  UNION ALL SELECT ordinal_position, CONVERT(column_name USING utf8mb4), NULL
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? ORDER BY 1`

/** `undefined` if it is no view, or the role may not see its definition. */
async function readView(
  { access, plan: { schema } }: RoutedCall,
  { schema: qualifier, name }: TableReference,
  send: Send,
): Promise<ViewDefinition | undefined> {
  const parse = await loadParser(schema.isPostgres ? 'postgres' : 'mysql')
  const queryOf = (text: string) => parse(text)[0] as ViewDefinition['query']
  if (schema.isPostgres) {
    const path = [qualifier, name].flatMap((part) => (part ? schema.quote(part.name) : []))
    const result = await send({ text: postgresViewSql, values: [path.join('.')] })
    const [text, obstacle] = textRows(access, result)[0] ?? []
    return text ? { query: queryOf(text), obstacle: obstacle ?? undefined } : undefined
  }
  if (qualifier && !schema.catalog.schemas.has(qualifier.name)) return undefined
  const result = await send({ text: mysqlViewSql, values: [name.name, name.name] })
  const [[, text, database] = [], ...rest] = textRows(access, result)
  if (!text || !database) return undefined
  const columns = rest.map(([, column]) => column ?? '')
  const query = queryOf(text)
  return { query, database, columns, obstacle: mysqlObstacle(query) }
}

function mysqlObstacle({ text, tree }: ViewDefinition['query']): string | undefined {
  // The catalog shows a character outside of its own character set as `?` or as an escape.
  if (/[?\\]/.test(text)) return 'has a text that the catalog may not show exactly'
  if (tree.order.length > 0 && !tree.limit) return 'has an order that a subquery can lose'
  return /current_(user|role)/i.test(text) ? 'depends on its definer' : undefined
}

/** A view can contain itself after it has been replaced. */
const depthMax = 32

/** @returns the call with definitions in place of its views, if it then uses a sharded table. */
async function inline(call: RoutedCall, send: Send): Promise<RoutedCall | undefined> {
  const { request } = call
  let { plan } = call
  let obstacle: string | undefined
  for (let depth = 0; depth < depthMax && plan.unsharded; depth++) {
    const views = new Map<TableReference, ViewDefinition>()
    for (const { kind, reference } of plan.sources) {
      if (kind !== 'unsharded' || views.has(reference)) continue
      const view = reference.modifiers.length === 0 && (await readView(call, reference, send))
      if (!view) continue
      views.set(reference, view)
      obstacle ??= view.obstacle && `The view ${reference.name.name} ${view.obstacle}`
    }
    const text = views.size > 0 && inlineViews(plan, views)
    if (!text) break
    plan = planOfText(plan.schema, text)
  }
  if (plan.unsharded || plan.sharded.length === 0) return undefined
  const inlined = { ...call, plan, request: { ...request, text: plan.statement.text } }
  return obstacle ? { ...inlined, withViews: { plan: call.plan, request, obstacle } } : inlined
}

/** A definition that the parser or the resolver refuses stays a view, and `checkDefinitions` judges it by its words. */
async function tryInline(call: RoutedCall, send: Send): Promise<RoutedCall | undefined> {
  try {
    return await inline(call, send)
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}

/** A write or lock would have to reach through the view. */
const onlyReadsViews = ({ unsharded, targets, locking }: Plan): boolean =>
  unsharded !== undefined &&
  locking.length === 0 &&
  [...targets.values()].every(({ kind }) => kind === 'sharded')

/** The statements whose views have turned out to use no sharded table. */
const unshardedPlans = new WeakSet<Plan>()

const hasKnownView = ({ views }: QueryCatalog, { sources }: Plan): boolean =>
  sources.some(({ kind, table }) => kind === 'unsharded' && views.has(table))

const checked = async (call: RoutedCall): Promise<RoutedCall> => ({
  ...call,
  hiddenUse: await checkDefinitions(call),
})

/** For a call with unsharded tables, views or user-defined functions. */
export async function resolveDefinitions(call: RoutedCall): Promise<RoutedCall> {
  const { access, plan } = call
  if (!onlyReadsViews(plan)) return checked(call)
  // A transaction's own database answers this, so that the default one stays out of it.
  if (hasKnownView(plan.schema.catalog, plan) && !unshardedPlans.has(plan)) {
    const inlined = await tryInline(call, access.tableless)
    if (inlined) return checked(inlined)
  }
  try {
    const unsharded = await checked(call)
    if (plan.sharded.length === 0) unshardedPlans.add(plan)
    return unsharded
  } catch (refusal) {
    if (outcomeOf(refusal) !== 'invalid') throw refusal
    // The view is new, has been replaced, or is only in the default database.
    unshardedPlans.delete(plan)
    const inlined = await tryInline(call, (request) => access.unsharded(request, false))
    if (inlined) return checked(inlined)
    throw refusal
  }
}
