/**
 * A controller runs a reconciliation loop in the one process that holds its lease. The agent, the scheduler, the autoscaler
 * and the supervisor are controllers.
 */

import type { ClosedError } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import {
  type HeldLease,
  type LeaseHolder,
  leaseHolder,
} from '../../../core/primitives/lease/lease-holder.ts'
import { runWithLease } from '../../../core/primitives/lease/leased-loop.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { openWorkloadRecords, type Space, type WorkloadRecords } from './records.ts'

export interface Term {
  readonly records: WorkloadRecords
  readonly leases: LeaseHolder
  readonly lease: HeldLease
}

export interface Reconciler {
  /** Runs one round. A failure is reported, and the next round runs as usual. */
  reconcile(): Promise<void>
  /** Called at the end of the term, before the lease is released. */
  ended?(): Promise<void>
}

export interface ControllerOptions {
  readonly kind: 'agent' | 'scheduler' | 'autoscaler' | 'supervisor'
  readonly name: string
  readonly ttlMs: number
  readonly everyMs: number
  /** A change in these begins a round at once. */
  readonly watches?: readonly Space[]
  /** Called for each new lease, so that no state from an earlier term is trusted. */
  onElected(term: Term): Reconciler
}

export interface Controller extends Part {
  start(): Promise<void>
  wake(): void
}

export const defaultTtlMs = 15_000

export const leaseName = (kind: ControllerOptions['kind'], name: string): string =>
  `workload-${kind}/${name}`

export function createController(node: HoldfastNode, options: ControllerOptions): Controller {
  const { kind, name, ttlMs, everyMs, watches = [] } = options
  const { runtime, observer } = node
  const lifecycle = createLifecycle(`the ${kind} "${name}"`, {
    async drain(drainMs, reason) {
      if (running) await settledWithin(runtime.timers, drainMs, running.loop)
      await running?.leases.close(reason as ClosedError)
    },
  })
  const signal = lifecycle.stopping
  const health = trackOutage(node, {
    task: `${kind} "${name}"`,
    fields: { kind, name },
    failedEvent: 'controllerDelayed',
    responseTimeoutMs: 4_000,
    signal,
  })
  const onError = (error: unknown): void => health.failed(error)
  const changes = notifier(runtime.timers)
  let running: { readonly leases: LeaseHolder; readonly loop: Promise<void> } | undefined

  async function lead(store: RecordStore, leases: LeaseHolder, lease: HeldLease): Promise<void> {
    const watched: Parameters<typeof openWorkloadRecords>[0] = {
      get: (...args) => health.watch(store.get(...args)),
      list: (...args) => health.watch(store.list(...args)),
      put: (write) => health.watch(store.put(write)),
    }
    const reconciler = options.onElected({ records: openWorkloadRecords(watched), leases, lease })
    const watching = watches.map((space) => store.watch(space, changes.notify))
    while (!signal.aborted && lease.isHeld()) {
      changes.clear()
      await reconciler.reconcile().then(health.recovered, onError)
      await changes.wait({ timeoutMs: everyMs, signal, background: true })
    }
    for (const unwatch of watching) unwatch()
    await reconciler.ended?.()
  }

  return {
    role: 'source',
    ...lifecycle.running,
    wake: changes.notify,
    async start() {
      const [store, records] = await Promise.all([node.port('leases'), node.port('records')])
      if (signal.aborted || running) return
      requireInteger(
        `ttlMs of the ${kind} "${name}"`,
        ttlMs,
        store.capabilities.ttlMinMs,
        3_600_000,
      )
      const leases = leaseHolder(runtime, store, { ttlMs, observer })
      const loop = runWithLease(runtime, {
        leases,
        onError,
        name: leaseName(kind, name),
        signal,
        label: 'controller-pause',
        // After an outage of the store, an agent must regain its lease before the scheduler evicts it.
        retryMsMax: ttlMs / 4,
        work: (_isHeld, _progressed, lease) => lead(records, leases, lease),
      })
      running = { leases, loop }
    },
  }
}
