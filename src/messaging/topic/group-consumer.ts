/**
 * A member of a consumer group. From `start()` until `stop()`, it works on each partition that is assigned to it.
 */

import { requireInteger } from '../../ports/arguments.ts'
import type { LogStore, Membership } from '../../ports/log-store.ts'
import type { Part, Running } from '../../ports/node.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../runtime/lifecycle/retry-loop.ts'
import { settledWithin, sleep } from '../../runtime/sleep.ts'
import { answerWithinMs } from '../dispatch/engine-timeout.ts'
import type { GroupPlace, GroupPlan } from './contract.ts'
import { partitionWorker } from './partition-worker.ts'

const openPause = { baseMs: 200, capMs: 60_000, jitter: 'equal' } as const
/** How long the last checkpoints may take when the consumer stops. What they miss is handled again elsewhere. */
const lastCommitsMs = 2_000
/** How long `node.start()` waits for a consumer with `start: 'newest'` to join its group. */
const joinedMs = 5_000
/** How long a consumer that cannot read a message stays out of its group, and how often it checks that others remain. */
const absence = { durationMs: 60_000, checkEveryMs: 5_000 } as const

export function groupConsumer<Payload>(
  plan: Omit<GroupPlan<Payload>, 'dead'>,
  placed: GroupPlace<Payload> | (() => Promise<GroupPlace<Payload>>),
): Running & Part {
  const { log, name, label, ttlMs, start: begin = 'oldest' } = plan
  const { runtime, observer } = log.node
  const { timers } = runtime
  const task = `the consumer of group "${label}"`
  const lifecycle = createLifecycle(task, { drain })
  const { stopping } = lifecycle
  const reported = { task, fields: { queue: label }, answerWithinMs, signal: stopping }
  const attending = trackOutage(log.node, reported)
  const opening = trackOutage(log.node, { ...reported, failedEvent: 'consumerDelayed' })
  const halted = new AbortController()
  let membership: Membership | undefined
  let isHandingOver = false
  let letters = typeof placed === 'function' ? undefined : placed.letters
  let withdraw = (): void => {}

  async function join(): Promise<void> {
    const store = await log.open()
    const place = typeof placed === 'function' ? await placed() : placed
    letters = place.letters
    if (stopping.aborted) return letters.stop()
    const worker = partitionWorker({ ...plan, ...place }, store, halted.signal, () => {
      if (isHandingOver || stopping.aborted) return
      isHandingOver = true
      runtime.tasks.spawn(`hand over group ${label}`, async () => {
        await handOver(store, enter)
        isHandingOver = false
      })
    })
    const enter = (): Membership =>
      store.join(log.name, name, { ttlMs, begin, outage: attending }, worker.work)
    membership = enter()
    withdraw = observer.snapshot(`groups/${place.label}`, async () => {
      return {
        group: place.label,
        partitions: worker.partitions(),
        ...(await store.stats(log.name, name)),
      }
    })
    if (begin === 'newest') await settledWithin(timers, joinedMs, membership.joined)
  }

  /** Members take no more than their share, so a partition reaches another one only if this one leaves the group. */
  async function handOver(store: LogStore, enter: () => Membership): Promise<void> {
    // `track` reports a failure. Without an answer, this consumer may be the only one.
    const members = (): Promise<number> =>
      attending.track(store.stats(log.name, name)).then(
        (stats) => stats.members,
        () => 0,
      )
    if ((await members()) < 2 || stopping.aborted) return
    await membership?.leave().catch((error: unknown) => attending.failed(error))
    for (let awayMs = 0; awayMs < absence.durationMs; awayMs += absence.checkEveryMs) {
      if (stopping.aborted || (await members()) === 0) break
      await sleep(timers, absence.checkEveryMs, { signal: stopping }).catch(() => {})
    }
    if (!stopping.aborted) membership = enter()
  }

  /** For a store that was busy when the node started. */
  async function joinWhenOpen(): Promise<void> {
    const retry = { signal: stopping, backoff: openPause, stream: 'topic-open', background: true }
    // It rejects only when the consumer stops.
    await retryUntilDone(runtime, { ...retry, outage: opening }, join).catch(() => {})
  }

  async function drain(drainMs: number, why: Error): Promise<void> {
    withdraw()
    const left = membership?.leave() ?? Promise.resolve()
    await Promise.all([settledWithin(timers, drainMs, left), letters?.stop({ drainMs })])
    halted.abort(why)
    await settledWithin(timers, lastCommitsMs, left)
  }

  return {
    role: 'source',
    ...lifecycle.running,
    async start() {
      const { capabilities } = await log.node.port('logs')
      requireInteger(`ttlMs of group "${label}"`, ttlMs, capabilities.ttlMinMs, 86_400_000)
      await log.node.port('records')
      await log.start()
      await join().catch((error: unknown) => {
        opening.failed(error)
        runtime.tasks.spawn(`join group ${label}`, joinWhenOpen)
      })
    },
  }
}
