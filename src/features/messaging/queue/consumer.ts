/**
 * The lifecycle of a queue's consumer. From `start()` until `stop()`, the store delivers messages while there are free slots.
 * The driver sends the heartbeats.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { Pausable } from '../../../core/ports/node.ts'
import type { Inflow, QueueStore } from '../../../core/ports/queue-store.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { responseTimeoutMs } from '../dispatch/engine-timeout.ts'
import { type ConsumerConfig, type InFlight, trackInFlight } from './in-flight.ts'
import { requireSupport } from './support.ts'

const openBackoff = { baseMs: 200, capMs: 60_000, jitter: 'equal' } as const
/** How long shutdown waits for the last settlements. Unsettled messages are redelivered. */
const finalSettleMs = 2_000

export function createConsumer(config: ConsumerConfig): Pausable {
  const { queue, ttlMs } = config
  const { name, node } = queue
  const { runtime, observer } = node
  const { timers } = runtime
  const task = `the consumer of queue "${name}"`
  const lifecycle = createLifecycle(task, { drain })
  const { stopping } = lifecycle
  const outageOptions = { task, fields: { queue: name }, responseTimeoutMs, signal: stopping }
  const receiveOutage = trackOutage(node, { ...outageOptions, failedEvent: 'claimFailed' })
  const subscription = createSubscription(config, stopping, receiveOutage)
  let removeSnapshot = (): void => {}

  /** For a store that was busy when the node started. */
  async function receiveWhenOpen(): Promise<void> {
    const openOutage = trackOutage(node, { ...outageOptions, failedEvent: 'consumerDelayed' })
    const failed: Outage['failed'] = (error, fields) =>
      openOutage.failed(error, { ...fields, outcome: outcomeOf(error) })
    const retry = { signal: stopping, backoff: openBackoff, stream: 'queue-open', background: true }
    await retryUntilDone(runtime, { ...retry, outage: { ...openOutage, failed } }, async () =>
      subscription.receive((await queue.open()).store),
    ).catch(() => {}) // it rejects only when the consumer stops
  }

  async function drain(drainMs: number, reason: Error): Promise<void> {
    removeSnapshot()
    const { held } = subscription
    if (held === undefined) return
    const ended = subscription.end()
    await settledWithin(timers, drainMs, ended)
    held.releaseAll(reason)
    await settledWithin(timers, finalSettleMs, ended)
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
      removeSnapshot = observer.snapshot(`consumers/${config.label}`, () => {
        const { held, isPaused } = subscription
        const slowest = held?.slowest() ?? []
        return {
          queue: name,
          inHand: held?.size() ?? 0,
          concurrency: config.isBatch ? config.inFlightMax : config.callsMax,
          ...(isPaused && { isPaused }),
          ...(slowest.length > 0 && { slowest }),
        }
      })
      const opened = queue.current()
      if (opened !== undefined) subscription.receive(opened.store)
      else runtime.tasks.spawn(`open queue ${name}`, receiveWhenOpen)
    },
    pause: subscription.pause,
    workInFlight: () => subscription.held?.size() ?? 0,
    quiesce() {
      subscription.isPaused = true
      return subscription.end()
    },
  }
}

/** A subscription that can be paused. It resumes only after the previous one has drained, so that `concurrency` holds. */
function createSubscription(config: ConsumerConfig, stopping: AbortSignal, outage: Outage) {
  const { queue, inFlightMax, ttlMs } = config
  let store: QueueStore | undefined
  let messageSource: Inflow | undefined
  let ending: Promise<void> | undefined
  const subscription = {
    held: undefined as InFlight | undefined,
    isPaused: false,
    receive(opened = store): void {
      store = opened
      if (
        store === undefined ||
        messageSource !== undefined ||
        subscription.isPaused ||
        stopping.aborted
      )
        return
      let current: Inflow | undefined
      subscription.held = trackInFlight(config, store.capabilities.delayMaxMs, () => current)
      const options = { inFlightMax, ttlMs, outage, takeLimit: subscription.held.takeLimit }
      current = store.receive(queue.name, options, subscription.held)
      messageSource = current
    },
    end(): Promise<void> {
      ending ??= messageSource?.stop()
      subscription.held?.releaseWaiting()
      return ending ?? Promise.resolve()
    },
    pause(isPaused: boolean): void {
      subscription.isPaused = isPaused
      if (!isPaused) subscription.receive()
      if (!isPaused || messageSource === undefined || ending !== undefined) return
      const ended = subscription.end()
      queue.node.runtime.tasks.spawn(`pause of queue ${queue.name}`, () =>
        ended.finally(() => {
          messageSource = ending = undefined
          subscription.receive()
        }),
      )
    },
  }
  return subscription
}
