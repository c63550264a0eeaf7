/**
 * The namespaces that have data in the tables of a SQL server. It skips from one to the next in each index, so it does not
 * read the rows between them.
 */
import { describeError } from '../../../core/errors/describe-error.ts'
import { joinedNamesSpace } from '../../../core/ports/queue-store.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { scopeOf } from '../names.ts'

const namespacesMax = 1_000
/** A `scope` starts with the length of the namespace. A `joined` name does not, so those come last. */
const columns = [
  ['holdfast_job_name', 'namespace', 'plain'],
  ['holdfast_record', 'space', 'scope'],
  ['holdfast_lease', 'name', 'scope'],
  ['holdfast_queue', 'name', 'joined'],
  ['holdfast_log', 'name', 'joined'],
] as const

/** Extracts the namespace from a result of `scopeOf`. */
export function namespaceOfScope(scope: string): string | undefined {
  const [prefix, length] = /^(\d{1,3}):/.exec(scope) ?? []
  return prefix && scope.slice(prefix.length, prefix.length + Number(length))
}

/** The owners of ambiguous names are stored under `shop` for `shop:eu`, so this space does not show that `shop` exists. */
export function isOwnersScope(scope: string): boolean {
  const namespace = namespaceOfScope(scope)
  return namespace !== undefined && scope === scopeOf(namespace, joinedNamesSpace)
}

/** A record of that space has the key `KIND/owner/NAME`, and the length of the namespace in that name as its value. */
function ownerOf(row: Readonly<Record<string, unknown>>): string | undefined {
  const [, joined] = /^[^/]+\/owner\/(.*)/s.exec(textOf(row.key ?? row.name)) ?? []
  return joined?.slice(0, Number(textOf(row.value))) || undefined
}

export async function listSqlNamespaces(
  database: Pick<Database<unknown>, 'session'>,
  schema?: string,
): Promise<readonly string[]> {
  const namespaces = new Set<string>()
  const { ask: query, release } = await database.session()
  const select = (text: string, value: string) =>
    query(schema ? inSchema(text, schema) : text, value).catch((error: unknown) => {
      if (/^(42P01|ER_NO_SUCH_TABLE)$/.test(describeError(error).code ?? '')) return []
      throw error
    })
  async function nextName(
    table: string,
    column: string,
    from: string,
  ): Promise<string | undefined> {
    const text = `SELECT ${column} AS name FROM ${table} WHERE ${column} > ? ORDER BY ${column} LIMIT 1`
    const [row] = await select(text, from)
    return row && textOf(row.name)
  }
  async function addOwners(scope: string): Promise<void> {
    // The column of the key has another name in each dialect.
    for (const row of await select('SELECT * FROM holdfast_record WHERE space = ?', scope)) {
      const owner = ownerOf(row)
      if (owner !== undefined) namespaces.add(owner)
    }
  }
  /** @returns the namespace, and the first text after all of its names. The semicolon follows the colon. */
  function split(name: string, form: (typeof columns)[number][2]): readonly [string, string] {
    if (form === 'plain') return [name, name]
    const scoped = form === 'scope' ? namespaceOfScope(name) : undefined
    if (scoped !== undefined) return [scoped, `${scoped.length}:${scoped};`]
    const first =
      [...namespaces].find((other) => name.startsWith(`${other}:`)) ?? name.replace(/:.*/s, '')
    return [first, `${first};`]
  }
  try {
    for (const [table, column, form] of columns) {
      let name = await nextName(table, column, '')
      for (let count = 0; name && count < namespacesMax; count += 1) {
        if (form === 'scope' && isOwnersScope(name)) {
          await addOwners(name)
          name = await nextName(table, column, name)
          continue
        }
        const [namespace, upperBound] = split(name, form)
        // The next step would skip this space, if the namespace has an earlier one.
        if (table === 'holdfast_record') await addOwners(scopeOf(namespace, joinedNamesSpace))
        namespaces.add(namespace)
        name = await nextName(table, column, upperBound)
      }
    }
  } finally {
    release(true)
  }
  return [...namespaces]
}
