/**
 * A node's deadlock detector. In each round it publishes the node's long waits, reads the waits of other processes that
 * they depend on, and looks for cycles in that wait-for graph. Without a long wait, it does not call the store.
 *
 * Every process picks the same victim in a deadlock, its youngest wait, and only the process of that wait fails it. The
 * graph is no atomic snapshot and can show a cycle that never existed, so a deadlock must be seen again before it
 * counts as confirmed.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { LeaseCapabilities } from '../../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { type Outage, trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { addSighting, type Suspicion } from './confirmation.ts'
import { readGraph, type SeenWait } from './read-graph.ts'
import { deadlockOfVictim, findStuck } from './wait-graph.ts'
import { type HoldRecord, type PublishedWait, WaitRecords } from './wait-records.ts'

export interface Hold {
  readonly id: string
  readonly isReader: boolean
}

export interface WatchedWait {
  /** What cannot be released before this wait ends. */
  holds(): readonly Hold[]
  target(engine: LeaseCapabilities): Omit<PublishedWait, 'id' | 'sinceMs' | 'process'>
  /** Called in each round in which the wait is in a deadlock whose victim is another. */
  survive(): void
  fail(error: HoldfastError): void
}

interface Pending extends WatchedWait {
  readonly sinceMs: number
  readonly startMs: number
  id?: string
  suspicion?: Suspicion
}

interface LongWait {
  readonly wait: Pending
  readonly holds: readonly Hold[]
  readonly published: PublishedWait
}

export const longWaitMs = 1_000
const roundMsMin = 400
const roundMsMax = 4_000
/** Many long waits mean an overload, to which detection should add little. */
const roundMsPerRecord = 20
/** A record lists the oldest waits, and those of a deadlock become the oldest. */
const waitsPerRecordMax = 32
const waitsShownMax = 8

export class Detector {
  readonly #node: HoldfastNode
  readonly #processName: string
  readonly #outage: Outage
  readonly #pending = new Set<Pending>()
  #records: WaitRecords | undefined
  #isScheduled = false

  constructor(node: HoldfastNode) {
    this.#node = node
    const { identity } = node.runtime
    this.#processName = `${identity.machine}/${identity.process}`.slice(0, 200)
    this.#outage = trackOutage(node, { task: 'deadlock detection', signal: node.signal })
  }

  /** @returns a function to call when the wait has ended. */
  watch(watched: WatchedWait): () => void {
    const { clock } = this.#node.runtime
    const wait = { ...watched, sinceMs: Math.round(clock.wallMs()), startMs: clock.monotonicMs() }
    this.#pending.add(wait)
    this.#schedule()
    return () => this.#pending.delete(wait)
  }

  #schedule(): void {
    const { random, timers, tasks } = this.#node.runtime
    const size = this.#records?.size ?? 0
    if (this.#isScheduled || this.#pending.size + size === 0) return
    this.#isScheduled = true
    // The jitter keeps a reader from always meeting a record while it is replaced.
    const delayMs =
      Math.min(roundMsMax, roundMsMin + size * roundMsPerRecord) *
      (1 + random.fraction('lock-wait') / 2)
    timers.schedule(delayMs, () => tasks.spawn('deadlock-detection', () => this.#runRound()), {
      background: true,
    })
  }

  async #runRound(): Promise<void> {
    try {
      await this.#outage.watch(this.#detect())
      this.#outage.recovered()
    } catch (error) {
      this.#outage.failed(error)
      if (this.#node.signal.aborted && this.#pending.size === 0) this.#records = undefined
    }
    this.#isScheduled = false
    this.#schedule()
  }

  #longWaits(engine: LeaseCapabilities): LongWait[] {
    const { clock, random } = this.#node.runtime
    const nowMs = clock.monotonicMs()
    return [...this.#pending].flatMap((wait) => {
      const holds = nowMs - wait.startMs < longWaitMs ? [] : wait.holds()
      if (holds.length === 0) return []
      wait.id ??= random.id('lock-wait')
      const published = {
        id: wait.id,
        sinceMs: wait.sinceMs,
        process: this.#processName,
        ...wait.target(engine),
      }
      return [{ wait, holds, published }]
    })
  }

  async #detect(): Promise<void> {
    if (this.#pending.size === 0 && !this.#records?.size) return
    const store = await this.#node.port('leases')
    this.#records ??= new WaitRecords(this.#node.runtime, store)
    const own = this.#longWaits(store.capabilities)
    await this.#records.publish(toRecords(own))
    const graph = await readGraph(
      store,
      this.#records,
      own.map(({ published }) => published),
    )
    const stuck = findStuck(graph)
    for (const longWait of own) this.#judge(longWait, stuck)
  }

  /** Fails the wait if it is the victim of a confirmed deadlock. */
  #judge({ wait, holds, published }: LongWait, stuck: ReadonlyMap<string, SeenWait>): void {
    const { clock } = this.#node.runtime
    // It may have ended while the graph was read.
    if (!this.#pending.has(wait)) return
    const deadlock = deadlockOfVictim(stuck, published.id)
    if (deadlock === undefined) {
      if (stuck.has(published.id)) wait.survive()
      return
    }
    wait.suspicion = addSighting(wait.suspicion, deadlock, clock.monotonicMs())
    if (!wait.suspicion.isConfirmed) return
    // A key that was released since the round began may have broken the cycle.
    const hasReleased = wait.holds().length < holds.length
    if (hasReleased) return
    this.#pending.delete(wait)
    const details = { name: published.path }
    const cycle = describe(deadlock)
    this.#node.observer.event('lockDeadlockDetected', { ...details, cycle })
    const remedy =
      deadlock.length === 1
        ? 'pass the held lock down instead of requesting its key again, and call reenter() on it if needed'
        : 'this wait is the youngest, so it was ended; take locks in one order everywhere'
    const message = `deadlock: ${cycle}; ${remedy}`
    wait.fail(new HoldfastError('deadlock', 'not-applied', message, { details }))
  }
}

function toRecords(own: readonly LongWait[]): Map<string, HoldRecord> {
  const records = new Map<string, { isReader: boolean; waits: PublishedWait[] }>()
  for (const { holds, published } of own) {
    for (const { id, isReader } of holds) {
      const record = records.get(id) ?? { isReader, waits: [] }
      records.set(id, record)
      if (record.waits.length < waitsPerRecordMax) record.waits.push(published)
    }
  }
  return records
}

function describe(deadlock: readonly PublishedWait[]): string {
  const shown = deadlock
    .slice(0, waitsShownMax)
    .map((wait) => `${wait.process} waits for "${wait.path}"`)
  if (deadlock.length > waitsShownMax)
    shown.push(`${deadlock.length - waitsShownMax} more tasks wait`)
  if (deadlock.length === 1) return `${shown[0]} inside a run that holds it`
  return `${shown.join(', ')}, and these tasks hold those keys`
}
