/**
 * An existing SQLite file for a command that must not create or upgrade one.
 */
import { existsSync, readdirSync } from 'node:fs'
import { resolve } from 'node:path'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { isOwnersScope, namespaceOfScope } from '../../../drivers/shared/connection/namespaces.ts'

const folder = '.holdfast'

/** The file that a node without an engine has made. @throws {InvalidArgumentError} there is none, or several. */
export function defaultFile(namespace: string | undefined): string {
  const files = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith('.db')) : []
  const wanted = namespace === undefined ? files : [`${encodeURIComponent(namespace)}.db`]
  const [file = ''] = wanted
  if (wanted.length === 1 && files.includes(file)) return `${folder}/${file}`
  const available = files.map((name) => name.slice(0, -3)).join(', ')
  const sought = namespace === undefined ? 'single namespace' : `namespace ${shownValue(namespace)}`
  throw new InvalidArgumentError(
    available === ''
      ? `there is no data in ${resolve(folder)}; run this in the application's folder, or name its store`
      : `${resolve(folder)} has no ${sought}; expected --namespace with one of: ${available}`,
  )
}

/** @returns `undefined` if it is not a store, such as the application's own database. */
export function listSqliteNamespaces(path: string): readonly string[] | undefined {
  const database = loadSqlite().open(path)
  try {
    database.exec('PRAGMA busy_timeout = 5000')
    const queryNames = (text: string): string[] =>
      database
        .prepare(text)
        .run([])
        .rows.map(({ name }) => String(name))
    const tables = queryNames('SELECT name FROM sqlite_master')
    if (!tables.includes('holdfast_format')) return undefined
    const listed = ['holdfast_queue', 'holdfast_log', 'holdfast_job_name']
      .filter((table) => tables.includes(table))
      .flatMap((table) => queryNames(`SELECT DISTINCT namespace AS name FROM ${table}`))
    const spaces = tables.includes('holdfast_document')
      ? queryNames('SELECT DISTINCT space AS name FROM holdfast_document')
      : []
    const leases = tables.includes('holdfast_lease_holder')
      ? queryNames('SELECT DISTINCT key AS name FROM holdfast_lease_holder')
      : []
    const scopes = [...spaces.filter((space) => !isOwnersScope(space)), ...leases]
    return [...new Set([...listed, ...scopes.flatMap((space) => namespaceOfScope(space) ?? [])])]
  } finally {
    database.close()
  }
}

/**
 * @throws {InvalidArgumentError} if the store has only other namespaces, or if none was requested and the store does not have
 * exactly one.
 */
export function chooseNamespace(
  requested: string | undefined,
  available: readonly string[],
): string {
  const [only] = available
  if (requested !== undefined && (only === undefined || available.includes(requested)))
    return requested
  if (requested === undefined && only !== undefined && available.length === 1) return only
  if (only === undefined) {
    throw new InvalidArgumentError(
      'no namespace was found in the store; check its address and --schema, or give --namespace, because released locks may leave no trace of it',
    )
  }
  const problem =
    requested === undefined ? 'several namespaces' : `no namespace ${shownValue(requested)}`
  throw new InvalidArgumentError(
    `the store has ${problem}; expected --namespace with one of: ${available.toSorted().slice(0, 50).join(', ')}`,
  )
}
