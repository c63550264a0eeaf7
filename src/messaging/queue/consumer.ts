/**
 * The lifecycle of a queue's consumer. From `start()` until `stop()`, the store delivers messages while there are free slots.
 * The driver sends the heartbeats.
 */

import { outcomeOf } from '../../errors.ts'
import { requireInteger } from '../../ports/arguments.ts'
import type { Pausable } from '../../ports/node.ts'
import type { Inflow, QueueStore } from '../../ports/queue-store.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { type Outage, trackOutage } from '../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../runtime/lifecycle/retry-loop.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { answerWithinMs } from '../dispatch/engine-timeout.ts'
import { type ConsumerPlan, type InFlight, inFlight } from './in-flight.ts'
import { requireSupport } from './support.ts'

const openPause = { baseMs: 200, capMs: 60_000, jitter: 'equal' } as const
/** How long shutdown waits for the last settlements. Unsettled messages are redelivered. */
const lastAnswersMs = 2_000

export function consumer(plan: ConsumerPlan): Pausable {
  const { queue, ttlMs } = plan
  const { name, node } = queue
  const { runtime, observer } = node
  const { timers } = runtime
  const task = `the consumer of queue "${name}"`
  const lifecycle = createLifecycle(task, { drain })
  const { stopping } = lifecycle
  const reported = { task, fields: { queue: name }, answerWithinMs, signal: stopping }
  const receiving = trackOutage(node, { ...reported, failedEvent: 'claimFailed' })
  const intake = intakeOf(plan, stopping, receiving)
  let withdraw = (): void => {}

  /** For a store that was busy when the node started. */
  async function receiveWhenOpen(): Promise<void> {
    const opening = trackOutage(node, { ...reported, failedEvent: 'consumerDelayed' })
    const failed: Outage['failed'] = (error, fields) =>
      opening.failed(error, { ...fields, outcome: outcomeOf(error) })
    const retry = { signal: stopping, backoff: openPause, stream: 'queue-open', background: true }
    await retryUntilDone(runtime, { ...retry, outage: { ...opening, failed } }, async () =>
      intake.receive((await queue.open()).store),
    ).catch(() => {}) // it rejects only when the consumer stops
  }

  async function drain(drainMs: number, why: Error): Promise<void> {
    withdraw()
    const { held } = intake
    if (held === undefined) return
    const ended = intake.end()
    await settledWithin(timers, drainMs, ended)
    held.giveBackAll(why)
    await settledWithin(timers, lastAnswersMs, ended)
  }

  return {
    role: 'source',
    ...lifecycle.running,
    async start() {
      const { capabilities } = await queue.start()
      requireInteger(`ttlMs of queue "${name}"`, ttlMs, capabilities.ttlMinMs, 86_400_000)
      requireSupport(name, capabilities, 'delay', 'the pause before another attempt')
      requireSupport(name, capabilities, 'deadLetters', 'attemptsMax')
      if (stopping.aborted) return
      withdraw = observer.snapshot(`consumers/${plan.label}`, () => {
        const { held, isPaused } = intake
        const slowest = held?.slowest() ?? []
        return {
          queue: name,
          inHand: held?.size() ?? 0,
          concurrency: plan.isBatch ? plan.inFlightMax : plan.callsMax,
          ...(isPaused && { isPaused }),
          ...(slowest.length > 0 && { slowest }),
        }
      })
      const opened = queue.current()
      if (opened !== undefined) intake.receive(opened.store)
      else runtime.tasks.spawn(`open queue ${name}`, receiveWhenOpen)
    },
    pause: intake.pause,
  }
}

/** A subscription that can be paused. It resumes only after the previous one has drained, so that `concurrency` holds. */
function intakeOf(plan: ConsumerPlan, stopping: AbortSignal, outage: Outage) {
  const { queue, inFlightMax, ttlMs } = plan
  let store: QueueStore | undefined
  let inflow: Inflow | undefined
  let ending: Promise<void> | undefined
  const intake = {
    held: undefined as InFlight | undefined,
    isPaused: false,
    receive(opened = store): void {
      store = opened
      if (store === undefined || inflow !== undefined || intake.isPaused || stopping.aborted) return
      let own: Inflow | undefined
      intake.held = inFlight(plan, store.capabilities.delayMaxMs, () => own)
      own = store.receive(queue.name, { inFlightMax, ttlMs, outage }, intake.held)
      inflow = own
    },
    end(): Promise<void> {
      ending ??= inflow?.stop()
      intake.held?.giveBackWaiting()
      return ending ?? Promise.resolve()
    },
    pause(isPaused: boolean): void {
      intake.isPaused = isPaused
      if (!isPaused) intake.receive()
      if (!isPaused || inflow === undefined || ending !== undefined) return
      const ended = intake.end()
      queue.node.runtime.tasks.spawn(`pause of queue ${queue.name}`, () =>
        ended.finally(() => {
          inflow = ending = undefined
          intake.receive()
        }),
      )
    },
  }
  return intake
}
