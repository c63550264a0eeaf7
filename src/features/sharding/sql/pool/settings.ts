/**
 * The SET state of a pool session. A session borrows a real connection for each statement or transaction, so it keeps the values
 * itself, applies them to each connection, and restores the connection before it returns to its pool.
 */

import { canPipeline, withPreludes } from '../../../../core/sql/pg-pipeline.ts'
import { dialects } from '../../database/dialects.ts'
import { unsupportedSql } from '../refusal.ts'
import type { Call, Expression, ParsedStatement } from '../syntax/tree.ts'
import { sqlClients } from './clients.ts'
import type { SqlRequest, SqlResult } from './types.ts'

type Engine = keyof typeof sqlClients

/** SQL literals by the name of the setting. A user variable of MySQL has its `@`. */
export type Settings = ReadonlyMap<string, string>

export interface SettingChange {
  readonly name: string
  /** Whether it ends with the transaction. */
  readonly isLocal: boolean
}

export const noSettings: Settings = new Map()

export const postgresText = (text: string): string => `E'${text.replace(/['\\]/g, '$&$&')}'`

const run = async (engine: Engine, connection: unknown, text: string) =>
  dialects[engine].run(connection, { text, values: [] })

const charsets = ['character_set_client', 'character_set_results', 'collation_connection']

/** The variables that these forms of SET change on MySQL. */
const mysqlForms: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^(names|charset|character)$/, charsets],
  [/^transaction_isolation$/, ['tx_isolation']],
  [/^transaction_read_only$/, ['tx_read_only']],
]

const notCarried = /^(global|persist|role|insert_id|last_insert_id|identity|timestamp)\b/

/** The variables behind a name in a SET, unless they cannot be carried to another connection. */
export function carriedNames(engine: Engine, name: string): readonly string[] | undefined {
  if (engine === 'mysql' && notCarried.test(name)) return undefined
  const names = (engine === 'mysql' && mysqlForms.find(([form]) => form.test(name))?.[1]) || [name]
  return names.every((one) => /^@?[\w.$]+$/.test(one)) ? names : undefined
}

/** What a SET or RESET changes. @throws {InvalidArgumentError} it cannot be carried to another connection. */
export function changesOfSet(engine: Engine, { tree }: ParsedStatement): SettingChange[] {
  if (tree.kind !== 'setting') return []
  return tree.names.flatMap((name) => {
    const names = carriedNames(engine, name)
    if (names === undefined) {
      throw unsupportedSql(
        `The pool cannot carry this setting of ${name} to other connections`,
        'Set it on the pool of each database',
      )
    }
    return names.map((one) => ({ name: one, isLocal: engine === 'postgres' && tree.isLocal }))
  })
}

/** What a call of `set_config` changes. */
export function changeOfCall(call: Call, values: readonly unknown[]): SettingChange {
  function constant(expression: Expression | undefined): string {
    if (expression?.kind === 'cast') return constant(expression.operand)
    if (expression?.kind === 'literal') return expression.value
    if (expression?.kind === 'parameter') return String(values[expression.index])
    throw unsupportedSql(
      'The name or scope of set_config() is computed',
      'Pass both as literals or parameters',
    )
  }
  const [name, , isLocal] = call.arguments
  return {
    name: constant(name?.expression).toLowerCase(),
    isLocal: /^\s*(t|y|on|1)/i.test(constant(isLocal?.expression)),
  }
}

/** MariaDB runs the first comment and MySQL the second. */
function variable(name: string): string {
  if (name.startsWith('tx_'))
    return `/*M! @@session.${name} */ /*!80000 @@session.transaction_${name.slice(3)} */`
  return name.startsWith('@') ? name : `@@session.${name}`
}

export async function readSettings(
  engine: Engine,
  connection: unknown,
  names: readonly string[],
): Promise<Settings> {
  const literals = names.map((_, at) => `v${at}`)
  const read = (name: string) =>
    engine === 'mysql' ? variable(name) : `current_setting(${postgresText(name)}, true)`
  const text = `SELECT ${names.map((name, at) => `${read(name)} AS v${at}`)}`
  const [row] = (await dialects[engine].run(connection, { text, values: [], literals })).rows
  return new Map(names.map((name, at) => [name, String(row?.[`v${at}`])]))
}

/** @param isLocal on Postgres, until the end of the transaction. */
export function settingsSql(engine: Engine, settings: Settings, isLocal: boolean): string {
  const entries = [...settings]
  return engine === 'mysql'
    ? `SET ${entries.map(([name, value]) => `${variable(name)} = ${value}`)}`
    : `SELECT ${entries.map(([name, value]) => `set_config(${postgresText(name)}, ${value}, ${isLocal})`)}`
}

/** Returns a function that restores these settings. If that fails, close the connection. */
export async function saveSettings(
  engine: Engine,
  connection: unknown,
  names: readonly string[],
): Promise<() => Promise<unknown>> {
  const before = await readSettings(engine, connection, names.toReversed())
  return () => run(engine, connection, settingsSql(engine, before, false))
}

/** Applies them beyond the current transaction. Returns a function that restores the connection. If that fails, close it. */
export async function applySettings(
  engine: Engine,
  connection: unknown,
  settings: Settings,
): Promise<() => Promise<unknown>> {
  if (settings.size === 0) return async () => {}
  const restore = await saveSettings(engine, connection, [...settings.keys()])
  await run(engine, connection, settingsSql(engine, settings, false))
  return restore
}

/** These take effect only if they are set before the pipeline starts. */
export const canPipelineSettings = (settings: Settings): boolean =>
  ![...settings.keys()].some((name) => /^default_transaction_|^statement_timeout/.test(name))

/** The statement that applies the settings also saves the old values, in user variables. */
async function withMysqlSettings<Result>(
  connection: unknown,
  settings: Settings,
  work: (connection: unknown) => Promise<Result>,
): Promise<Result> {
  const saved = [...settings.keys()].map((name, at) => [name, `@holdfast_saved_${at}`] as const)
  const saves = saved.map(([name, copy]) => [copy, variable(name)] as const)
  const set = (entries: Iterable<readonly [string, string]>) =>
    run('mysql', connection, settingsSql('mysql', new Map(entries), false))
  await set([...saves, ...settings])
  return work(connection).finally(() => set(saved.toReversed()))
}

/** Runs a read with the settings. On Postgres they are local to a transaction, so they cannot leak through PgBouncer either. */
export async function withSettings<Result>(
  engine: Engine,
  connection: unknown,
  settings: Settings,
  work: (connection: unknown) => Promise<Result>,
): Promise<Result> {
  if (settings.size === 0) return work(connection)
  if (engine === 'mysql') return withMysqlSettings(connection, settings, work)
  const apply = settingsSql(engine, settings, true)
  if (Object(connection).getTransactionStatus?.() === 'T')
    return run(engine, connection, apply).then(() => work(connection))
  // After an error, COMMIT rolls back.
  return run(engine, connection, `BEGIN; ${apply}`)
    .then(() => work(connection))
    .finally(() => run(engine, connection, 'COMMIT'))
}

/** Like `withSettings`, for work that sends only single queries. On Postgres the settings then share their round trips. */
export function queryWithSettings<Result>(
  engine: Engine,
  connection: unknown,
  settings: Settings,
  work: (connection: unknown) => Promise<Result>,
): Promise<Result> {
  if (settings.size === 0) return work(connection)
  if (engine === 'mysql' || !canPipeline(connection) || !canPipelineSettings(settings))
    return withSettings(engine, connection, settings, work)
  return work(withPreludes(Object(connection), [{ text: settingsSql(engine, settings, true) }]))
}

/**
 * Runs a statement that changes these settings, and returns their new values. The connection keeps its old ones.
 * @param connection has the session's settings.
 */
export async function evaluateSettings(
  engine: Engine,
  connection: unknown,
  request: SqlRequest,
  {
    names,
    isInTransaction,
  }: { readonly names: readonly string[]; readonly isInTransaction: boolean },
): Promise<{ readonly result: SqlResult; readonly values: Settings }> {
  const [begin, end] = isInTransaction
    ? ['SAVEPOINT holdfast_set', 'ROLLBACK TO holdfast_set; RELEASE holdfast_set']
    : ['BEGIN', 'ROLLBACK']
  const restore = await (engine === 'mysql'
    ? saveSettings(engine, connection, names)
    : run(engine, connection, begin).then(() => () => run(engine, connection, end)))
  try {
    const result = await sqlClients[engine].send(connection, request)
    return { result, values: await readSettings(engine, connection, names) }
  } finally {
    await restore()
  }
}
