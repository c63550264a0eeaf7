/**
 * Queues and records of one SQLite file under test: processes of one machine send orders to move money between accounts,
 * carry them out, and work off jobs that fall due. Processes are killed and stopped, and the machine loses power.
 *
 *   balance   every order that was sent has moved its money once
 *   job       every job was done once
 *   record    every record is linearizable
 */
import { type SqliteOptions, sqlite } from '../../../src/api/drivers/sqlite.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import type { Delivery, QueueStore } from '../../../src/core/ports/queue-store.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { settled } from '../cluster/lease-workload.sim.ts'
import { checkRecords, useRecords } from '../cluster/record-workload.sim.ts'

export const sqliteFaults: readonly FaultKind[] = [
  'kill',
  'machine-crash',
  'pause',
  'hint-loss',
  'slow-disk',
  'sync-failure',
  'disk-full',
]

export interface SqliteScenarioOptions extends SqliteOptions {
  /** Plants a bug in the records. */
  readonly broken?: (records: RecordStore) => RecordStore
  /** Plants a bug: an order is settled before its money was moved. */
  readonly settlesFirst?: boolean
}

interface Stores {
  readonly queues: QueueStore
  readonly records: RecordStore
}

interface Order {
  readonly from: string
  readonly to: string
  readonly amount: number
}

/** Kept outside the processes: the next incarnation goes on with what was not confirmed, under the same id. */
interface Progress {
  readonly sent: Order[]
  jobs: number
}

const ordersMax = 40
const jobsMax = 12
const accounts = ['a', 'b', 'c'] as const
const lastsMs = 4_000
const foreverMs = 3_600_000

export function sqliteScenario(setup: SqliteScenarioOptions = {}): (world: World) => void {
  const { durability = 'full', broken = (records) => records, settlesFirst = false } = setup
  return (world) => {
    const host = world.machine('host')
    const progress: Progress = { sent: [], jobs: 0 }

    async function open(runtime: Runtime): Promise<Stores> {
      const context = { runtime, namespace: 'trial', observer: silentObserver }
      const { queues, records } = await sqlite('/trial.db', { durability }).open(context)
      return { queues, records: broken(records) }
    }
    function start(
      name: string,
      work: (runtime: Runtime, stores: Stores) => Promise<unknown>,
    ): void {
      const main = async (runtime: Runtime): Promise<void> => {
        await work(runtime, await open(runtime))
        await sleep(runtime.timers, foreverMs)
      }
      host.process(name, main, { mayThrow: 'misfortune' })
    }

    start('cashier', (runtime, { queues }) => sendOrders(world, runtime, queues, progress))
    start('planner', (runtime, { records }) => planJobs(world, runtime, records, progress))
    for (const number of [1, 2]) {
      start(`mover-${number}`, async (runtime, stores) =>
        moveMoney(world, runtime, stores, settlesFirst),
      )
      start(`worker-${number}`, (runtime, { records }) => workOff(world, runtime, records))
      start(`client-${number}`, (runtime, { records }) =>
        useRecords(world, runtime, records, lastsMs),
      )
    }
    checkRecords(world)
    world.client('clock', ({ timers }) => sleep(timers, lastsMs))
    const verify = async (runtime: Runtime): Promise<void> =>
      check(world, runtime, await open(runtime), progress)
    world.afterHealing('all is done, once', verify, { machine: host.name })
  }
}

const orderOf = (number: number): Order => ({
  from: accounts[number % 3] ?? 'a',
  to: accounts[(number + 1 + (number % 2)) % 3] ?? 'b',
  amount: 1 + (number % 7),
})

async function sendOrders(
  world: World,
  { timers }: Runtime,
  queues: QueueStore,
  { sent }: Progress,
): Promise<void> {
  while (sent.length < ordersMax) {
    const order = orderOf(sent.length)
    const message = {
      id: `o${sent.length}`,
      body: JSON.stringify(order),
      once: 'remembered',
    } as const
    const result = await settled(world, () => queues.publish('orders', message))
    if (result !== undefined) sent.push(order)
    await sleep(timers, 20)
  }
}

async function planJobs(
  world: World,
  { timers, random }: Runtime,
  records: RecordStore,
  progress: Progress,
): Promise<void> {
  while (progress.jobs < jobsMax) {
    const dueInMs = Math.floor(random.fraction('job') * 1_000)
    const job = { space: 'jobs', key: `j${progress.jobs}`, value: '0', dueInMs }
    // Refused: an earlier incarnation, or a try whose answer was lost, has written it.
    const isKnown = async (): Promise<true> => {
      await records.put({ ...job, expected: 'absent' })
      return true
    }
    if (await settled(world, isKnown)) progress.jobs += 1
    await sleep(timers, 50)
  }
}

function moveMoney(
  world: World,
  runtime: Runtime,
  { queues, records }: Stores,
  settlesFirst: boolean,
): void {
  const { timers, random, tasks } = runtime
  /** Delivered again, it counts once by its id. */
  async function move({ message }: Delivery): Promise<true> {
    const { from, to, amount } = JSON.parse(message.body) as Order
    await records.add('accounts', from, { by: -amount, id: message.id })
    await sleep(timers, 40 * random.fraction('move'))
    await records.add('accounts', to, { by: amount, id: message.id })
    return true
  }
  async function handle(delivery: Delivery): Promise<void> {
    const settle = () => messageSource.settle(delivery.receipt, { outcome: 'done' })
    if (settlesFirst) await settle()
    if (await settled(world, () => move(delivery))) await settle()
    else await messageSource.settle(delivery.receipt, { outcome: 'retry', delayMs: 50 })
  }
  const messageSource = queues.receive(
    'orders',
    { inFlightMax: 3, ttlMs: 500 },
    { delivered: (delivery) => tasks.spawn('move', () => handle(delivery)), lost() {} },
  )
}

/** Some are slower than `holdMs`: then another worker has the job, and this one is refused. */
async function workOff(world: World, runtime: Runtime, records: RecordStore): Promise<never> {
  const { timers, random } = runtime
  for (;;) {
    const taken = await settled(world, () => records.take('jobs', { limit: 3, holdMs: 300 }))
    for (const { key, value, version } of taken?.records ?? []) {
      await sleep(timers, 200 * random.fraction('work'))
      const done = { space: 'jobs', key, value: String(Number(value) + 1), expected: version }
      const written = await settled(world, () => records.put({ ...done, dueInMs: 'never' }))
      if (written !== undefined) world.reached('a job was done')
    }
    await sleep(timers, Math.min(200, taken?.nextInMs ?? 200))
  }
}

async function check(
  world: World,
  { timers }: Runtime,
  { queues, records }: Stores,
  { sent }: Progress,
): Promise<void> {
  const isBusy = async (): Promise<boolean> => {
    const { ready, delayed, inFlight } = await queues.stats('orders')
    const jobs = await records.list('jobs', { limit: 100 })
    const isOpen = jobs.length < jobsMax || jobs.some(({ value }) => value === '0')
    return sent.length < ordersMax || ready + delayed + inFlight > 0 || isOpen
  }
  for (let waitedMs = 0; await isBusy(); waitedMs += 250) {
    if (waitedMs > 60_000) world.fail('lost', 'an order or a job is missing')
    await sleep(timers, 250)
  }
  // Late repeats, if any were wrongly possible, get their chance.
  await sleep(timers, 5_000)
  for (const account of accounts) {
    const expected = sent.reduce((sum, { from, to, amount }) => {
      return sum + (to === account ? amount : 0) - (from === account ? amount : 0)
    }, 0)
    const found = Number((await records.get('accounts', account))?.value ?? 0)
    if (found !== expected) world.fail('balance', `${account} has ${found}; expected ${expected}`)
  }
  for (const { key, value } of await records.list('jobs', { limit: 100 })) {
    if (value !== '1') world.fail('job', `${key} was done ${value} times`)
  }
}
