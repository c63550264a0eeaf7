/**
 * Support for URLs with several hosts, which libpq has and pg lacks. Each new connection goes to the server that accepts
 * writes, so a pool follows a failover without a proxy.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import { toConnectError } from '../server/errors.ts'

/** The part of pg's `Client` used here. */
interface PgClient {
  host: string
  port: number
  readonly connection: { readonly stream: { destroy(error?: Error): void } }
  connect(callback: (error?: unknown) => void): void
  query(text: string): Promise<{ readonly rows: readonly Record<string, unknown>[] }>
  on(event: string, listener: () => void): unknown
  end(): Promise<void>
}
export type PgClientClass = new (options: object) => PgClient

export interface Candidate {
  readonly host: string
  readonly port: number
  /** The URL with only this host. */
  readonly href: string
}

interface Primary extends Candidate {
  readonly timeline: number
}

/** The timeout for the login, and again for the query. Together they stay below the pool's own timeout. */
const probeWithinMs = 4_000
const timelineIfWritable = `SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer AS timeline
  WHERE current_setting('transaction_read_only') = 'off'`

/** @returns the option `Client` of a pool. */
export function createPrimaryClient(
  Client: PgClientClass,
  servers: readonly Candidate[],
): PgClientClass {
  const connected = new Set<PgClient>()
  const findPrimary = createPrimaryFinder(Client, servers, ({ host, port }) => {
    // A former primary may be silent, or still accept writes that nothing replicates.
    for (const client of connected) {
      if (client.host === host && client.port === port) continue
      client.connection.stream.destroy(new Error(`the primary is now ${host}:${port}`))
    }
  })
  return class extends Client {
    /** For a connection that another library opens. */
    static primaryUrl = async (): Promise<string> => (await findPrimary()).href
    static addresses = servers.map(({ host, port }) => `${host}:${port}`)

    override connect(callback: (error?: unknown) => void): void {
      const connectTo = ({ host, port }: Candidate): void => {
        Object.assign(this, { host, port })
        connected.add(this)
        this.on('end', () => connected.delete(this))
        super.connect(callback)
      }
      findPrimary().then(connectTo).catch(callback)
    }
  }
}

/** Probes all servers. If several accept writes, the one with the newest timeline was promoted last. */
function createPrimaryFinder(
  Client: PgClientClass,
  servers: readonly Candidate[],
  onFound: (primary: Candidate) => void,
): () => Promise<Candidate> {
  /** Servers whose last probe failed. They are probed again, but a search does not wait for them. */
  const unreachable = new Set<Candidate>()
  /** The timeline of the last primary that was found. Each promotion starts a higher one. */
  let lastTimeline = 0
  let pendingSearch: Promise<Candidate> | undefined

  /** Resolves as soon as a promoted server responds, or else when all servers that were reachable have responded. */
  function search(): Promise<Primary> {
    const awaited = new Set(servers.filter((server) => !unreachable.has(server)))
    const failures = new Map<Candidate, unknown>()
    let best: Primary | undefined
    let responses = 0
    return new Promise((resolve, reject) => {
      async function checkServer(server: Candidate): Promise<void> {
        try {
          const timeline = await probe(Client, server)
          unreachable.delete(server)
          responses += 1
          if (timeline > (best?.timeline ?? 0)) best = { ...server, timeline }
        } catch (error) {
          unreachable.add(server)
          failures.set(server, error)
        }
        awaited.delete(server)
        if (best === undefined) return
        const isPromoted = lastTimeline > 0 && best.timeline > lastTimeline
        // An older timeline is a deposed primary, unless all servers agree that the cluster was replaced.
        const isCurrent = best.timeline >= lastTimeline || responses === servers.length
        if (isPromoted || (isCurrent && awaited.size === 0)) resolve(best)
      }
      // The rejection has no effect if a primary was found.
      Promise.all(servers.map(checkServer)).then(
        () => reject(noPrimaryError(servers, failures)),
        reject,
      )
    })
  }

  return () => {
    pendingSearch ??= search()
      .then((primary) => {
        lastTimeline = primary.timeline
        onFound(primary)
        return primary
      })
      .finally(() => {
        pendingSearch = undefined
      })
    return pendingSearch
  }
}

/** @returns the server's timeline, or 0 if it is read-only. */
async function probe(Client: PgClientClass, { href }: Candidate): Promise<number> {
  const limits = { connectionTimeoutMillis: probeWithinMs, query_timeout: probeWithinMs }
  const client = new Client({ connectionString: href, ...limits })
  client.on('error', () => {}) // the login or the query reports it
  try {
    await new Promise<void>((resolve, reject) =>
      client.connect((error) => (error ? reject(error) : resolve())),
    )
    return Number((await client.query(timelineIfWritable)).rows[0]?.timeline ?? 0)
  } finally {
    client.end().catch(() => {}) // The probe already has its result.
  }
}

function noPrimaryError(servers: readonly Candidate[], failures: Map<Candidate, unknown>): Error {
  const errors = [...failures.values()].map(toConnectError)
  // Standbys share the primary's users and databases, so a refused login is a configuration error only if no server accepts
  // it.
  const configError = errors.find(({ outcome }) => outcome === 'invalid')
  if (configError !== undefined && failures.size === servers.length) return configError
  const states = servers.map(
    (server) =>
      `${server.host}:${server.port} (${failures.has(server) ? errorMessage(failures.get(server)) : 'read-only or deposed'})`,
  )
  return new UnavailableError(`no server of the URL accepts writes: ${states.join(', ')}`, {
    cause: errors[0],
  })
}
