/**
 * A member's partitions during one generation of its group. They are a lease: Kafka keeps the member for a session timeout
 * after a heartbeat that it accepted, also if a rebalance begins. All are revoked together (eager rebalancing).
 *
 * An ownership goes from held to revoked to lost, and never back. Revoked asks the handlers to return; they may still
 * commit. Lost means that another member may have the partitions, so commits are refused. `release` takes these steps
 * in turn. The end of the lease or a refused commit skips to lost.
 */
import { ClosedError, LeaseLostError, UnavailableError } from '../../../core/errors/errors.ts'
import { leaseDriftMargin } from '../../../core/ports/lease-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { assignedPartition, type PartitionProgress } from './assigned-partition.ts'
import type { Assignment, GroupOffsets } from './group-client.ts'
import type { MemberContext, StartOffsets } from './start-offsets.ts'

export interface Ownership {
  readonly assignment: Assignment
  /** Resolves when the partitions are revoked and all their work has returned. */
  readonly ended: Promise<void>
  /** Kafka has accepted a request that was sent at this time. Revoked partitions get no more time. */
  renew(sentMs: number): void
  /** Revokes all. Resolves when their work has returned or the lease is over: from then on others may have them. */
  release(reason: Error): Promise<void>
  /** Aborts the partitions immediately, because other members may already own them. */
  lose(): void
}

export interface OwnershipOptions {
  readonly plan: MemberContext
  readonly starts: StartOffsets
  readonly sessionMs: number
  /** Called when the start offsets are stored. */
  started(): void
  /** Called when the partitions are lost without a `release`. The member must rejoin. */
  expired(): void
}

/**
 * The delay before a handler that returned is restarted. The member keeps the partition, because a rebalance would stop all
 * others.
 */
const restartDelayMs = 1_000
const startBackoff = { baseMs: 100, capMs: 1_000, jitter: 'equal' } as const

export function ownership(options: OwnershipOptions, assignment: Assignment): Ownership {
  const { plan, starts, sessionMs } = options
  const { context, coordinator, address } = plan
  const { runtime } = context
  const { clock, timers } = runtime
  const revoked = new AbortController()
  const lost = new AbortController()
  /** The signals of each call of `work` that is running. */
  const running = new Set<Record<'revoked' | 'lost', AbortController>>()
  const whenLost = new Promise((resolve) => lost.signal.addEventListener('abort', resolve))
  const working: Promise<void>[] = []
  let deadline: Timer | undefined

  function revoke(reason: Error): void {
    revoked.abort(reason)
    for (const entry of running) entry.revoked.abort(reason)
  }

  function lose(): void {
    const isUnexpected = !revoked.signal.aborted
    const reason = new LeaseLostError(
      `the partitions of "${address.topic}" may now belong to other members of the group "${address.groupId}"`,
    )
    deadline?.cancel()
    revoke(reason)
    lost.abort(reason)
    for (const entry of running) entry.lost.abort(reason)
    if (isUnexpected) options.expired()
  }

  async function store(offsets: GroupOffsets): Promise<boolean> {
    const isStored = !lost.signal.aborted && (await coordinator.commit(assignment, offsets))
    if (!isStored) lose()
    return isStored
  }
  const commit = createBatcher<PartitionProgress, boolean>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 1,
    async send(batch) {
      const offsets = new Map(batch.map(({ number, handled }) => [number, handled]))
      const isStored = await store(offsets)
      if (isStored)
        for (const entry of batch) entry.committed = offsets.get(entry.number) ?? entry.committed
      return batch.map(() => isStored)
    },
  })

  async function runPartition(progress: PartitionProgress): Promise<void> {
    while (!revoked.signal.aborted) {
      const controllers = { revoked: new AbortController(), lost: new AbortController() }
      const signals = { revoked: controllers.revoked.signal, lost: controllers.lost.signal }
      function end(): void {
        const reason = new ClosedError('the work on the partition has ended')
        controllers.revoked.abort(reason)
        controllers.lost.abort(reason)
      }
      running.add(controllers)
      try {
        await plan.work(assignedPartition(plan, progress, { ...signals, end }, commit))
      } catch {
        // The work reports its own errors. Here it only means that the partition starts again.
      }
      // It rejects only when the partition is revoked, and the loop checks that.
      await sleep(timers, restartDelayMs, { signal: signals.revoked }).catch(() => {})
      running.delete(controllers)
      end()
    }
  }

  /** The partitions whose work has not started, because record-based members may still have them. */
  let waiting = assignment.partitions
  /** Starts the partitions that are free. It throws while any is left, so that `run` calls it again. */
  async function startWaiting(): Promise<void> {
    const offsets = await starts.find(waiting, async (fresh) => {
      if (!(await store(fresh))) throw lost.signal.reason
    })
    for (const [number, offset] of offsets)
      working.push(runPartition({ number, handled: offset, committed: offset }))
    options.started()
    waiting = waiting.filter((number) => !offsets.has(number))
    if (waiting.length === 0) return
    throw new UnavailableError(
      `consumers with groups: 'records' still run; ${waiting.length} partitions move to the Kafka group "${address.groupId}" when those have stopped`,
    )
  }

  async function run(): Promise<void> {
    const { signal } = revoked
    const group = `${plan.log}.${plan.group}`
    const task = `the start of group "${group}"`
    const delayed = trackOutage(context, {
      task,
      fields: { group },
      failedEvent: 'groupDelayed',
      signal,
    })
    const retry = { signal, backoff: startBackoff, stream: 'kafka-group', background: true }
    const starting = retryUntilDone(runtime, { ...retry, outage: delayed }, startWaiting)
    // It rejects only when the partitions are revoked. `delayed` reports each failure.
    await untilAborted(starting, signal).catch(() => {})
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve))
    await Promise.all(working)
  }
  const ended = run()

  return {
    assignment,
    ended,
    renew(sentMs) {
      if (revoked.signal.aborted) return
      deadline?.cancel()
      const leftMs = sentMs + sessionMs * (1 - leaseDriftMargin) - clock.monotonicMs()
      if (leftMs <= 0) return lose()
      deadline = timers.schedule(leftMs, lose, { background: true })
    },
    async release(reason) {
      revoke(reason)
      await Promise.race([ended, whenLost])
      lose()
    },
    lose,
  }
}
