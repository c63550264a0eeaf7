/**
 * The composed queue store under test, over an engine that knows no ids. Producers send each message until they hear that it
 * is stored, though confirmations get lost and some sendings fail, and take some of them back. Processes are killed and
 * stopped, the machine loses power, hints get lost, the wall clock steps.
 *
 * A step forward shortens `retainMs`, and an id that is sent after it is a new message. So the queue whose messages are
 * sent again remembers ids for longer than any step. A second queue forgets them soon: its messages are sent once, with
 * a delay, and are all taken back.
 *
 * The checkers, the first two at once and the last one after healing:
 *   doubled     no message comes as new twice, however often it was sent
 *   taken-back  what was taken back does not come
 *   no-loss     every message that was stored comes, unless it was taken back
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import {
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../src/core/errors/errors.ts'
import type { QueueStore } from '../../../src/core/ports/queue-store.ts'
import { composedQueues } from '../../../src/features/messaging/composed/queue-store.ts'
import type { World } from '../../../src/testing/simulator/world.ts'

export type ComposedBug = 'tombstone-expires-with-id'

interface ScenarioContext {
  readonly world: World
  readonly bug: ComposedBug | undefined
  readonly stored: Set<string>
  readonly takenBack: Set<string>
  /** Perhaps: the answer has not come. */
  readonly doubtful: Set<string>
  readonly handled: Set<string>
  /** As new, by boot: a power cut may take counts back. */
  readonly fresh: Set<string>
  /** By producer, the number that it is at. */
  readonly progress: Map<string, number>
}

const producers = ['a', 'b', 'c'] as const
const perProducer = 12
const queue = 'orders'
const retainMs = { orders: 604_800_000, reminders: 30_000 } as const

export function composedQueueScenario(bug?: ComposedBug): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    const shared: ScenarioContext = {
      world,
      bug,
      stored: new Set(),
      takenBack: new Set(),
      doubtful: new Set(),
      handled: new Set(),
      fresh: new Set(),
      progress: new Map(),
    }
    for (const name of producers) {
      machine.process(`producer-${name}`, (runtime) => produce(runtime, name, shared))
    }
    for (const name of ['consumer-1', 'consumer-2']) {
      machine.process(name, (runtime) => consume(runtime, queue, shared))
    }
    machine.process('reminder', (runtime) => remind(runtime, shared))
    machine.process('reminded', (runtime) => consume(runtime, 'reminders', shared))
    const verify = async ({ timers }: Runtime): Promise<void> => {
      const { progress, stored, handled, doubtful } = shared
      const isSent = () => producers.every((name) => (progress.get(name) ?? 0) >= perProducer)
      const isMissing = (id: string) => !handled.has(id) && !doubtful.has(id)
      // The world gives up after its time, and says what it waited for: no-loss.
      while (!isSent() || [...stored].some(isMissing)) await sleep(timers, 500)
      // Late repeats, if any were wrongly possible, get their chance.
      await sleep(timers, 30_000)
    }
    world.afterHealing('every stored message came (no-loss)', verify, { machine: machine.name })
  }
}

async function produce(runtime: Runtime, name: string, shared: ScenarioContext): Promise<void> {
  const { progress, stored, takenBack, doubtful, handled, world } = shared
  const store = await openStore(runtime, shared)
  const { timers, random } = runtime
  for (;;) {
    // Kept outside the process: a restarted producer goes on with the same message.
    const number = progress.get(name) ?? 0
    if (number >= perProducer) return
    const id = `${name}-${number}`
    try {
      await store.publish(queue, { id, body: '', once: 'remembered' })
      stored.add(id)
      if (random.fraction('take-back') < 0.2) {
        doubtful.add(id)
        if (await store.cancel(queue, id)) {
          if (handled.has(id)) world.fail('taken-back', `${id} had come already`)
          takenBack.add(id)
          world.reached('a message was taken back')
        } else if (!takenBack.has(id)) doubtful.delete(id)
      }
      progress.set(name, number + 1)
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
    }
    await sleep(timers, random.fraction('pace') * 200)
  }
}

async function remind(runtime: Runtime, shared: ScenarioContext): Promise<void> {
  const store = await openStore(runtime, shared)
  for (let number = 0; number < perProducer; number += 1) {
    const id = runtime.random.id('reminder')
    try {
      await store.publish('reminders', { id, body: '', once: 'remembered', delayMs: 2_000 })
      if (await store.cancel('reminders', id)) {
        if (shared.handled.has(id)) shared.world.fail('taken-back', `${id} had come already`)
        shared.takenBack.add(id)
      }
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
    }
    await sleep(runtime.timers, 300)
  }
}

async function consume(runtime: Runtime, name: string, shared: ScenarioContext): Promise<void> {
  const { world, handled, takenBack, fresh } = shared
  const store = await openStore(runtime, shared)
  const messageSource = store.receive(
    name,
    { inFlightMax: 4, ttlMs: 1_500 },
    {
      delivered({ receipt, attempt, message: { id } }) {
        const key = `${runtime.clock.bootId} ${id}`
        if (takenBack.has(id)) world.fail('taken-back', `${id} came all the same`)
        if (attempt === 1 && fresh.has(key)) world.fail('doubled', `${id} came as new twice`)
        if (attempt === 1) fresh.add(key)
        handled.add(id)
        const pauseMs = runtime.random.fraction('work') * 100
        runtime.timers.schedule(
          pauseMs,
          () => void messageSource.settle(receipt, { outcome: 'done' }),
        )
      },
      lost() {},
    },
  )
  await new Promise<never>(() => {}) // it works until it is killed
}

async function openStore(runtime: Runtime, { bug }: ScenarioContext): Promise<QueueStore> {
  const context = { runtime, namespace: 'trial', observer: silentObserver }
  const { queues, records } = await sqlite('/composed.db').open(context)
  const put: typeof records.put = (write) =>
    records.put(
      bug && write.space === 'queue-cancelled'
        ? { ...write, expiresInMs: retainMs.reminders }
        : write,
    )
  const store = composedQueues(withoutIds(queues, runtime), { ...records, put }, runtime)
  for (;;) {
    try {
      await store.declare(queue, { retainMs: retainMs.orders })
      await store.declare('reminders', { retainMs: retainMs.reminders })
      return store
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
      await sleep(runtime.timers, 100)
    }
  }
}

/** Some messages are stored and their sender does not hear of it; some are not stored. */
function withoutIds(inner: QueueStore, { random }: Runtime): QueueStore {
  const refused = 'refused' as const
  const lacks = { onceRemembered: refused, onceWhileWaiting: refused, cancel: refused }
  return {
    ...inner,
    capabilities: { ...inner.capabilities, ...lacks },
    async publish(name, message) {
      const end = random.fraction('answer')
      if (end < 0.1) throw new UnavailableError('the broker is away')
      const published = await inner.publish(name, message)
      if (end < 0.3) throw new OutcomeUnknownError('the confirmation was lost')
      return published
    },
  }
}
