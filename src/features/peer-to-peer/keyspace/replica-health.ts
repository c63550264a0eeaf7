/**
 * Keeps a member's replicas safe during a deploy. Startup waits until the member has the data, and shutdown waits until the
 * members that are copying from it have finished. Lasting problems are reported.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Peer } from '../../../core/primitives/peers/types.ts'
import type { KeyspaceMachine } from '../../../core/protocols/keyspace/types.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { StoreDefinition } from './store-definition.ts'

export interface ReplicaHealth {
  /** Resolves when the replicas are synchronized and stored, or when the running members have nothing more to send. */
  filled(signal: AbortSignal): Promise<void>
  handOver(untilMs: number): Promise<void>
  close(): void
}

export interface MonitorOptions {
  readonly machines: readonly KeyspaceMachine[]
  registered(): readonly Peer[]
  /** Returns whether a shard is ready in memory but not yet in the file. */
  isStoring(): boolean
}

const pollMs = 10
const checkEveryMs = 1_000
/** Equals the time for which a crashed member stays registered. */
const stallMs = 10_000
/** A smaller clock skew is not reported. */
const skewMaxMs = 10_000
const remindMs = 600_000

export function monitorReplicas(
  node: HoldfastNode,
  { kind, name }: StoreDefinition,
  { machines, registered, isStoring }: MonitorOptions,
): ReplicaHealth {
  const { clock, timers } = node.runtime
  const fields = { kind, name }
  const task = `the synchronization of the ${kind} "${name}"`
  const syncOutage = trackOutage(node, { task, fields, failedEvent: 'copyNotReady' })
  const awaited = () => [...new Set(machines.flatMap((machine) => machine.status().awaited))]
  const running = (members: readonly string[]): string[] =>
    members.filter((member) => registered().some(({ process }) => process === member))
  let pages = 0
  let progressMs = clock.monotonicMs()
  let skewReportedMs = Number.NEGATIVE_INFINITY

  function hasStalled(): boolean {
    const received = machines.reduce((sum, machine) => sum + machine.recoveryPages(), 0)
    if (received !== pages) progressMs = clock.monotonicMs()
    pages = received
    return clock.monotonicMs() - progressMs >= stallMs
  }

  const reportNotReady = (): void =>
    syncOutage.failed(new UnavailableError(`it waits for ${awaited().join(', ')}`))

  function check(): void {
    if (awaited().length === 0) syncOutage.recovered()
    else if (hasStalled()) reportNotReady()
    const latest = Math.max(...machines.flatMap((machine) => machine.status().vector))
    const aheadMs = Math.round(latest / 1_000 - clock.wallMs())
    if (aheadMs > skewMaxMs && clock.monotonicMs() - skewReportedMs >= remindMs) {
      skewReportedMs = clock.monotonicMs()
      node.observer.event('copyClockAhead', { ...fields, aheadMs })
    }
    timer = timers.schedule(checkEveryMs, check, { background: true })
  }
  let timer = timers.schedule(checkEveryMs, check, { background: true })

  return {
    async filled(signal) {
      while (running(awaited()).length > 0 || isStoring()) {
        if (signal.aborted) return
        if (hasStalled()) break
        await sleep(timers, pollMs)
      }
      // In a new group, it is normal that the others have not started yet.
      const hasData = machines.some((machine) => machine.status().size > 0)
      if (awaited().length > 0 && (hasData || hasStalled())) reportNotReady()
    },
    async handOver(untilMs) {
      const unfilled = () => [...new Set(machines.flatMap((machine) => machine.unfilled()))]
      while (running(unfilled()).length > 0 && clock.monotonicMs() < untilMs)
        await sleep(timers, pollMs)
      const members = unfilled().join(', ')
      if (members !== '') node.observer.event('copyNotHandedOver', { ...fields, members })
    },
    close: () => timer.cancel(),
  }
}
