/**
 * Reads on replicas with read-your-writes consistency, for pools and shards. A write only marks the last position as outdated,
 * so it costs no round trip. The next read gets a new one, and uses a replica only if that has reached it.
 */

import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { BranchDatabase } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { InFlight } from '../../../core/sql/sql-server/in-flight.ts'
import { includes, type Position, parsePositionRow, primaryOnly } from './position.ts'
import type { PoolSettings, Replica, ReplicaPool } from './replica-pool.ts'

export interface ReplicaRead<Result> {
  /** It can run several times. `undefined` rejects the replica. */
  onReplica(connection: unknown): Promise<{ readonly result: Result } | undefined>
  onPrimary(): Promise<Result>
  readonly signal?: AbortSignal | undefined
  /** Whether it may miss the writes of this process. */
  readonly allowsStale?: boolean
}

export interface ReplicaReads {
  readonly primary: Database<unknown>
  readonly replicas: readonly Database<unknown>[]
  /** The sessions that keep a connection of the primary until they close, even while nobody uses them. */
  readonly pinned: Set<object>
  /** A connection of the primary. If pinned sessions may have filled its pool, it can be an extra one. */
  readonly connect: Database<unknown>['session']
  /** Call it after a write may have committed, and before its caller continues. */
  noteWrite(): void
  /** Gets the primary's position, and spares the next read that query. */
  refresh(readPosition: () => Promise<Position>): Promise<Position>
  /** A position that includes the writes of this process, if there were any. */
  required(): Promise<Position | undefined>
  /** Whether the replica of this connection has the position. It waits a moment for it. */
  hasReached(replica: Replica<unknown>, tx: unknown, position: Position): Promise<boolean>
  /** Later reads include this position. */
  advanceTo(position: Position): void
  read<Result>(read: ReplicaRead<Result>): Promise<Result>
}

/** For each result of `readWriteSplit`. */
export const replicaReadsOf: WeakMap<object, ReplicaReads> = processWide(
  'replica-reads.replicaReadsOf',
  () => new WeakMap(),
)

export const replicasTriedMax = 2
/** The waits for a replica that lacks a recent write. Without them, steady writes would keep all reads on the primary. */
const catchUpMs = [0, 1, 3]
/** The position is read this soon even without a read, so that replicas can answer if the primary then fails. */
const refreshMs = 100

export function createReplicaReads(
  node: HoldfastNode,
  pool: ReplicaPool<unknown>,
  { name, primary, replicas, queries }: PoolSettings<unknown>,
  { fallbacks, readPosition }: { fallbacks: InFlight; readPosition(): Promise<Position> },
): ReplicaReads {
  const { runtime, observer } = node
  const writes = new WritePosition(node, readPosition)
  const reached = new WeakMap<object, Position>()

  /** A restarted replica can be behind its last health check, so each connection is checked once for a position. */
  async function hasReached({ lag }: Replica<unknown>, tx: unknown, position: Position) {
    const { connection = tx as object } = tx as { connection?: object }
    const known = [lag.position, reached.get(connection)]
    if (known.every((last) => last !== undefined && includes(last, position))) return true
    for (const waitMs of catchUpMs) {
      if (waitMs > 0) await sleep(runtime.timers, waitMs)
      const replayed = parsePositionRow(await queries.rows(tx, queries.replayed))
      reached.set(connection, replayed)
      if (includes(replayed, position)) return true
    }
    return false
  }

  async function readOnReplica<Result>(
    replica: Replica<unknown>,
    read: ReplicaRead<Result>,
    position: Position | undefined,
    signal: AbortSignal,
  ) {
    const { tx, release } = await replica.database.session()
    async function run() {
      const isCurrent = !position || (await hasReached(replica, tx, position))
      return isCurrent ? read.onReplica(tx) : undefined
    }
    let isClean = false
    try {
      const done = signal.aborted ? undefined : await untilAborted(run(), signal)
      isClean = true
      return done
    } finally {
      release(isClean)
    }
  }

  async function read<Result>(read: ReplicaRead<Result>): Promise<Result> {
    await pool.open()
    const position = read.allowsStale ? undefined : await writes.required()
    const tried: Replica<unknown>[] = []
    while (position !== primaryOnly && tried.length < replicasTriedMax) {
      const replica = pool.pick(position, tried)
      if (replica === undefined) break
      tried.push(replica)
      const done = await replica.reads
        .run(read.signal, (signal) =>
          untilAborted(readOnReplica(replica, read, position, signal), signal),
        )
        // The primary decides about other errors, because a replica refuses writes and can lack a new column.
        .catch((error: unknown) => {
          if (read.signal?.aborted || exceedsLimit(error)) throw error
        })
      if (!done) continue
      observer.count('splitReads', { name, server: replica.name })
      return done.result
    }
    return fallbacks.run(undefined, () => {
      observer.count('splitReads', { name, server: 'primary' })
      return read.onPrimary()
    })
  }

  return {
    primary,
    replicas,
    ...primaryConnections(node, primary),
    noteWrite: () => writes.noteWrite(),
    refresh: (readOwn) => writes.refresh(readOwn),
    required: () => writes.required(),
    advanceTo: (position) => writes.advanceTo(position),
    hasReached,
    read,
  }
}

function primaryConnections({ runtime }: HoldfastNode, primary: Database<unknown>) {
  const pinned = new Set<object>()
  let store: ReturnType<BranchDatabase<unknown>['branches']> | undefined
  function connect() {
    if (pinned.size === 0) return primary.session()
    store ??= (primary as Partial<BranchDatabase<unknown>>).branches?.(runtime)
    return (store?.prepares && store.session?.('unbounded')) || primary.session()
  }
  return { pinned, connect }
}

/** A statement that was too slow or too large for a replica must not load the primary too. */
function exceedsLimit(error: unknown): boolean {
  if (isHoldfastError(error)) return error.code === 'limit-exceeded'
  const { code, errno = 0 } = (error ?? {}) as { code?: string; errno?: number }
  return code === '57014' || [1969, 3024].includes(errno)
}

/** The primary's position after the last write of this process. */
class WritePosition {
  readonly #runtime: HoldfastNode['runtime']
  readonly #readPosition: () => Promise<Position>
  #position: Position | undefined
  #writeCount = 0
  /** How many of the writes `#position` includes. */
  #coveredCount = 0
  #reading: Promise<Position> | undefined
  #isScheduled = false

  constructor({ runtime }: HoldfastNode, readPosition: () => Promise<Position>) {
    this.#runtime = runtime
    this.#readPosition = readPosition
  }

  noteWrite(): void {
    this.#writeCount += 1
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#runtime.tasks.spawn('write-position', () => this.#refreshSoon())
  }

  async refresh(read: () => Promise<Position>): Promise<Position> {
    const count = this.#writeCount
    const current = await read()
    if (current !== primaryOnly && count > this.#coveredCount) {
      this.#position = current
      this.#coveredCount = count
    }
    return current
  }

  async required(): Promise<Position | undefined> {
    const count = this.#writeCount
    // A request in flight may have been sent before the last write, and then another follows.
    while (this.#coveredCount < count) {
      this.#reading ??= this.refresh(this.#readPosition).finally(() => {
        this.#reading = undefined
      })
      const current = await this.#reading
      if (current === primaryOnly && this.#coveredCount < count) return primaryOnly
    }
    return this.#position
  }

  /** The primary's own position stands in for it, so a forged one cannot exclude the replicas. */
  advanceTo(other: Position): void {
    if (this.#position === undefined || !includes(this.#position, other)) this.noteWrite()
  }

  async #refreshSoon(): Promise<void> {
    await sleep(this.#runtime.timers, refreshMs, { background: true })
    this.#isScheduled = false
    await this.required()
  }
}
