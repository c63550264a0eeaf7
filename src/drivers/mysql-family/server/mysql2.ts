/**
 * The part of mysql2 that the driver uses.
 */
import type { PartValue } from '../../../core/ports/transaction.ts'
import { readsCatalog, readWholeCatalog } from '../../../core/runtime/text/catalog-reads.ts'

/** The part of a pool of mysql2 that is used here. */
export interface Mysql2Pool {
  query(text: string, values: PartValue[]): Promise<readonly [unknown, ...unknown[]]>
  getConnection(): Promise<Mysql2PoolConnection>
}
export interface Mysql2PoolConnection {
  query(statement: Mysql2Statement): Promise<readonly [unknown, ...unknown[]]>
  execute(statement: Mysql2Statement): Promise<readonly [unknown, ...unknown[]]>
  release(): void
  destroy(): void
}
interface Mysql2Statement {
  readonly sql: string
  readonly values?: (string | number | null)[]
  readonly rowsAsArray: false
}

type Listener = (connection: CoreConnection) => void

/** The callback connection inside a promise connection. Unlike that wrapper, it is the same at each checkout. */
export interface CoreConnection {
  /** The id given at login. A proxy invents one, so it differs from `connection_id()`. */
  readonly threadId?: number
  readonly stream?: { readonly writable?: boolean; ref?(): void }
  readonly _closing?: boolean
  readonly _fatalError?: unknown
  /** Sends `COM_QUIT`. The `end` of a pooled connection may only release it. */
  _realEnd?(): void
  readonly config?: { readonly typeCast?: unknown }
  on(event: 'error', listener: () => void): void
}

/** The callback pool inside a promise pool. mysql2 has no public counts. */
export interface CorePool {
  readonly config: {
    readonly connectionLimit: number
    readonly connectionConfig: { readonly queryFormat?: unknown }
  }
  readonly _allConnections: { readonly length: number }
  readonly _freeConnections: { readonly length: number }
  readonly _connectionQueue: { readonly length: number }
  readonly _closed?: boolean
  on(event: string, listener: Listener): unknown
  listeners(event: string): readonly Listener[]
  promise(): Mysql2Pool & { end(): Promise<void> }
}

/** `undefined` for a wrapper that only has the methods of `Mysql2Pool`. */
export function corePool(pool: Mysql2Pool): CorePool | undefined {
  const core = (pool as { readonly pool?: Partial<CorePool> }).pool
  const isKnown = core?.config?.connectionConfig && core._allConnections && core._freeConnections
  return isKnown ? (core as CorePool) : undefined
}

export const coreConnection = (connection: object): Partial<CoreConnection> =>
  (connection as { readonly connection?: CoreConnection }).connection ?? connection

/**
 * Call this before `destroy`. MySQL counts a connection that ends without it as aborted, and sends an error that mysql2 2.x
 * prints as "packets out of order".
 */
export function sendQuit(connection: object): void {
  const core = coreConnection(connection)
  // A command on a broken connection would emit an `error` event.
  const isOpen = core.stream?.writable && !core._closing && !core._fatalError
  if (isOpen) core._realEnd?.()
}

const plainRows = { rowsAsArray: false, nestTables: false, typeCast: true } as const
/** Only a function overrides a pool's `typeCast` function. */
const uncastRows = { ...plainRows, typeCast: (_: unknown, next: () => unknown) => next() }

/** Options of a statement that give rows as plain objects, whatever the options of the pool are. */
export const rowOptions = (connection: object): { readonly rowsAsArray: false } =>
  typeof coreConnection(connection).config?.typeCast === 'function' ? uncastRows : plainRows

export type Rows = readonly Readonly<Record<string, unknown>>[]

/** Runs a statement in the text protocol. @returns its rows, or none for a write. */
export async function queryRows(
  connection: Mysql2PoolConnection,
  sql: string,
  values: (string | number | null)[] = [],
): Promise<Rows> {
  const run = () => connection.query({ sql, values, ...rowOptions(connection) })
  const [result] = await (readsCatalog(sql)
    ? readWholeCatalog(run, (text) => queryRows(connection, text))
    : run())
  return Array.isArray(result) ? result : []
}
