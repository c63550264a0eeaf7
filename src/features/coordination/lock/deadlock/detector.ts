/**
 * A node's deadlock detector. In each round it publishes the node's long waits, reads what they depend on, and fails those
 * that are the victim of a confirmed deadlock. Without a long wait, it does not call the store.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { LeaseCapabilities } from '../../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { addSighting, type Suspicion } from './confirmation.ts'
import { readGraph } from './read-graph.ts'
import { deadlockOfVictim, findStuck } from './wait-graph.ts'
import {
  createWaitRecords,
  type HoldRecord,
  type PublishedWait,
  type WaitRecords,
} from './wait-records.ts'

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

/** @returns a function to call when the wait has ended. */
export type Detector = (wait: WatchedWait) => () => void

export const longWaitMs = 1_000
const roundMsMin = 400
const roundMsMax = 4_000
/** Many long waits mean an overload, to which detection should add little. */
const roundMsPerRecord = 20
/** A record lists the oldest waits, and those of a deadlock become the oldest. */
const waitsPerRecordMax = 32
const waitsShownMax = 8

export function createDetector(node: HoldfastNode): Detector {
  const { clock, timers, tasks, random, identity } = node.runtime
  const processName = `${identity.machine}/${identity.process}`.slice(0, 200)
  const outage = trackOutage(node, { task: 'deadlock detection', signal: node.signal })
  const pending = new Set<Pending>()
  let records: WaitRecords | undefined
  let isScheduled = false

  function schedule(): void {
    const size = records?.size ?? 0
    if (isScheduled || pending.size + size === 0) return
    isScheduled = true
    // The jitter keeps a reader from always meeting a record while it is replaced.
    const delayMs =
      Math.min(roundMsMax, roundMsMin + size * roundMsPerRecord) *
      (1 + random.fraction('lock-wait') / 2)
    timers.schedule(delayMs, () => tasks.spawn('deadlock-detection', runRound), {
      background: true,
    })
  }

  async function runRound(): Promise<void> {
    try {
      await outage.watch(detect())
      outage.recovered()
    } catch (error) {
      outage.failed(error)
      if (node.signal.aborted && pending.size === 0) records = undefined
    }
    isScheduled = false
    schedule()
  }

  function longWaits(engine: LeaseCapabilities): LongWait[] {
    const nowMs = clock.monotonicMs()
    return [...pending].flatMap((wait) => {
      const holds = nowMs - wait.startMs < longWaitMs ? [] : wait.holds()
      if (holds.length === 0) return []
      wait.id ??= random.id('lock-wait')
      const published = {
        id: wait.id,
        sinceMs: wait.sinceMs,
        process: processName,
        ...wait.target(engine),
      }
      return [{ wait, holds, published }]
    })
  }

  async function detect(): Promise<void> {
    if (pending.size === 0 && !records?.size) return
    const store = await node.port('leases')
    records ??= createWaitRecords(node.runtime, store)
    const own = longWaits(store.capabilities)
    await records.publish(toRecords(own))
    const stuck = findStuck(
      await readGraph(
        store,
        records,
        own.map(({ published }) => published),
      ),
    )
    for (const { wait, holds, published } of own) {
      const deadlock = deadlockOfVictim(stuck, published.id)
      if (deadlock === undefined) {
        if (stuck.has(published.id) && pending.has(wait)) wait.survive()
        continue
      }
      wait.suspicion = addSighting(wait.suspicion, deadlock, clock.monotonicMs())
      if (!wait.suspicion.isConfirmed || wait.holds().length < holds.length) continue
      if (!pending.delete(wait)) continue
      const details = { name: published.path }
      const cycle = describe(deadlock)
      node.observer.event('lockDeadlockDetected', { ...details, cycle })
      const remedy =
        deadlock.length === 1
          ? 'pass the held lock down instead of requesting its key again, and call reenter() on it if needed'
          : 'this wait is the youngest, so it was ended; take locks in one order everywhere'
      const message = `deadlock: ${cycle}; ${remedy}`
      wait.fail(new HoldfastError('deadlock', 'not-applied', message, { details }))
    }
  }

  return (watched) => {
    const wait = { ...watched, sinceMs: Math.round(clock.wallMs()), startMs: clock.monotonicMs() }
    pending.add(wait)
    schedule()
    return () => pending.delete(wait)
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
