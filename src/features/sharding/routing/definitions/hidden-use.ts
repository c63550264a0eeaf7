/**
 * A user-defined function, or a view that `views.ts` has not replaced, runs in one database, where it would see only some rows of
 * a sharded table. So its definition must not contain the name of one, nor dynamic SQL. It is read for each call, because it can
 * be replaced. A partition counts as a view of its table.
 */

import { readsCatalog } from '../../../../core/runtime/text/catalog-reads.ts'
import { readObjects } from '../../check/catalog/catalog.ts'
import type { Body } from '../../check/code/body.ts'
import type { Target } from '../../check/code/walk.ts'
import { type Reach, type SchemaGraph, schemaGraph } from '../../check/code/walk.ts'
import type { Row } from '../../database/dialects.ts'
import { partitionsSql } from '../../query/catalog-facts.ts'
import type { QueryCatalog } from '../../query/logical-catalog.ts'
import type { Send } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { queryPrimaries, type RoutedCall, type TextRow, textRows } from '../call.ts'
import type { Plan } from '../plan.ts'
import { isSameLetters, literalSql } from '../schema.ts'
import { requireCurrentCopy } from '../stored-tables.ts'

const definitionsSql: Record<'postgres' | 'mysql', Record<Kind, string>> = {
  postgres: {
    view: `SELECT pg_get_viewdef(oid) FROM pg_class WHERE relkind IN ('v', 'm') AND oid >= 16384 AND lower(relname) =`,
    function: `SELECT CASE WHEN lanname NOT IN ('sql', 'plpgsql') THEN NULL WHEN prosrc = '' THEN pg_get_functiondef(p.oid) ELSE prosrc END
      FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE p.oid >= 16384 AND lower(proname) =`,
  },
  mysql: {
    view: 'SELECT view_definition FROM information_schema.views WHERE table_schema = DATABASE() AND LOWER(table_name) =',
    function:
      'SELECT routine_definition FROM information_schema.routines WHERE routine_schema = DATABASE() AND LOWER(routine_name) =',
  },
}

type Kind = 'view' | 'function'

/** Names that turned out not to be views. The catalog lacks a view that is new, or is only in the default database. */
const plainTables = new WeakMap<QueryCatalog, Set<string>>()
/** The definitions that have turned out to read nothing but broadcast tables. */
const readersOfCopies = new WeakMap<QueryCatalog, Set<string>>()
const cacheSizeMax = 1_000

/** A definition that the role may not see is empty. */
async function readDefinitions(
  { access, plan }: RoutedCall,
  kind: Kind,
  name: string,
): Promise<TextRow> {
  const { catalog, isPostgres } = plan.schema
  const plain = plainTables.get(catalog) ?? new Set()
  if (kind === 'view' && plain.has(name)) return []
  const literal = (value: string) => literalSql(plan.schema, value)
  let text = `${definitionsSql[isPostgres ? 'postgres' : 'mysql'][kind]} ${literal(name.toLowerCase())}`
  if (isPostgres && kind === 'view') {
    const { tables, broadcast } = plan.schema.router.set
    const partitions = partitionsSql([...tables.keys(), ...broadcast].map(literal).join())
    text += ` UNION ALL SELECT root::text FROM (${partitions}) AS partitions WHERE relname = ${literal(name)}`
  }
  const request = { text, values: [], readsCatalog: readsCatalog(text) }
  const result = await (plan.unsharded
    ? access.unsharded(request, false)
    : queryPrimaries(access, 'any', () => request))
  const bodies = textRows(access, result).flat()
  if (bodies.length > 0) return bodies
  if (kind === 'function') return [null]
  if (plain.size < cacheSizeMax) plainTables.set(catalog, plain.add(name))
  return []
}

/** The text of all definitions that a statement reaches, as a set of words. */
class Definitions {
  text = ''
  readonly #words = new Set<string>()
  readonly #isPostgres: boolean

  constructor(isPostgres: boolean) {
    this.#isPostgres = isPostgres
  }

  add(body: string): void {
    this.text += ` ${body}`
    for (const word of wordsOf(body)) this.#words.add(word)
  }

  mentions(name: string): boolean {
    return wordsOf(name).every((word) => this.#words.has(word))
  }

  findMentioned(names: Iterable<string>): string[] {
    return [...names].filter((name) => this.mentions(name))
  }

  get mayRead(): boolean {
    const mayQuery = this.mentions('select') || this.mentions('perform')
    return this.mentions('table') || (mayQuery && this.mentions('from'))
  }

  get mayWrite(): boolean {
    const verbs = ['insert', 'update', 'delete', 'truncate', this.#isPostgres ? 'merge' : 'replace']
    return verbs.some((verb) => this.mentions(verb))
  }
}

const wordsOf = (text: string): string[] => text.toLowerCase().match(/\w+/g) ?? []

/** Follows the views and functions of the statement through those that they name. @throws {InvalidArgumentError} */
async function readAllDefinitions(call: RoutedCall): Promise<Definitions> {
  const { schema, sources, functions, targets } = call.plan
  const { catalog, router, isPostgres } = schema
  const { tables, logicalTables, broadcast } = router.set
  // A loop over a map also visits the entries that are added meanwhile.
  const pending = new Map<string, readonly [Kind, string]>()
  const add = (kind: Kind, name: string) => pending.set(`${kind} ${name}`, [kind, name])
  for (const { kind, table } of sources) if (kind === 'unsharded') add('view', table)
  for (const name of functions) add('function', name)

  const definitions = new Definitions(isPostgres)
  let writesView = false
  for (const [kind, name] of pending.values()) {
    const bodies = await readDefinitions(call, kind, name)
    if (bodies.length === 0) continue
    definitions.add(bodies.join(' '))
    if ([...targets.values()].some(({ table }) => table === name)) writesView = true
    // Every database can read a broadcast table, but a write would change only one copy.
    const forbidden = [...logicalTables.keys(), ...tables.keys()]
    if (writesView || definitions.mayWrite) forbidden.push(...broadcast)
    const [table] = definitions.findMentioned(forbidden)
    const isOpaque =
      definitions.mentions('execute') || definitions.mentions('call') || !bodies.every(Boolean)
    if (table || isOpaque) {
      throw unsupportedSql(
        `The ${kind === 'view' && isPostgres ? 'view or partition' : kind} ${name} may use ${table ?? 'sharded tables'}, and would run in only one database`,
        'Name its tables in the statement itself, or use it in shard(key).transaction()',
      )
    }
    for (const inner of definitions.findMentioned(catalog.views)) add('view', inner)
    for (const inner of definitions.findMentioned(catalog.userFunctions)) add('function', inner)
  }
  return definitions
}

/** Words cannot tell a table from a column, so this asks the analysis of `check()` which tables the functions read. */
async function readsOnlyCopies(call: RoutedCall, definitions: Definitions): Promise<boolean> {
  const { access, plan } = call
  const { catalog } = plan.schema
  const known = readersOfCopies.get(catalog) ?? new Set()
  if (known.has(definitions.text)) return true

  const graph = await readSchemaGraph(call, (request) =>
    queryPrimaries(access, 'any', () => request),
  )
  const isCopy = ({ placed }: Target): boolean => placed?.key.length === 0
  function isHarmless({ tables, sequences, unknown, bodies }: Reach): boolean {
    if (sequences.length > 0 || unknown.length > 0) return false
    // The analysis skips the name of a common table expression, also where it means a table.
    const hidesTable = ({ locals }: Body) =>
      [...locals].some((one) => graph.resolve([one]).relation)
    const isOpaque = [...bodies.values()].some((body) => body.isDynamic || hidesTable(body))
    return !isOpaque && tables.every(isCopy)
  }
  const routines = graph.objects.code.filter(({ kind }) => kind === 'function')
  for (const name of plan.functions) {
    const overloads = routines.filter((code) => isSameLetters(code.name, name))
    if (overloads.length === 0) return false
    if (!overloads.every((code) => isHarmless(graph.reach(code)))) return false
  }
  if (known.size < cacheSizeMax) readersOfCopies.set(catalog, known.add(definitions.text))
  return true
}

/** Whether its own tables keep the statement from running in the default database alone. */
const needsShards = ({ sharded, targets }: Plan): boolean =>
  sharded.length > 0 || [...targets.values()].some(({ kind }) => kind === 'broadcast')

/** @returns what the views and functions may do to the tables that only the default database has. */
export async function checkDefinitions(call: RoutedCall): Promise<'none' | 'read' | 'write'> {
  const { access, plan } = call
  const { router } = plan.schema
  const definitions = await readAllDefinitions(call)
  if (!definitions.mayRead) return definitions.mayWrite ? 'write' : 'none'
  const copies = definitions.findMentioned(router.set.broadcast)
  if (copies.length > 0 && !definitions.mayWrite && !plan.unsharded && needsShards(plan)) {
    const runsAnywhere = await readsOnlyCopies(call, definitions)
    if (runsAnywhere) {
      access.addHiddenTables?.(copies)
      return 'none'
    }
  }
  await requireCurrentCopy(router, copies[0])
  return definitions.mayWrite ? 'write' : 'read'
}

/** Reads through the caller's connection, because a small pool may have no other. */
export async function readSchemaGraph(
  { access, plan: { schema } }: RoutedCall,
  send: Send,
): Promise<SchemaGraph> {
  const { set } = schema.router
  const steps = readObjects(set, schema.isPostgres ? 'postgres' : 'mysql')
  let step = steps.next()
  while (!step.done) {
    const { text } = step.value
    const result = await send({ text, values: [], readsCatalog: readsCatalog(text) })
    step = steps.next({ rows: access.client.rowsOf(result) as Row[], changed: 0 })
  }
  return schemaGraph(step.value, set)
}
