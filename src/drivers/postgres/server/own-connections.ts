/**
 * Connections of our own, beside the user's pool. Signs of life that wait behind the queries of a busy pool come too
 * late: locks are lost, and processes count as dead, just when there is the most to do.
 */
import type { PgPool, PostgresClient, PostgresJs } from '../client.ts'

export interface OwnConnections {
  /** Takes the user's place in `postgresConnection`. */
  readonly client: PostgresClient
  end(): void
}

/** One listens, one shows signs of life. */
const connectionsMax = 2

/** What a pool of pg was made from. It hides the password from those who print it. */
interface PoolOptions {
  readonly password?: unknown
  readonly connectionTimeoutMillis?: number
}

export function ownConnections(client: PostgresClient): OwnConnections {
  return 'unsafe' in client ? reserved(client) : secondPool(client)
}

type Listener = (...values: unknown[]) => void
interface EventfulPool extends PgPool {
  on(event: string, listener: Listener): unknown
  listeners(event: string): readonly Listener[]
  end(): Promise<void>
}

function secondPool(pool: PgPool & { readonly options?: PoolOptions }): OwnConnections {
  const { options } = pool
  // Something else that can do the same: there is no way to make another.
  if (typeof options !== 'object' || options === null) return { client: pool, end: () => {} }
  const Pool = pool.constructor as new (options: object) => EventfulPool
  const own = new Pool({
    ...options,
    password: options.password,
    max: connectionsMax,
    min: 0,
    // Attempts that hang would take both places for good.
    connectionTimeoutMillis: options.connectionTimeoutMillis || 5_000,
    idleTimeoutMillis: 0,
    allowExitOnIdle: true,
  })
  own.on('error', () => {}) // an idle connection was lost; the next question opens another
  // Where a `search_path` is often set.
  for (const prepare of (pool as EventfulPool).listeners('connect')) own.on('connect', prepare)
  return { client: own, end: () => void own.end().catch(() => {}) }
}

/** A reserved connection of postgres.js, which has one beside its pool for listening already. */
interface Reserved extends PostgresJs {
  release(): void
}

/** An error of the server leaves the connection as it was. */
const isOfServer = (error: unknown): boolean =>
  /^[0-9A-Z]{5}$/.test(String((error as { readonly code?: unknown } | null)?.code))

function reserved(
  client: PostgresJs & {
    readonly options?: { readonly max?: number }
    reserve?(): Promise<Reserved>
  },
): OwnConnections {
  const { max = 0 } = client.options ?? {}
  // A pool of one would have nothing left for the user.
  if (client.reserve === undefined || max < 2) return { client, end: () => {} }
  let connection: Promise<Reserved> | undefined
  const release = (): void => {
    connection?.then((lease) => lease.release()).catch(() => {}) // there was none
    connection = undefined
  }
  return {
    client: {
      listen: (...to) => client.listen(...to),
      async unsafe(...statement) {
        connection ??= client.reserve?.()
        try {
          return (await (await connection)?.unsafe(...statement)) ?? []
        } catch (error) {
          if (!isOfServer(error)) release()
          throw error
        }
      },
    },
    end: release,
  }
}
