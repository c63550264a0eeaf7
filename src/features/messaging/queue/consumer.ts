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
import { type ConsumerConfig, InFlight } from './in-flight.ts'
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
  const subscription = new Subscription(config, stopping, receiveOutage)
  let removeSnapshot = (): void => {}

  /** For a store that was busy when the node started. */
  async function receiveWhenOpen(): Promise<void> {
    const openOutage = trackOutage(node, { ...outageOptions, failedEvent: 'consumerDelayed' })
    const failed: Outage['failed'] = (error, fields) =>
      openOutage.failed(error, { ...fields, outcome: outcomeOf(error) })
    const retry = { signal: stopping, backoff: openBackoff, stream: 'queue-open', background: true }
    await retryUntilDone(runtime, { ...retry, outage: { ...openOutage, failed } }, async () =>
      subscription.start((await queue.open()).store),
    ).catch(() => {}) // it rejects only when the consumer stops
  }

  async function drain(drainMs: number, reason: Error): Promise<void> {
    removeSnapshot()
    const { inFlight } = subscription
    if (inFlight === undefined) return
    const ended = subscription.end()
    await settledWithin(timers, drainMs, ended)
    inFlight.releaseAll(reason)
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
        const { inFlight, isPaused } = subscription
        const slowest = inFlight?.slowest() ?? []
        return {
          queue: name,
          inHand: inFlight?.size() ?? 0,
          concurrency: config.isBatch ? config.inFlightMax : config.callsMax,
          ...(isPaused && { isPaused }),
          ...(slowest.length > 0 && { slowest }),
        }
      })
      const opened = queue.current()
      if (opened !== undefined) subscription.start(opened.store)
      else runtime.tasks.spawn(`open queue ${name}`, receiveWhenOpen)
    },
    pause: (isPaused) => subscription.setPaused(isPaused),
    workInFlight: () => subscription.inFlight?.size() ?? 0,
    quiesce() {
      subscription.isPaused = true
      return subscription.end()
    },
  }
}

/** A subscription that can be paused. It resumes only after the previous one has drained, so that `concurrency` holds. */
class Subscription {
  /** Of the current or the last subscription. */
  inFlight: InFlight | undefined
  isPaused = false
  readonly #config: ConsumerConfig
  readonly #stopping: AbortSignal
  readonly #outage: Outage
  #store: QueueStore | undefined
  /** Set from the subscription until a pause has drained it. */
  #inflow: Inflow | undefined
  #ending: Promise<void> | undefined

  constructor(config: ConsumerConfig, stopping: AbortSignal, outage: Outage) {
    this.#config = config
    this.#stopping = stopping
    this.#outage = outage
  }

  start(store: QueueStore): void {
    this.#store = store
    this.#subscribeIfDue()
  }

  /** Takes no more messages. Resolves when those in flight are settled. */
  end(): Promise<void> {
    this.#ending ??= this.#inflow?.stop()
    this.inFlight?.releaseWaiting()
    return this.#ending ?? Promise.resolve()
  }

  setPaused(isPaused: boolean): void {
    this.isPaused = isPaused
    if (isPaused) this.#drainForPause()
    else this.#subscribeIfDue()
  }

  #drainForPause(): void {
    if (this.#inflow === undefined || this.#ending !== undefined) return
    const { node, name } = this.#config.queue
    const ended = this.end()
    node.runtime.tasks.spawn(`pause of queue ${name}`, () =>
      ended.finally(() => {
        this.#inflow = undefined
        this.#ending = undefined
        this.#subscribeIfDue()
      }),
    )
  }

  #subscribeIfDue(): void {
    const store = this.#store
    if (store === undefined || this.#inflow !== undefined) return
    if (this.isPaused || this.#stopping.aborted) return
    const { queue, inFlightMax, ttlMs } = this.#config
    // Each subscription settles its own messages, also after the next one has begun.
    let inflow: Inflow | undefined
    const inFlight = new InFlight(this.#config, store.capabilities.delayMaxMs, () => inflow)
    this.inFlight = inFlight
    const options = { inFlightMax, ttlMs, outage: this.#outage, takeLimit: inFlight.takeLimit }
    inflow = store.receive(queue.name, options, inFlight)
    this.#inflow = inflow
  }
}
