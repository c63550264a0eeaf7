/**
 * Resolves the views of a statement. Those over sharded tables are replaced by their definitions, which are read for each call,
 * because a view can be replaced, and Postgres prints it for the session's search path.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { QueryCatalog } from '../../query/logical-catalog.ts'
import type { Send } from '../../sql/pool/types.ts'
import { loadParser } from '../../sql/syntax/parser.ts'
import { render } from '../../sql/syntax/render.ts'
import type {
  Edit,
  Identifier,
  ParsedStatement,
  Query,
  TableReference,
} from '../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../sql/syntax/walk.ts'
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
  const result = await send({
    text: mysqlViewSql,
    values: [name.name, name.name],
    readsCatalog: true,
  })
  const [head = [], ...rest] = textRows(access, result)
  const [, text, database] = head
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
  call.access.addHiddenTables?.(plan.sources.map(({ table }) => table))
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

interface ViewDefinition {
  readonly query: ParsedStatement<Query>
  /** On MySQL, the database that the definition names, and the view's columns, which can have other names than its outputs. */
  readonly database?: string
  readonly columns?: readonly string[]
  /** Why the definition, run by the caller, could give other rows than the view. */
  readonly obstacle?: string | undefined
}

const edited = (text: string, edits: readonly Edit[]): string =>
  render({ text, parameters: [] }, [], edits).text

function databaseAndTable(node: SyntaxNode): readonly (Identifier | undefined)[] {
  if (node.kind === 'table') return [node.schema, node.name]
  return node.kind === 'column' && node.path.length === 3 ? node.path : []
}

/** Each shard has another name for its database. */
function withoutDatabase({ query: { text, tree }, database }: ViewDefinition): string {
  const edits = descendants(tree).flatMap((node) => {
    const [first, second] = databaseAndTable(node)
    const isQualified = first && second && first.name === database
    return isQualified ? { start: first.start, end: second.start, text: '' } : []
  })
  return edited(text, edits)
}

function hasOwnNames({ query, columns = [] }: ViewDefinition): boolean {
  let first = query.tree
  while (first.kind === 'set operation') first = first.left
  const outputs = first.kind === 'select' ? first.outputs : []
  return columns.some((name, at) => outputs[at]?.alias?.name !== name)
}

/**
 * Replaces a view by its definition, so that the one resolver and the one proof apply to its tables.
 *
 *     SELECT * FROM live_pages WHERE user_id = 7
 *       → SELECT * FROM (SELECT id, user_id FROM pages WHERE NOT deleted) AS live_pages WHERE user_id = 7
 * @returns `undefined` if a common table expression of the statement would hide a table of a definition.
 */
function inlineViews(
  { statement, schema: { quote } }: Plan,
  views: ReadonlyMap<TableReference, ViewDefinition>,
): string | undefined {
  const commonTables = descendants(statement.tree)
    .flatMap((node) => ('with' in node && node.with?.tables) || [])
    .map(({ name }) => name.name.toLowerCase())
  const isHidden = [...views.values()]
    .flatMap(({ query }) => descendants(query.tree))
    .some((node) => node.kind === 'table' && commonTables.includes(node.name.name.toLowerCase()))
  if (isHidden) return undefined
  const edits = [...views].flatMap(([reference, view]) => {
    const { start, end } = reference
    const aliasEnd = reference.alias?.end ?? end
    const alias = reference.alias ? '' : ` AS ${quote(reference.name.name)}`
    const columns = hasOwnNames(view) ? ` (${view.columns?.map(quote).join(', ')})` : ''
    return [
      { start, end, text: `(${withoutDatabase(view).trim()})${alias}` },
      { start: aliasEnd, end: aliasEnd, text: columns },
    ]
  })
  return edited(statement.text, edits)
}
