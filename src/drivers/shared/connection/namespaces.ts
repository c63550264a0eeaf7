/**
 * The namespaces that have data in the tables of a SQL server. It skips from one to the next in each index, so it does not
 * read the rows between them.
 */
import { describeError } from '../../../core/errors/describe-error.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'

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

export async function listSqlNamespaces(
  database: Pick<Database<unknown>, 'session'>,
  schema?: string,
): Promise<readonly string[]> {
  const namespaces = new Set<string>()
  const { ask: query, release } = await database.session()
  async function nextName(
    table: string,
    column: string,
    from: string,
  ): Promise<string | undefined> {
    const text = `SELECT ${column} AS name FROM ${table} WHERE ${column} > ? ORDER BY ${column} LIMIT 1`
    const [row] = await query(schema ? inSchema(text, schema) : text, from).catch(
      (error: unknown) => {
        if (/^(42P01|ER_NO_SUCH_TABLE)$/.test(describeError(error).code ?? '')) return []
        throw error
      },
    )
    return row?.name instanceof Uint8Array
      ? new TextDecoder().decode(row.name)
      : (row?.name as string)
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
        const [namespace, upperBound] = split(name, form)
        namespaces.add(namespace)
        name = await nextName(table, column, upperBound)
      }
    }
  } finally {
    release(true)
  }
  return [...namespaces]
}
