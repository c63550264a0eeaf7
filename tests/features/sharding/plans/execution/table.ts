/** Tables of statements whose later steps depend on stored rows. A row states how it ends, and a file in `recorded` has all steps. */
import { expect, it } from 'vitest'
import {
  executeStatement,
  resolveCall,
  withRoute,
} from '../../../../../src/features/sharding/routing/execute.ts'
import { executeExplain } from '../../../../../src/features/sharding/routing/explain/explain.ts'
import { sqlClients } from '../../../../../src/features/sharding/sql/pool/clients.ts'
import { loadParser } from '../../../../../src/features/sharding/sql/syntax/parser.ts'
import { type Dialect, numbered, type PlannerOptions } from '../planner.ts'
import { dialectsOf, expectRecorded, forDialect, shown, statementLine } from '../recorded.ts'
import { tables } from '../rules/table.ts'
import { type Answer, errorLine, openScripted } from '../scripted.ts'

export interface Script {
  /** What is special about the case. */
  readonly when?: string
  readonly values?: unknown[]
  readonly answers?: readonly Answer[]
  /** The keys that an open transaction has written. */
  readonly keys?: readonly bigint[]
  readonly request?: object
  readonly shop?: PlannerOptions
  /** The schema that the databases have by now. */
  readonly migrated?: PlannerOptions
  readonly router?: object
}

/** `ok`, or a pattern for the result or the error. */
type End = 'ok' | RegExp
export type Row = readonly [sql: string, end: End | Partial<Record<Dialect, End>>, script?: Script]

export function createAccess(dialect: Dialect, { router, viewsOf, connect, log }, keys?) {
  const client = sqlClients[dialect]
  const sendTo =
    ({ shard }) =>
    (request) =>
      client.send(connect(shard.name).tx, request)
  const reader = (how: string) => async (scope, work) => {
    log(`${how} [${typeof scope === 'string' ? scope : scope.slice(0, 9).join(' ')}]`)
    return work(
      viewsOf(scope).map((view) => ({ view, use: (own) => own(connect(view.shard.name).tx) })),
    )
  }
  function direct(how: string, request, scope = 'any') {
    log(how)
    return sendTo(viewsOf(scope)[0])(request)
  }
  return {
    router,
    client,
    keys: keys?.map((key) => [key]) ?? [],
    holdsConnections: keys !== undefined,
    isAutocommit: keys === undefined,
    isAtomic: true,
    read: reader('read'),
    readPrimary: reader('read primaries'),
    readKeys: reader('read keys'),
    readUnique: reader('read newest'),
    write(fenced, work) {
      log(`fence [${fenced.slice(0, 9).join(' ')}]`)
      const targets = viewsOf(fenced).map((view) => ({
        keys: fenced.filter((key) => viewsOf([key])[0] === view),
        send: sendTo(view),
        restoreWith: (text) => log(`  ${view.shard.name}: afterwards ${text}`),
      }))
      return work(targets)
    },
    writeOne: (key, request) => direct(`write [${key}]`, request, [key]),
    broadcast: (request) => direct('broadcast', request),
    tableless: (request) => direct('anywhere', request),
    unsharded: (request, isWrite, isGuarded) =>
      direct(`${isGuarded ? 'guarded ' : ''}${isWrite ? 'write' : 'read'} at home`, request),
  }
}

async function execute(access, parse, request) {
  const [statement] = parse(request.text)
  const { explain } = statement.tree
  if (!explain) return executeStatement(access, statement, request)
  const text = request.text.slice(explain.end)
  const call = await resolveCall(access, parse(text)[0], { ...request, text })
  const clause = { ...explain, prefix: request.text.slice(0, explain.end) }
  return withRoute(call, (fresh, route) => executeExplain(fresh, route, clause))
}

function resultLine(result): string {
  const [rows, fields] = Array.isArray(result) ? result : [result.rows, result.fields]
  if (Array.isArray(rows)) return `ok ${shown(rows)}${fields[0] ? ` of ${shown(fields)}` : ''}`
  return `ok ${rows.affectedRows} rows, insertId ${rows.insertId} ${rows.info}`.trim()
}

/** Most of the time of a case would go into the catalog of tables that it does not use. */
function withNamedTables(options: PlannerOptions, text: string): PlannerOptions {
  const named = Object.entries(options.tables).filter(([name]) => text.toLowerCase().includes(name))
  const parents = named.flatMap(([, { references = {} }]) => Object.values(references)).join()
  const kept = Object.entries(options.tables).filter(
    ([name], at) => at === 0 || parents.includes(name) || named.some(([own]) => own === name),
  )
  const generatedIds = options.generatedIds?.filter((id) =>
    kept.some(([name]) => id.startsWith(`${name}.`)),
  )
  return { ...options, tables: Object.fromEntries(kept), generatedIds }
}

export function scriptTable(name: string, rows: readonly Row[], options: PlannerOptions = {}) {
  async function record([sql, end, script = {}]: Row, dialect: Dialect) {
    const { values = [], answers = [] } = script
    const own = withNamedTables({ tables, ...options, ...script.shop }, sql + shown(answers))
    const shop = await openScripted(dialect, own, answers)
    Object.assign(shop.router, script.router)
    if (script.migrated) await shop.migrate(script.migrated)
    const request = { text: numbered(dialect, sql), values, ...script.request }
    const access = createAccess(dialect, shop, script.keys)
    const last = await execute(access, await loadParser(dialect), request).then(
      resultLine,
      errorLine,
    )
    const expected = forDialect(end, dialect)
    expect(last, `${dialect}: ${sql.slice(0, 200)}`).toMatch(expected === 'ok' ? /^ok/ : expected)
    return [...shop.lines, last]
  }
  const titleOf = ([sql, , { values, when } = {}]: Row) =>
    statementLine('', sql, values) + (when ? ` -- ${when}` : '')
  it(name, () =>
    expectRecorded(
      name,
      rows.map((row) => ({
        title: titleOf(row),
        dialects: dialectsOf(row[1]),
        record: (dialect) => record(row, dialect),
      })),
    ),
  )
}

export const range = (count: number) => Array.from({ length: count }, (_, at) => at + 1)
