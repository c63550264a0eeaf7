/**
 * The topic under test. Producers send numbered messages of a few keys, each until its `send` has returned; two processes
 * of one group write each message's effect into a ledger, together with the note that it happened. Handlers fail and
 * hang; processes are killed and stopped, some of them with a checkpoint that is about to leave; the machine loses power,
 * hints get lost.
 *
 * The checkers, the first two at once and the others after healing:
 *   ahead         no checkpoint passes a message that has no effect yet, unless the group's queue has taken it
 *   two-owners    no commit of an old owner is accepted after the next one has begun
 *   no-loss       every message whose `send` returned has its effect
 *   no-phantom    no effect without a message that was sent
 *   once          no effect twice
 *   order         effects of one key are in the order sent
 */

import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Delivery, topic } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { LogStore, Partition } from '../../../src/core/ports/log-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { SqlDatabase } from '../../../src/core/ports/sql-database.ts'
import { openDatabase } from '../../../src/drivers/sqlite/sql-database.ts'
import { markerTable } from '../../../src/features/transactions/participant/batch-marker.ts'
import { participant } from '../../../src/features/transactions/participant/participant.ts'
import { holdfast } from '../../../src/node/index.ts'
import { changedQueues } from '../../../src/testing/changed-queues.ts'
import type { Process, World } from '../../../src/testing/simulator/world.ts'
import { untilSuccess } from '../retries.sim.ts'

export interface TopicScenarioOptions {
  /** A bug to plant in the store. */
  readonly breakStore?: (store: LogStore) => LogStore
  /** A bug to plant in the handler: it returns before the effect. */
  readonly returnsFirst?: boolean
  /** A bug to plant in the handler: the effect has no note beside it. */
  readonly noNote?: boolean
  /** The queues have no keys, like those of brokers. */
  readonly hasBroker?: boolean
}

interface Numbered {
  readonly key: string
  readonly number: number
}

interface ScenarioContext {
  readonly world: World
  readonly options: TopicScenarioOptions
  /** By key, the numbers whose `send` returned, and those that may have been stored. */
  readonly sent: Map<string, Set<number>>
  readonly tried: Map<string, Set<number>>
  readonly progress: Map<string, number>
  /** By partition, who was the last to begin. */
  readonly owners: Map<number, object>
  /** The ids that the group's queue has stored. */
  readonly queued: Set<string>
}

const ledgerTables = `
  ${markerTable}
  CREATE TABLE effect (place INTEGER PRIMARY KEY, key TEXT NOT NULL, number INTEGER NOT NULL);`
const keys = ['a', 'b', 'c', 'd'] as const
const perKey = 12
const ttlMs = 1_500
const group = 'ledger'

const byKey = <Value>(make: () => Value): Map<string, Value> =>
  new Map(keys.map((key) => [key, make()]))

export function topicScenario(options: TopicScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    const shared: ScenarioContext = {
      world,
      options,
      owners: new Map(),
      queued: new Set(),
      sent: byKey(() => new Set()),
      tried: byKey(() => new Set()),
      progress: byKey(() => 0),
    }
    for (const key of keys) {
      machine.process(`producer-${key}`, (runtime) => produce(runtime, key, shared))
    }
    for (const name of ['consumer-1', 'consumer-2']) {
      const process: Process = machine.process(name, (runtime) => {
        /** The worst moment: the handler has returned, and the checkpoint is about to leave. */
        const stopSometimes = (): void => {
          if (runtime.random.fraction('stop') > 0.05) return
          process.pause(Math.ceil((1 + runtime.random.fraction('stop')) * ttlMs))
        }
        return consume(runtime, shared, stopSometimes)
      })
    }
    const verify = async (runtime: Runtime): Promise<void> => {
      const ledger = await openLedger(runtime)
      for (;;) {
        const effects = await effectsOf(ledger)
        const isComplete = keys.every((key) => (shared.progress.get(key) ?? 0) >= perKey)
        if (isComplete && lossOf(effects, shared) === undefined) break
        await sleep(runtime.timers, 500)
      }
      // Late repeats, if any were wrongly possible, get their chance.
      await sleep(runtime.timers, 30_000)
      check(await effectsOf(ledger), shared)
    }
    world.afterHealing('every message took effect', verify, { machine: machine.name })
  }
}

/** Sends the numbers of one key, one after the other. */
async function produce(runtime: Runtime, key: string, shared: ScenarioContext): Promise<void> {
  const { sent, tried, progress } = shared
  const events = topic<Numbered>(await startNode(runtime), 'events', { partitions: 2 })
  for (;;) {
    // Kept outside the process: a restarted producer goes on with the same number and the same id.
    const number = progress.get(key) ?? 0
    if (number >= perKey) return
    tried.get(key)?.add(number)
    try {
      await events.send({ key, number }, { id: `${key}-${number}`, key })
      sent.get(key)?.add(number)
      progress.set(key, number + 1)
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
    }
    await sleep(runtime.timers, runtime.random.fraction('pace') * 300)
  }
}

async function consume(
  runtime: Runtime,
  shared: ScenarioContext,
  stopSometimes: () => void,
): Promise<void> {
  const { world, options } = shared
  const ledger = await openLedger(runtime)
  const queues = changedQueues(path, (store) => ({
    capabilities: { ...store.capabilities, orderByKey: options.hasBroker ? 'refused' : 'native' },
    async publish(queue, message) {
      const published = await store.publish(queue, message)
      shared.queued.add(message.id)
      return published
    },
  }))
  const node = await startNode(
    runtime,
    (store) => watched(options.breakStore?.(store) ?? store, ledger, shared, stopSometimes),
    queues,
  )
  async function handle({ key, number }: Numbered, { id }: Delivery): Promise<void> {
    const isLong = runtime.random.fraction('long') < 0.1
    await sleep(runtime.timers, runtime.random.fraction('work') * (isLong ? 2 * ttlMs : 100))
    const effect = {
      sql: 'INSERT INTO effect (key, number) VALUES (?1, ?2)',
      parameters: [key, number],
    }
    if (options.noNote) return void (await ledger.run({ statements: [effect] }))
    const once = await participant(ledger, { scope: group }).apply(id, [effect])
    if (once.status === 'applied' && !once.first) world.reached('a message came twice')
  }
  const events = topic<Numbered>(node, 'events', { partitions: 2 })
  events.group(group).consume(
    async (numbered, delivery) => {
      if (delivery.attempt > 1) world.reached('an attempt was repeated')
      if (runtime.random.fraction('fail') < 0.1) throw new Error('the handler failed')
      if (options.returnsFirst) void handle(numbered, delivery).catch(() => {})
      else await handle(numbered, delivery)
    },
    { concurrency: 4, ttlMs, attemptsMax: 1_000 },
  )
  // A program that returns has ended: this one works until it is killed.
  await new Promise<never>(() => {})
}

/** Checks what is committed. */
function watched(
  store: LogStore,
  ledger: SqlDatabase,
  shared: ScenarioContext,
  stopSometimes: () => void,
): LogStore {
  const { world, owners } = shared
  const isHandled = async (id: string): Promise<boolean> => {
    // With a broker, a message may also wait in a record.
    if (shared.queued.has(id) || shared.options.hasBroker) return true
    const [key = '', number] = id.split('-')
    const effects = await effectsOf(ledger)
    return effects.some((effect) => effect[0] === key && effect[1] === Number(number))
  }
  return {
    ...store,
    join: (log, name, options, work) =>
      store.join(log, name, options, (part) => {
        const owner = {}
        owners.set(part.number, owner)
        const read: { readonly id: string; readonly position: string }[] = []
        const checked: Partition = {
          ...part,
          async read(page) {
            const got = await part.read(page)
            read.push(...got.entries)
            return got
          },
          async commit(position) {
            while (read[0] !== undefined && read[0].position <= position) {
              const { id } = read.shift() ?? { id: '' }
              if (!(await isHandled(id))) world.fail('ahead', `${id} was passed without its effect`)
            }
            const wasOld = owners.get(part.number) !== owner
            stopSometimes()
            const isAccepted = await part.commit(position)
            if (isAccepted && wasOld) world.fail('two-owners', `partition ${part.number}`)
            if (!isAccepted) world.reached('a late commit was refused')
            return isAccepted
          },
        }
        return work(checked)
      }),
  }
}

type Effect = readonly [key: string, number: number]

function lossOf(effects: readonly Effect[], { sent }: ScenarioContext): string | undefined {
  const there = new Set(effects.map(([key, number]) => `${key}-${number}`))
  for (const [key, numbers] of sent) {
    for (const number of numbers) if (!there.has(`${key}-${number}`)) return `${key}-${number}`
  }
  return undefined
}

function check(effects: readonly Effect[], shared: ScenarioContext): void {
  const { world, tried } = shared
  const lost = lossOf(effects, shared)
  if (lost !== undefined) world.fail('no-loss', `${lost} was sent and had no effect`)
  const last = new Map<string, number>()
  for (const [key, number] of effects) {
    if (!tried.get(key)?.has(number)) world.fail('no-phantom', `${key}-${number} was never sent`)
    const before = last.get(key) ?? -1
    if (number === before) world.fail('once', `${key}-${number} took effect twice`)
    if (number < before) world.fail('order', `${key}-${number} took effect after ${key}-${before}`)
    last.set(key, number)
  }
}

async function effectsOf(ledger: SqlDatabase): Promise<readonly Effect[]> {
  const sql = 'SELECT key, number FROM effect ORDER BY place'
  const { results } = await ledger.run({ mode: 'read', statements: [{ sql }] })
  return (results[0]?.rows ?? []).map((row) => [String(row.key), Number(row.number)])
}

const path = '/topic.db'

function changedLogs(change: (store: LogStore) => LogStore): Driver<'logs'> {
  return {
    name: 'changed',
    offers: { logs: true },
    async open(context) {
      const { logs, close } = await sqlite(path).open(context)
      return { logs: change(logs), close }
    },
  }
}

function startNode(
  runtime: Runtime,
  change = (store: LogStore): LogStore => store,
  queues: Driver<'queues'> = sqlite(path),
): Promise<HoldfastNode> {
  return untilSuccess(
    runtime,
    async () => {
      const drivers = { logs: changedLogs(change), queues, otherwise: sqlite(path) }
      const node = holdfast({ namespace: 'trial', ...drivers, runtime })
      await node.port('logs')
      await node.port('records')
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
