/**
 * The queue under test. Producers send numbered messages, of a few keys or delayed; consumers in two processes write
 * each message's effect into a ledger together with the note that it happened. Processes are killed and
 * stopped, the machine loses power, hints get lost, the wall clock jumps; some consumers are stopped at the
 * worst moments: with a message that has just come, and while the store answers. Some work outlasts the patience of the queue.
 *
 * The checkers, the first three at once and the others after healing:
 *   silent-loss   whose message has gone to another finds the signal of its delivery aborted
 *   doubled       what was settled as done does not come again, unless the machine breaks down
 *   early         no message comes before its delay is over
 *   no-loss       every message whose `send` returned has its effect
 *   no-phantom    no effect without a message that was sent
 *   once          no effect twice
 *   order         effects of one key are in the order sent
 */

import { type Delivery, queue } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Inflow, QueueStore } from '../../../src/core/ports/queue-store.ts'
import type { SqlDatabase } from '../../../src/core/ports/sql-database.ts'
import { openDatabase } from '../../../src/drivers/sqlite/sql-database.ts'
import { markerTable } from '../../../src/features/transactions/participant/batch-marker.ts'
import { participant } from '../../../src/features/transactions/participant/participant.ts'
import { holdfast } from '../../../src/node/index.ts'
import { changedQueues } from '../../../src/testing/changed-queues.ts'
import type { Process, World } from '../../../src/testing/simulator/world.ts'
import { untilSuccess } from '../retries.sim.ts'

export interface QueueScenarioOptions {
  /** A bug to plant in the store. */
  readonly breakStore?: (store: QueueStore) => QueueStore
  /** A bug to plant in the handler: the effect follows the acknowledgement. */
  readonly ackFirst?: boolean
  /** The wall clock does not jump. A jump forward is believed, so messages may then come early. */
  readonly steadyClock?: boolean
  /** A bug to plant in the handler: the effect has no note beside it. */
  readonly noNote?: boolean
}

/** Longer than the wall clock may be set forward: across a reboot a step counts as time, and an id would be stored again. */
const retainMs = 7 * 86_400_000

interface Numbered {
  readonly key: string
  readonly number: number
  readonly due?: Due
}

/** Not to be handled earlier, in this boot. */
interface Due {
  readonly bootId: string
  readonly monotonicMs: number
}

/** A store counts whole milliseconds of two clocks. */
const isEarly = ({ clock }: Runtime, due: Due): boolean =>
  due.bootId === clock.bootId && clock.monotonicMs() < due.monotonicMs - 2

const ledgerTables = `
  ${markerTable}
  CREATE TABLE effect (place INTEGER PRIMARY KEY, key TEXT NOT NULL, number INTEGER NOT NULL);`
/** Messages of the last one have no key in the queue, and are delayed. */
const keys = ['a', 'b', 'c', 'delayed'] as const
const perKey = 12
const ttlMs = 1_500

export function queueScenario(options: QueueScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    /** By key, the numbers whose `send` returned, and those that may have been stored. */
    const sent = new Map<string, Set<number>>(keys.map((key) => [key, new Set()]))
    const tried = new Map<string, Set<number>>(keys.map((key) => [key, new Set()]))
    const progress = new Map<string, number>(keys.map((key) => [key, 0]))
    /** The latest attempt that a handler has begun, by boot and message: a power cut may take counts back. */
    const taken = new Map<string, number>()
    /** By message, the boot in which it was settled as done. */
    const settled = new Map<string, string>()
    for (const key of keys) {
      machine.process(`producer-${key}`, (runtime) =>
        produce(runtime, { key, sent, tried, progress, breakStore: options.breakStore }),
      )
    }
    for (const name of ['consumer-1', 'consumer-2']) {
      const process: Process = machine.process(name, (runtime) => {
        const breakStore = (store: QueueStore): QueueStore =>
          watched(options.breakStore?.(store) ?? store, { world, runtime, process, settled })
        return consume(world, runtime, { ...options, breakStore }, taken)
      })
    }
    const verify = async (runtime: Runtime): Promise<void> => {
      const ledger = await openLedger(runtime)
      for (;;) {
        const effects = await effectsOf(ledger)
        const complete = keys.every((key) => (progress.get(key) ?? 0) >= perKey)
        if (complete && lossOf(effects, sent) === undefined) break
        await sleep(runtime.timers, 500)
      }
      // Late repeats, if any were wrongly possible, get their chance.
      await sleep(runtime.timers, 30_000)
      check(world, await effectsOf(ledger), sent, tried)
    }
    world.afterHealing('every message took effect', verify, { machine: machine.name })
  }
}

interface Production {
  readonly key: string
  readonly sent: Map<string, Set<number>>
  readonly tried: Map<string, Set<number>>
  readonly progress: Map<string, number>
  readonly breakStore: QueueScenarioOptions['breakStore']
}

/** Sends the numbers of one key, one after the other, each until its `send` has returned. */
async function produce(runtime: Runtime, production: Production): Promise<void> {
  const { key, sent, tried, progress, breakStore = (store) => store } = production
  const responsesLost = (store: QueueStore): QueueStore =>
    losingResponses(breakStore(store), runtime)
  const orders = queue<Numbered>(await startNode(runtime, responsesLost), 'orders', { retainMs })
  for (;;) {
    // Kept outside the process: a restarted producer goes on with the same number and the same id.
    const number = progress.get(key) ?? 0
    if (number >= perKey) return
    tried.get(key)?.add(number)
    try {
      const id = `${key}-${number}`
      if (key === 'delayed') {
        const delayMs = 100 + number * 100
        const { bootId, monotonicMs } = runtime.clock
        const due = { bootId, monotonicMs: monotonicMs() + delayMs }
        // A repeat has another due time.
        await orders.send({ key, number, due }, { id, delayMs, throttle: true })
      } else await orders.send({ key, number }, { id, key })
      sent.get(key)?.add(number)
      progress.set(key, number + 1)
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
    }
    await sleep(runtime.timers, runtime.random.fraction('pace') * 200)
  }
}

/** Some messages are stored, and their sender does not hear of it. */
function losingResponses(store: QueueStore, { random }: Runtime): QueueStore {
  return {
    ...store,
    async publish(name, message) {
      const published = await store.publish(name, message)
      if (random.fraction('answer') < 0.1) throw new OutcomeUnknownError('the answer was lost')
      return published
    },
  }
}

interface Watch {
  readonly world: World
  readonly runtime: Runtime
  readonly process: Process
  readonly settled: Map<string, string>
}

/** Checks what the store delivers, and stops the process at some deliveries. */
function watched(store: QueueStore, { world, runtime, process, settled }: Watch): QueueStore {
  const { clock, random, timers } = runtime
  const stopSometimes = (): void => {
    if (random.fraction('stop') > 0.05) return
    process.pause(Math.ceil((1 + random.fraction('stop')) * ttlMs))
  }
  return {
    ...store,
    receive(name, options, receiver): Inflow {
      const ids = new Map<string, string>()
      const messageSource = store.receive(name, options, {
        lost: receiver.lost,
        delivered(delivery) {
          const { id } = delivery.message
          ids.set(delivery.receipt, id)
          if (settled.get(id) === clock.bootId) world.fail('doubled', `${id} came after its end`)
          stopSometimes()
          receiver.delivered(delivery)
        },
      })
      return {
        ...messageSource,
        async settle(receipt, how) {
          // Soon, so that the store has heard of us and we have not heard of that.
          timers.schedule(random.fraction('stop'), stopSometimes)
          const result = await messageSource.settle(receipt, how)
          if (result === 'settled' && how.outcome === 'done') {
            settled.set(ids.get(receipt) ?? '', clock.bootId)
          }
          return result
        },
      }
    },
  }
}

async function consume(
  world: World,
  runtime: Runtime,
  options: QueueScenarioOptions,
  taken: Map<string, number>,
): Promise<void> {
  const ledger = await openLedger(runtime)
  const node = await startNode(runtime, options.breakStore)
  const handle = async ({ key, number }: Numbered, delivery: Delivery): Promise<void> => {
    const { id } = delivery
    const isLong = runtime.random.fraction('long') < 0.15
    const endMs =
      runtime.clock.monotonicMs() + runtime.random.fraction('work') * (isLong ? 2 * ttlMs : 400)
    while (runtime.clock.monotonicMs() < endMs) {
      await sleep(runtime.timers, 25)
      await assertNotified(world, runtime, taken, delivery)
    }
    const effect = {
      sql: 'INSERT INTO effect (key, number) VALUES (?1, ?2)',
      parameters: [key, number],
    }
    if (options.noNote) {
      await ledger.run({ statements: [effect] })
      return
    }
    const once = await participant(ledger, { scope: 'orders' }).apply(id, [effect])
    if (once.status === 'applied' && !once.first) world.reached('a message came twice')
  }
  queue<Numbered>(node, 'orders').consume(
    async (numbered, delivery) => {
      const { id, attempt } = delivery
      const { due } = numbered
      if (options.steadyClock && due !== undefined && isEarly(runtime, due)) {
        world.fail('early', `${id} came before its time`)
      }
      const place = `${runtime.clock.bootId} ${id}`
      taken.set(place, Math.max(attempt, taken.get(place) ?? 0))
      if (attempt > 1) world.reached('an attempt was repeated')
      if (runtime.random.fraction('fail') < 0.1) throw new Error('the handler failed')
      if (options.ackFirst) void handle(numbered, delivery).catch(() => {})
      else await handle(numbered, delivery)
    },
    { concurrency: 4, ttlMs, attemptsMax: 1_000 },
  )
  // A program that returns has ended: this one works until it is killed.
  await new Promise<never>(() => {})
}

/** After a pause the timers that are due may still be in line behind us, so one moment is granted. */
async function assertNotified(
  world: World,
  runtime: Runtime,
  taken: ReadonlyMap<string, number>,
  { id, attempt, signal }: Delivery,
): Promise<void> {
  if ((taken.get(`${runtime.clock.bootId} ${id}`) ?? 0) <= attempt || signal.aborted) return
  await sleep(runtime.timers, 5)
  if (!signal.aborted) world.fail('silent-loss', `attempt ${attempt} of ${id} was not told`)
  else world.reached('a delivery was lost at work')
}

type Effect = readonly [key: string, number: number]

function lossOf(
  effects: readonly Effect[],
  sent: ReadonlyMap<string, ReadonlySet<number>>,
): string | undefined {
  const there = new Set(effects.map(([key, number]) => `${key}-${number}`))
  for (const [key, numbers] of sent) {
    for (const number of numbers) if (!there.has(`${key}-${number}`)) return `${key}-${number}`
  }
  return undefined
}

function check(
  world: World,
  effects: readonly Effect[],
  sent: ReadonlyMap<string, ReadonlySet<number>>,
  tried: ReadonlyMap<string, ReadonlySet<number>>,
): void {
  const lost = lossOf(effects, sent)
  if (lost !== undefined) world.fail('no-loss', `${lost} was sent and had no effect`)
  const last = new Map<string, number>()
  for (const [key, number] of effects) {
    if (!tried.get(key)?.has(number)) world.fail('no-phantom', `${key}-${number} was never sent`)
    const before = last.get(key) ?? -1
    if (number === before) world.fail('once', `${key}-${number} took effect twice`)
    else if (number < before && key !== 'delayed')
      world.fail('order', `${key}-${number} took effect after ${key}-${before}`)
    last.set(key, Math.max(before, number))
  }
}

async function effectsOf(ledger: SqlDatabase): Promise<readonly Effect[]> {
  const sql = 'SELECT key, number FROM effect ORDER BY place'
  const { results } = await ledger.run({ mode: 'read', statements: [{ sql }] })
  return (results[0]?.rows ?? []).map((row) => [String(row.key), Number(row.number)])
}

function startNode(
  runtime: Runtime,
  breakStore = (store: QueueStore): QueueStore => store,
): Promise<HoldfastNode> {
  return untilSuccess(
    runtime,
    async () => {
      const queues = changedQueues('/queue.db', breakStore)
      const node = holdfast({ namespace: 'trial', queues, runtime })
      await node.port('queues')
      await node.start()
      return node
    },
    200,
  )
}

function openLedger(runtime: Runtime): Promise<SqlDatabase> {
  return untilSuccess(
    runtime,
    () => openDatabase(runtime, { path: '/ledger.db', migrations: [ledgerTables] }),
    200,
  )
}
