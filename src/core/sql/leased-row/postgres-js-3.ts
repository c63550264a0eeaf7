/**
 * After a session has ended, postgres.js 3 reconnects and sends the rest of its transaction on the new session, where nothing fences
 * it. This guard makes those statements fail with the connection's error, as they do in version 4.
 */
import { hasMethods } from '../join/runner.ts'

interface Query extends PromiseLike<unknown> {
  /** One for each transaction and savepoint. */
  readonly handler: object
  reject(error: unknown): void
}

interface Connection {
  /** A new function for each transaction that has the connection. */
  readonly reserved: object | null
  onclose?: ((error: unknown) => void) | null
  /** @returns whether it can take another query. */
  execute(query: Query): unknown
}

interface Client {
  unsafe(text: string, values?: [], options?: { onexecute(connection: Connection): true }): Query
  savepoint?: (...parameters: unknown[]) => Promise<unknown>
}

interface Session {
  end?: { readonly error: unknown }
}

/** By the `handler` of queries, and by the `reserved` of connections. */
const sessions = new WeakMap<object, Session>()
const guardedConnections = new WeakSet<Connection>()

function guardConnection(connection: Connection): void {
  if (guardedConnections.has(connection)) return
  guardedConnections.add(connection)
  const { execute } = connection
  connection.execute = (query) => {
    const own = sessions.get(query.handler)
    if (own?.end !== undefined) {
      query.reject(own.end.error)
      return true
    }
    const current = connection.reserved && sessions.get(connection.reserved)
    if (current && own === undefined) sessions.set(query.handler, current)
    return execute(query)
  }
}

/** Call it before the statement that locks the row, with which its own is pipelined. */
export function failAfterReconnect(tx: unknown): void {
  const client: Client = Object(tx).session?.client ?? tx
  const { handler } = client.unsafe('')
  if (sessions.has(handler)) return
  const session: Session = {}
  sessions.set(handler, session)
  const { savepoint } = client
  if (savepoint !== undefined) {
    client.savepoint = (...parameters) =>
      session.end ? Promise.reject(session.end.error) : savepoint(...parameters)
  }
  function onexecute(connection: Connection): true {
    if (!connection.reserved || !hasMethods(connection, 'execute')) return true
    guardConnection(connection)
    sessions.set(connection.reserved, session)
    // `begin` sets its own listener. After `reserve`, any listener is that of an earlier transaction.
    const listener = savepoint && connection.onclose
    connection.onclose = (error) => {
      session.end = { error }
      listener?.(error)
    }
    return true
  }
  // Only a statement without parameters shows its connection. If it fails, so does the next one.
  client.unsafe('SHOW server_version', [], { onexecute }).then(undefined, () => {})
}
