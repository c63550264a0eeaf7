/**
 * A lag-aware pool of replicas: checks each server by a query in a loop of its own, and picks a replica by weight.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { type InFlight, trackInFlight } from '../../../core/sql/sql-server/in-flight.ts'
import {
  type ReservedConnection,
  type RunQuery,
  reserveConnection,
} from '../../../core/sql/sql-server/reserved-connection.ts'
import { ReplicaLag, type Sample } from './lag.ts'
import { includes, type Position, type PositionQueries, parsePositionRow } from './position.ts'

export interface PoolSettings<Tx> {
  readonly name: string
  readonly primary: Database<Tx>
  readonly replicas: readonly Database<Tx>[]
  readonly weights: readonly number[]
  readonly lagMaxMs: number
  readonly queries: PositionQueries
}

export interface Replica<Tx> {
  readonly name: string
  readonly database: Database<Tx>
  readonly weight: number
  readonly lag: ReplicaLag
  /** Aborted when it stops answering. */
  readonly reads: InFlight
  readonly connection: ReservedConnection
}

/** A server that does not respond within this time counts as unavailable. */
export const probeTimeoutMs = 2_000
const everyMsMax = 1_000

export class ReplicaPool<Tx> {
  readonly replicas: readonly Replica<Tx>[]
  readonly #node: HoldfastNode
  readonly #settings: PoolSettings<Tx>
  readonly #primary: ReservedConnection
  readonly #everyMs: number
  readonly #stops: AbortController[] = []
  readonly #lost = new Set<string>()
  readonly #lagging = new Set<string>()
  /** The primary's positions from the last `lagMaxMs`. The newest is always kept. */
  #samples: readonly Sample[] = []
  #unresponsiveSinceMs: number | undefined
  #opening: Promise<void> | undefined
  #isClosed = false

  constructor(node: HoldfastNode, settings: PoolSettings<Tx>) {
    this.#node = node
    this.#settings = settings
    this.#everyMs = Math.min(settings.lagMaxMs / 5, everyMsMax)
    this.#primary = reserveConnection(node.runtime, settings.primary)
    this.replicas = settings.replicas.map((database, index) => ({
      name: `replicas[${index}]`,
      database,
      weight: settings.weights[index] ?? 1,
      lag: new ReplicaLag(settings.lagMaxMs),
      reads: trackInFlight(`a replica of "${settings.name}"`),
      connection: reserveConnection(node.runtime, database),
    }))
  }

  /** Begins the checks, once, and waits a moment for the first of them. */
  open(): Promise<void> {
    this.#opening ??= settledWithin(
      this.#node.runtime.timers,
      this.#everyMs,
      this.#repeat(() => this.#samplePrimary()).then(() =>
        Promise.all(this.replicas.map((replica) => this.#repeat(() => this.#check(replica)))),
      ),
    )
    return this.#opening
  }

  /** Prefers those that are known to have `atLeast`. Any other may have got it since its last check. */
  pick(atLeast: Position | undefined, tried: readonly Replica<Tx>[]): Replica<Tx> | undefined {
    const { clock, random } = this.#node.runtime
    const nowMs = clock.monotonicMs()
    const usable = this.replicas.filter(
      (replica) => replica.lag.isUsable(nowMs) && !tried.includes(replica),
    )
    const caughtUp = usable.filter(
      ({ lag }) => atLeast && lag.position && includes(lag.position, atLeast),
    )
    const candidates = caughtUp.length > 0 ? caughtUp : usable
    let left = random.fraction('replica') * candidates.reduce((sum, { weight }) => sum + weight, 0)
    return candidates.find(({ weight }) => {
      left -= weight
      return left < 0
    })
  }

  describe(): object[] {
    const nowMs = this.#node.runtime.clock.monotonicMs()
    return this.replicas.map(({ name, lag }) => ({
      name,
      isUsable: lag.isUsable(nowMs),
      lagMs: Number.isFinite(lag.freshAtMs) ? Math.round(nowMs - lag.freshAtMs) : null,
    }))
  }

  close(): void {
    this.#isClosed = true
    for (const stop of this.#stops) stop.abort()
    this.#primary.close()
    for (const { connection } of this.replicas) connection.close()
  }

  async #repeat(check: () => Promise<void>): Promise<void> {
    const { tasks, timers } = this.#node.runtime
    const stop = new AbortController()
    this.#stops.push(stop)
    await check()
    tasks.spawn('replica-check', async () => {
      while (!this.#isClosed) {
        await sleep(timers, this.#everyMs, { signal: stop.signal, background: true }).then(
          check,
          () => {},
        )
      }
    })
  }

  async #samplePrimary(): Promise<void> {
    const { queries, lagMaxMs } = this.#settings
    const atMs = this.#node.runtime.clock.monotonicMs()
    this.#unresponsiveSinceMs ??= atMs
    const position = await this.#readPosition('primary', this.#primary, queries.flushed)
    if (position === undefined) return
    this.#unresponsiveSinceMs = undefined
    this.#samples = [
      ...this.#samples.filter((old) => atMs - old.atMs <= lagMaxMs),
      { atMs, position },
    ]
  }

  async #check({ name: server, connection, lag, reads }: Replica<Tx>): Promise<void> {
    const { runtime, observer } = this.#node
    const { name, queries, lagMaxMs } = this.#settings
    const atMs = runtime.clock.monotonicMs()
    const position = await this.#readPosition(server, connection, queries.replayed)
    // Lag does not grow while the primary is down, so reads continue.
    const isPrimaryDown = atMs - (this.#unresponsiveSinceMs ?? atMs) > lagMaxMs / 3
    const downMs = isPrimaryDown ? atMs - (this.#samples.at(-1)?.atMs ?? atMs) : 0
    const samples = this.#samples.map((sample) => ({ ...sample, atMs: sample.atMs + downMs }))
    const wasInUse = lag.checksMissing === 0
    lag.record(position, samples, runtime.clock.monotonicMs())
    if (position === undefined) reads.abort()
    else if (wasInUse && lag.checksMissing > 0) {
      this.#lagging.add(server)
      observer.event('replicaLagged', { name, server, lagMaxMs })
    } else if (lag.checksMissing === 0 && this.#lagging.has(server)) {
      this.#lagging.delete(server)
      observer.event('replicaCaughtUp', { name, server })
    }
  }

  /** Where roles change, `replicas` lists every server, and so one of them is the primary. */
  async #isPrimary(query: RunQuery): Promise<boolean> {
    const { identity } = this.#settings.queries
    if (identity === undefined) return false
    const [[server], [primary]] = await Promise.all([
      query(identity),
      this.#primary.use(probeTimeoutMs, (other) => other(identity)),
    ])
    return server?.value === primary?.value
  }

  async #readPosition(
    server: string,
    connection: ReservedConnection,
    text: string,
  ): Promise<Position | undefined> {
    const { observer } = this.#node
    const { name } = this.#settings
    try {
      const position = await connection.use(probeTimeoutMs, async (query) => {
        const rows = await query(text)
        const isPromoted =
          rows.length === 0 && server !== 'primary' && (await this.#isPrimary(query))
        return isPromoted ? undefined : parsePositionRow(rows)
      })
      const wasLost = this.#lost.delete(server)
      if (wasLost) observer.event('serverFound', { name, server })
      return position
    } catch (error) {
      if (!this.#lost.has(server) && !this.#isClosed) {
        const task = `health check of the read-write split "${name}"`
        observer.event('serverLost', { task, name, server, ...errorFields(error) })
      }
      this.#lost.add(server)
      return undefined
    }
  }
}
