/**
 * A member of a consumer group. From `start()` until `stop()`, it works on each partition that is assigned to it.
 *
 * It joins in `start()`, or in the background if the store is unavailable then. It leaves the group for a while if it
 * meets a message that it cannot read, so that a newer process gets the partition (`handOver`).
 *
 * A stop has two signals. `stopping` makes it leave the group, which waits for the running handlers. `halted` follows
 * when they have finished or `drainMs` has passed, and aborts those that are still running.
 */

import { requireInteger } from '../../../core/options/arguments.ts'
import type { LogStore, Membership } from '../../../core/ports/log-store.ts'
import type { Part, Running } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { responseTimeoutMs } from '../dispatch/engine-timeout.ts'
import { PartitionWorker } from './partition-worker.ts'
import type { GroupConsumerConfig, GroupResources } from './types.ts'

const openBackoff = { baseMs: 200, capMs: 60_000, jitter: 'equal' } as const
/** How long the last checkpoints may take when the consumer stops. What they miss is handled again elsewhere. */
const lastCommitsMs = 2_000
/** How long `node.start()` waits for a consumer with `start: 'newest'` to join its group. */
const joinTimeoutMs = 5_000
/** A timer may fire a little before the clock reaches its time. */
const timerSlackMs = 100
/** How long a consumer that cannot read a message stays out of its group, and how often it checks that others remain. */
const absence = { durationMs: 60_000, checkEveryMs: 5_000 } as const

export function createGroupConsumer<Payload>(
  config: Omit<GroupConsumerConfig<Payload>, 'dead'>,
  resourceSource: GroupResources<Payload> | (() => Promise<GroupResources<Payload>>),
): Running & Part {
  const { log, name, label, ttlMs, start: begin = 'oldest', keepUnread = true } = config
  const { runtime, observer } = log.node
  const { clock, timers } = runtime
  const task = `the consumer of group "${label}"`
  const lifecycle = createLifecycle(task, { drain })
  const leaving = new AbortController()
  const stopping = leaving.signal
  /** Settles when the group has been left for good. */
  let left: Promise<unknown> | undefined
  const outageOptions = { task, fields: { queue: label }, responseTimeoutMs, signal: stopping }
  const groupOutage = trackOutage(log.node, outageOptions)
  const openOutage = trackOutage(log.node, { ...outageOptions, failedEvent: 'consumerDelayed' })
  const halted = new AbortController()
  let membership: Membership | undefined
  let isHandingOver = false
  /** The consumer of the dead letters that are sent back to this group. */
  let redriveConsumer = typeof resourceSource === 'function' ? undefined : resourceSource.letters
  let removeSnapshot = (): void => {}

  /** From when a new group with `start: 'newest'` must get every message, however late it is created. */
  let askedAtMs = clock.monotonicMs()
  /** The consumer was defined after `node.start()`, so no caller awaits its start. */
  let isLate = false

  /** @param isAwaited the user sends nothing that the group must get until this has resolved. */
  async function join(isAwaited: boolean): Promise<void> {
    const store = await log.open()
    // A replaced consumer must not replace the redrive consumer of its successor.
    if (stopping.aborted && redriveConsumer === undefined) return
    const resources = typeof resourceSource === 'function' ? await resourceSource() : resourceSource
    redriveConsumer = resources.letters
    if (stopping.aborted) return redriveConsumer.stop()
    const worker = new PartitionWorker({
      config: { ...config, ...resources },
      store,
      halted: halted.signal,
      onUnreadable() {
        if (isHandingOver || stopping.aborted) return
        isHandingOver = true
        runtime.tasks.spawn(`hand over group ${label}`, async () => {
          await handOver(store, enter)
          isHandingOver = false
        })
      },
    })
    const options = { ttlMs, begin, keepUnread, outage: groupOutage }
    const enter = (): Membership => store.join(log.name, name, options, worker.work)
    const untilMs = isAwaited ? clock.monotonicMs() + joinTimeoutMs - timerSlackMs : askedAtMs
    const waiting = { sinceMs: askedAtMs, untilMs }
    membership = store.join(log.name, name, { ...options, waiting }, worker.work)
    removeSnapshot = observer.snapshot(`groups/${resources.label}`, async () => {
      const inLog = await store.stats(log.name, name)
      // The queue's snapshot reports its dead letters, and its engine's failures.
      const { waiting, oldestMs } = await resources.dead.addToStats(inLog).catch(() => inLog)
      const partitions = worker.partitions()
      return { group: resources.label, partitions, ...inLog, waiting, oldestMs }
    })
    if (begin === 'newest') await settledWithin(timers, joinTimeoutMs, membership.joined)
  }

  /** Members take no more than their share, so a partition reaches another one only if this one leaves the group. */
  async function handOver(store: LogStore, enter: () => Membership): Promise<void> {
    // `track` reports a failure. Without an answer, this consumer may be the only one.
    const countMembers = (): Promise<number> =>
      groupOutage.track(store.stats(log.name, name)).then(
        (stats) => stats.members,
        () => 0,
      )
    if ((await countMembers()) < 2 || stopping.aborted) return
    await membership?.leave().catch((error: unknown) => groupOutage.failed(error))
    for (let awayMs = 0; awayMs < absence.durationMs; awayMs += absence.checkEveryMs) {
      if (stopping.aborted || (await countMembers()) === 0) break
      await sleep(timers, absence.checkEveryMs, { signal: stopping }).catch(() => {})
    }
    if (!stopping.aborted) membership = enter()
  }

  /** For a store that was busy when the node started. */
  async function joinWhenOpen(): Promise<void> {
    const retry = { signal: stopping, backoff: openBackoff, stream: 'topic-open', background: true }
    // It rejects only when the consumer stops.
    await retryUntilDone(runtime, { ...retry, outage: openOutage }, () => join(false)).catch(
      () => {},
    )
  }

  async function drain(drainMs: number, reason: Error): Promise<void> {
    leaving.abort(reason)
    removeSnapshot()
    left ??= membership?.leave(halted.signal) ?? Promise.resolve()
    await Promise.all([settledWithin(timers, drainMs, left), redriveConsumer?.stop({ drainMs })])
    halted.abort(reason)
    await settledWithin(timers, lastCommitsMs, left)
  }

  return {
    role: 'source',
    ...lifecycle.running,
    workInFlight: () => (membership === undefined ? 0 : config.slots.inUse()),
    quiesce() {
      leaving.abort()
      left ??= membership?.leave()
      return Promise.allSettled([left, (redriveConsumer as Part | undefined)?.quiesce?.()])
    },
    onLateStart() {
      isLate = true
    },
    async start() {
      if (!isLate) askedAtMs = clock.monotonicMs()
      const { capabilities } = await log.node.port('logs')
      requireInteger(`ttlMs of group "${label}"`, ttlMs, capabilities.ttlMinMs, 86_400_000)
      await log.node.port('records')
      await log.start()
      await join(!isLate).catch((error: unknown) => {
        openOutage.failed(error)
        runtime.tasks.spawn(`join group ${label}`, joinWhenOpen)
      })
    },
  }
}
