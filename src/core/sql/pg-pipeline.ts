/**
 * Sends statements of Holdfast's own ahead of a query, in the same round trip. Postgres runs all messages before a Sync as one
 * transaction, and skips the rest after an error.
 *
 * pg has no API for this, so `sendPipelined` overrides three methods of its query object. `prepare` writes the preludes before
 * the query's own messages. The two handlers hide the preludes' rows and completions from pg, which expects one result.
 */
import { processWide } from '../runtime/modules/process-wide.ts'

export interface Prelude {
  readonly text: string
  readonly values?: readonly string[]
  /**
   * Keeps the plan under this name, unless the connection leads through a pooler. Only for the first statement, whose first
   * column must then be `pg_backend_pid()`.
   */
  readonly name?: string
}

/** The interface of pg for custom queries, which pg-cursor uses too. */
type PgWire = Record<'close' | 'parse' | 'bind' | 'execute', (message: object) => void>
interface PgQuery {
  binary?: boolean
  requiresPreparation(): boolean
  prepare(wire: PgWire): void
  handleDataRow(message: { readonly fields: readonly unknown[] }): void
  handleCommandComplete(message: unknown, wire: PgWire): void
}

/** The names that each connection has prepared, or `false` if it cannot keep any. */
const preparedNames = processWide(
  'pg-pipeline.preparedNames',
  () => new WeakMap<object, Set<string> | false>(),
)
const unknownStatement = '26000'

/** pg-native has no such interface. */
export function canPipeline(connection: unknown): boolean {
  const client = Object(connection)
  return !!(client.connection?.parse && client.constructor.Query?.prototype.prepare)
}

function writePrelude(client: object, wire: PgWire, prelude: Prelude): void {
  const names = preparedNames.get(client) || undefined
  const name = (names && prelude.name) ?? ''
  if (!names?.has(name)) {
    // An attempt that failed may have prepared it.
    if (name) wire.close({ type: 'S', name })
    wire.parse({ name, text: prelude.text })
  }
  wire.bind({ statement: name, values: prelude.values })
  wire.execute({})
}

function notePrepared(client: { processID: number }, name: string, backendPid: unknown): void {
  const names = preparedNames.get(client)
  if (names) names.add(name)
  if (names !== undefined) return
  // The first statement was sent without a name, to learn this. A pooler gives its clients process IDs of its own.
  const isDirect = Number(backendPid) === client.processID
  preparedNames.set(client, isDirect ? new Set() : false)
}

/** @param onPreludeError gives the result if the query has not run. */
export function sendPipelined<Skipped>(
  connection: unknown,
  preludes: readonly Prelude[],
  { text, values, ...options }: Readonly<Record<string, unknown>>,
  onPreludeError: (error: unknown) => Promise<Skipped>,
): Promise<object | Skipped> {
  const client = Object(connection)
  const { Query } = client.constructor
  const base: PgQuery = Query.prototype
  let completed = 0
  return new Promise((resolve, reject) => {
    function callback(error: { code?: string } | null, result: object): void {
      // The session has lost a prepared name, as after DISCARD ALL or behind a pooler, so this connection uses no more names.
      if (completed === 0 && error?.code === unknownStatement) preparedNames.set(client, false)
      if (!error) resolve(result)
      else if (completed < preludes.length) resolve(onPreludeError(error))
      else reject(error)
    }
    // Unnamed, because pg would take the answer to a prelude's Parse for that of the named statement.
    const config = Object.keys(options).length > 0 ? { ...options, name: undefined, text } : text
    const query: PgQuery = new Query(config, values, callback)
    query.requiresPreparation = () => true
    query.prepare = (wire) => {
      for (const prelude of preludes) writePrelude(client, wire, prelude)
      // By itself it would have used the simple protocol, which has only text.
      if (!options.name && !base.requiresPreparation.call(query)) query.binary = false
      base.prepare.call(query, wire)
    }
    query.handleDataRow = (message) => {
      const prelude = preludes[completed]
      if (!prelude) base.handleDataRow.call(query, message)
      else if (prelude.name) notePrepared(client, prelude.name, message.fields[0])
    }
    query.handleCommandComplete = (message, wire) => {
      if (completed < preludes.length) completed += 1
      else base.handleCommandComplete.call(query, message, wire)
    }

    client.query(Object.assign(query, { query_timeout: options.query_timeout }))
  })
}

/** One for each connection, because callers cache by its identity. */
const wrappers = new WeakMap<object, object>()

/** Returns a client that sends the preludes with each query, until the next call for this connection. */
export function withPreludes(connection: object, preludes: readonly Prelude[]): object {
  function query(statement: string | object, values?: unknown): Promise<object> {
    const config = typeof statement === 'string' ? { text: statement } : statement
    return sendPipelined(connection, preludes, { values, ...config }, (error) =>
      Promise.reject(error),
    )
  }
  const wrapper = wrappers.get(connection) ?? {}
  wrappers.set(connection, wrapper)
  return Object.assign(wrapper, { query })
}
