/**
 * Helpers for the queue cases: publishing, consuming and settling.
 */
import type {
  Delivery,
  Inflow,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  QueueStore,
  ReceiveOptions,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { CheckFailed, check, checkEqual } from '../assertions.ts'
import type { CaseContext, ConformanceCase } from '../conformance.ts'

export type QueueCase = ConformanceCase<QueueStore>

export interface QueueFixture {
  readonly queue: string
  readonly store: QueueStore
  /** Publishes the messages in sequence, and checks that each is stored. */
  publish(...messages: readonly QueueMessage[]): Promise<void>
  consume(options?: ConsumeOptions): Consumer
  /** Waits until it holds, for as long as a busy machine may need. */
  until(claim: string, holds: () => boolean | Promise<boolean>): Promise<void>
}

export interface ConsumeOptions extends Partial<ReceiveOptions> {
  readonly store?: QueueStore
  /** Settles each delivery at once. */
  readonly respond?: (delivery: Delivery) => Settlement
}

export interface Consumer {
  readonly messageSource: Inflow
  /** All deliveries so far. */
  readonly got: readonly Delivery[]
  readonly lost: readonly string[]
  /** Waits for this many deliveries in all. @returns the last of them. */
  wait(count: number): Promise<Delivery>
  settle(delivery: Delivery, settlement?: Settlement): Promise<'settled' | 'lost'>
}

export const done: Settlement = { outcome: 'done' }
export const retry = (delayMs = 0, counts = true): Settlement => ({
  outcome: 'retry',
  delayMs,
  counts,
})
export const dead = (reason = 'poison', parksKey = false): Settlement => ({
  outcome: 'dead',
  reason,
  parksKey,
})

export const message = (id: string, overrides: Partial<QueueMessage> = {}): QueueMessage => ({
  id,
  body: `"${id}"`,
  ...overrides,
})

export const idsOf = (deliveries: readonly Delivery[]): readonly string[] =>
  deliveries.map((delivery) => delivery.message.id)

/** Skips a case if the driver lacks one of these capabilities. */
export const needs =
  (...names: readonly (keyof QueueCapabilities)[]) =>
  ({ capabilities }: QueueStore): string | undefined => {
    const missing = names.find((name) => capabilities[name] === 'refused')
    return missing && `the driver refuses ${missing}`
  }
export const needsInspection = ({ inspection }: QueueStore): string | undefined =>
  inspection ? undefined : 'the driver has no inspection'

/** The message options that this store needs in order to cancel a message. */
export const cancellable = ({ capabilities }: QueueStore): Partial<QueueMessage> =>
  capabilities.cancel === 'composed' ? { once: 'remembered' } : {}

/** The shortest lease that a case should trust on a busy machine. */
export const shortTtlMs = ({ capabilities }: QueueStore): number =>
  Math.max(1_000, capabilities.ttlMinMs)
/** Long enough to see that nothing comes. */
export const quietMs = 300
const longTtlMs = 60_000
const timeoutMs = 30_000

/** Runs the case on a queue of its own, and ends its consumers afterwards. */
export const onQueue =
  (
    run: (fixture: QueueFixture, context: CaseContext<QueueStore>) => Promise<void>,
    settings: Partial<QueueSettings> = {},
  ) =>
  async (context: CaseContext<QueueStore>): Promise<void> => {
    const { store, passMs, unique, runtime } = context
    const queue = unique('queue')
    await store.declare(queue, settings)
    const consumers: Consumer[] = []
    const until: QueueFixture['until'] = async (claim, holds) => {
      const endMs = runtime.clock.monotonicMs() + timeoutMs
      while (!(await holds())) {
        if (runtime.clock.monotonicMs() > endMs) throw new CheckFailed(`not in time: ${claim}`)
        await passMs(2)
      }
    }
    const fixture: QueueFixture = {
      queue,
      store,
      until,
      async publish(...messages) {
        for (const item of messages) checkEqual(await store.publish(queue, item), 'stored', item.id)
      },
      consume(options = {}) {
        const consumer = startConsumer(options.store ?? store, queue, options, until)
        consumers.push(consumer)
        return consumer
      },
    }
    try {
      await run(fixture, context)
    } finally {
      await Promise.all(consumers.map(stopConsumer))
    }
  }

function startConsumer(
  store: QueueStore,
  queue: string,
  { respond, inFlightMax = 10, ttlMs = longTtlMs }: ConsumeOptions,
  until: QueueFixture['until'],
): Consumer {
  const got: Delivery[] = []
  const lost: string[] = []
  const messageSource = store.receive(
    queue,
    { inFlightMax, ttlMs },
    {
      delivered(delivery) {
        got.push(delivery)
        if (respond) void messageSource.settle(delivery.receipt, respond(delivery))
      },
      lost: (receipt) => void lost.push(receipt),
    },
  )
  return {
    messageSource,
    got,
    lost,
    async wait(count) {
      await until(`${count} deliveries`, () => got.length >= count).catch((error: unknown) => {
        throw new CheckFailed(`got ${idsOf(got).join(', ') || 'nothing'}`, { cause: error })
      })
      const last = got[count - 1]
      check(last !== undefined, 'there is a last delivery')
      return last
    },
    settle: ({ receipt }, settlement = done) => messageSource.settle(receipt, settlement),
  }
}

async function stopConsumer({ messageSource, got }: Consumer): Promise<void> {
  const stopped = messageSource.stop()
  await Promise.all(got.map(({ receipt }) => messageSource.settle(receipt, done)))
  await stopped
}
