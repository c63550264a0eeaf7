/**
 * Sagas under test. Two orchestrators of one machine run orders through a store room and a bank on two other
 * machines, over streams that break, while processes are killed and stopped, machines lose power and the
 * network parts. Originals are sent again long after they were given up, steps fail after their first call has
 * taken effect, and pivots and compensations refuse. All goes through the public `saga()`. At the end, on quiet ground:
 *   lost-saga       Every saga whose `begin` returned has ended.
 *   two-outcomes    Everyone who is told the outcome of a saga is told the same one.
 *   ignored-cancel  What was cancelled before it was charged is not shipped.
 *   out-of-order    Within a branch, a step runs after the one before it.
 *   orphan          What is reserved or charged belongs to a saga that completed.
 *   missing         A saga that completed has its reservation shipped, one charge and one thanks.
 *   conservation    Shelf plus reservations, account plus charges, are what they were.
 */

import { type Runtime, type SqlRow, sleep } from '../../../src/api/runtime.ts'
import { type Saga, type SagaStep, type StepContext, saga } from '../../../src/api/transactions.ts'
import {
  HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  refuse,
  UnavailableError,
} from '../../../src/core/errors/errors.ts'
import type { End } from '../../../src/core/ports/durable.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { callOf } from '../../../src/features/transactions/steps/step-context.ts'
import type { Process, World } from '../../../src/testing/simulator/world.ts'
import { openUnreliableRecords } from '../decision/unreliable-store.sim.ts'
import { untilSuccess } from '../retries.sim.ts'
import { nodeOnRecords } from './node-on-records.sim.ts'
import { type OutcomeChecker, outcomeChecker } from './outcome-checker.sim.ts'
import {
  initialBalance,
  initialStock,
  type MutantParticipant,
  type Place,
  participants,
  type Request,
  sendRequest,
} from './participants.sim.ts'
import { withWriteFaults } from './write-faults.sim.ts'

/** A mutant, which shows that the scenario detects such a bug. */
export interface SagaPlant {
  /** No bug: the same steps in parallel branches, with operators. */
  readonly branches?: boolean
  readonly participant?: MutantParticipant
  readonly store?: (store: RecordStore) => RecordStore
  /** Around each call of a step: what a careless author or engine would make of a failure. */
  readonly call?: (work: () => Promise<unknown>) => Promise<unknown>
  readonly durability?: 'full' | 'relaxed'
}

interface Order {
  readonly amount: number
}

/** How long faults strike. */
export const faultsMs = 5_000
const ordersEach = 3
const parkedId = 'order-1'
const lateMs = 6_000
/** Longer than a dead executor holds its sagas. */
const cancelWithinMs = 2_500

/**
 * The store room and the bank close in turn, for longer than a step is tried, and some steps then refuse: sagas turn back with nothing in
 * doubt. They are open again when a dead executor's saga is taken up, so one that forgot its turn goes on.
 */
function isClosed(place: Place, nowMs: number): boolean {
  return (nowMs + (place === 'bank' ? 0 : 600)) % 1_200 < 300
}

export function sagaScenario(plant: SagaPlant = {}): (world: World) => void {
  return (world) => {
    participants(world, plant.participant)
    const checker = outcomeChecker(world)
    const shop = world.machine('shop')
    const taken = { orders: 0 }
    for (const name of ['o1', 'o2']) {
      const process: Process = shop.process(name, (runtime) => {
        const faults = { runtime, process, isTime: () => world.nowMs() < faultsMs }
        const store = (records: RecordStore): RecordStore =>
          withWriteFaults(plant.store?.(records) ?? records, faults)
        return orchestrate(world, runtime, { ...plant, store }, checker, taken)
      })
    }
    shop.process('customers', (runtime) => changeMinds(world, runtime, plant, checker))
    world.afterHealing('in the end', (runtime) => verify(world, runtime, plant, checker), {
      machine: 'shop',
    })
  }
}

async function open(world: World, runtime: Runtime, plant: SagaPlant, checker: OutcomeChecker) {
  const { durability = 'full' } = plant
  const records = await untilSuccess(runtime, () => openUnreliableRecords(runtime, { durability }))
  const node = nodeOnRecords(runtime, plant.store?.(records) ?? records)
  return { node, orders: definition(world, node, plant, checker) }
}

function definition(
  world: World,
  node: HoldfastNode,
  plant: SagaPlant,
  checker: OutcomeChecker,
): Orders {
  const { runtime } = node
  const happens = (share: number): boolean => runtime.random.fraction('halfway') < share
  const retry = { attemptsMax: 2, parkAfter: 100_000, baseMs: 50, capMs: 500 }
  const { call = (work) => work() } = plant

  /** Once it has left, it may come again, long after. What never left will never come. */
  async function send(place: Place, request: Request): Promise<unknown> {
    let left = true
    try {
      if (!request.verb.startsWith('undo') && isClosed(place, world.nowMs())) {
        throw new UnavailableError(`the ${place} is closed`)
      }
      const result = await sendRequest(runtime, place, request)
      if (runtime.random.fraction('lost') >= 0.2) return result
      throw new OutcomeUnknownError('the answer got lost')
    } catch (error) {
      left = outcomeOf(error) === 'unknown'
      throw error
    } finally {
      const again = left && !request.verb.startsWith('undo')
      if (again && runtime.random.fraction('late') < 0.3) {
        runtime.tasks.spawn('late-original', async () => {
          await sleep(runtime.timers, runtime.random.fraction('late') * lateMs)
          await sendRequest(runtime, place, request).catch(() => {})
        })
      }
    }
  }

  const step =
    (place: Place, verb: Request['verb']) =>
    async ({ amount }: Order, context: StepContext<unknown>) => {
      const { id: key, attempt, signal } = context
      const caller = callOf(context)
      const request = { verb, key, saga: caller.sagaId, amount }
      const isUndoable = verb === 'reserve' || verb === 'charge'
      if (isUndoable && isClosed(place, world.nowMs()) && happens(0.5)) return refuse('closed')
      // These park the saga. That one order is ended by force, and must be shipped by then.
      const parks = verb === 'ship' ? attempt === 2 : verb.startsWith('undo') && attempt === 1
      if (parks && caller.sagaId !== parkedId && happens(0.2)) return refuse('not today')
      if (verb === 'ship') checker.ships(caller)
      const result = (await call(() => send(place, request))) as { status: string }
      if (verb === 'charge' && !signal.aborted) checker.charged(caller)
      // A second call of the step fails, and says truly that it has done nothing itself.
      if (result.status === 'applied' && happens(0.15)) {
        world.reached('a step failed halfway')
        if (isUndoable && happens(0.3))
          throw new InvalidArgumentError('the journal refuses the line')
        throw new UnavailableError('the journal is closed')
      }
      if (result.status === 'refused') return refuse(`${verb} was refused`)
      if (result.status === 'undone' && !verb.startsWith('undo')) {
        world.reached('a tombstone refused an original')
        return refuse(`${verb} was undone before it came`)
      }
      return result.status
    }

  const undoable = (place: Place, verb: 'reserve' | 'charge'): Step => ({
    run: step(place, verb),
    compensate: step(place, `undo ${verb}`),
    // Less than the line's own patience, so that the engine has to give up first.
    timeoutMs: 1_500,
    retry,
  })
  const steps = {
    reserve: undoable('stock', 'reserve'),
    charge: undoable('bank', 'charge'),
    ship: { run: step('stock', 'ship'), pivot: true, retry },
    thank: { run: step('bank', 'thank'), retry },
  }
  return plant.branches ? inBranches(world, node, steps) : inSequence(node, steps)
}

const settings = { version: 1, ttlMs: 1_500, concurrency: 8 }

type Orders = Omit<Saga<Order, unknown>, 'step' | 'parallel'>
type Step = SagaStep<Order, unknown, unknown>
type Steps = Readonly<Record<'reserve' | 'charge' | 'ship' | 'thank', Step>>

function inSequence(node: HoldfastNode, { reserve, charge, ship, thank }: Steps): Orders {
  return saga<Order>(node, 'order', { ...settings, timeoutMs: 3_600_000 })
    .step('reserve', reserve)
    .step('charge', charge)
    .step('ship', ship)
    .step('thank', thank)
}

/** With a nested saga, a timeout that strikes, and one order that is parked after its pivot. */
function inBranches(
  world: World,
  node: HoldfastNode,
  { reserve, charge, ship, thank }: Steps,
): Orders {
  const { timers, random } = node.runtime
  const payment = saga<Order>(node, 'payment', { version: 1 })
    .step('score', { run: () => sleep(timers, random.fraction('think') * 100).then(() => 'good') })
    .step('charge', {
      ...charge,
      run(order, context) {
        if (context.results.score !== 'good')
          world.fail('out-of-order', `${context.id} is charged without a score`)
        return charge.run(order, context)
      },
    })
  const survey: Step = {
    run: (_, { id, attempt }) =>
      id.includes(`/${parkedId}/`) && attempt < 3 ? refuse('not now') : 'sent',
  }
  return saga<Order>(node, 'order', { ...settings, timeoutMs: 4_000 })
    .parallel({ reserve, payment: { saga: payment } })
    .step('ship', ship)
    .parallel({ thank, survey })
}

/** Two operators who disagree: one lets the saga try again while the other ends it. */
async function operate(runtime: Runtime, orders: Orders, checker: OutcomeChecker): Promise<void> {
  for (let isOpen = true; isOpen;) {
    await sleep(runtime.timers, 1_000)
    isOpen = (await untilSuccess(runtime, () => orders.find(parkedId)))?.status !== 'ended'
    const retried = untilSuccess(runtime, () => orders.retry(parkedId))
    await sleep(runtime.timers, runtime.random.fraction('minds') ** 6 * 50)
    const isForced = await untilSuccess(runtime, () => orders.force(parkedId, 'enough'))
    if (isForced) checker.ended(parkedId, 'mixed')
    await retried
  }
}

async function orchestrate(
  world: World,
  runtime: Runtime,
  plant: SagaPlant,
  checker: OutcomeChecker,
  taken: { orders: number },
): Promise<void> {
  const { node, orders } = await open(world, runtime, plant, checker)
  await node.start()
  const roll = (sides: number): number => Math.floor(runtime.random.fraction('orders') * sides)
  while (taken.orders < 2 * ordersEach) {
    await sleep(runtime.timers, roll(1_200))
    taken.orders += 1
    const id = `order-${taken.orders}`
    const input = { amount: 20 + 10 * (taken.orders % 9) }
    runtime.tasks.spawn('order', async () => {
      try {
        await orders.begin(input, { id })
        checker.begun(id)
        if (roll(6) === 0) {
          await sleep(runtime.timers, roll(300))
          if (await orders.cancel(id, 'changed my mind')) checker.cancelled(id)
        }
        checker.ended(id, (await orders.wait(id)).status)
      } catch (error) {
        if (!(error instanceof HoldfastError) || error.outcome === 'invalid') throw error
      }
    })
  }
  await new Promise(() => {})
}

/** Cancels from a process of its own, so that a request is there when a dead executor's saga is taken up. */
async function changeMinds(
  world: World,
  runtime: Runtime,
  plant: SagaPlant,
  checker: OutcomeChecker,
): Promise<void> {
  const { orders } = await open(world, runtime, plant, checker)
  if (plant.branches) runtime.tasks.spawn('operators', () => operate(runtime, orders, checker))
  const seen = new Set<string>()
  const roll = (): number => runtime.random.fraction('minds')
  for (;;) {
    await sleep(runtime.timers, 50)
    for (const id of checker.ids().filter((one) => !seen.has(one))) {
      seen.add(id)
      if (roll() >= 0.3) continue
      runtime.tasks.spawn('cancel', async () => {
        await sleep(runtime.timers, roll() ** 3 * cancelWithinMs)
        const result = await untilSuccess(runtime, () => orders.cancel(id, 'changed my mind'))
        if (result) checker.cancelled(id)
      })
    }
  }
}

async function verify(
  world: World,
  runtime: Runtime,
  plant: SagaPlant,
  checker: OutcomeChecker,
): Promise<void> {
  const { orders } = await open(world, runtime, plant, checker)
  for (const id of checker.ids()) await mustEnd(world, runtime, orders, checker, id)
  await sleep(runtime.timers, lateMs + 5_000) // every late original has come, and what was unbegun too
  const ends = new Map<string, End<unknown>>()
  // Both orchestrators may have taken the last turn.
  for (let number = 1; number <= 2 * ordersEach + 1; number += 1) {
    const id = `order-${number}`
    const view = await untilSuccess(runtime, () => orders.find(id))
    if (view === undefined) continue
    const end = await mustEnd(world, runtime, orders, checker, id)
    if (end !== undefined) ends.set(id, end)
    if ((view.steps[0]?.attempts ?? 0) > 2) world.reached('many attempts')
    if (end?.status === 'rolled-back' && end.reason.startsWith('not decided'))
      world.reached('timeout')
  }
  const inspect = (place: Place, tables: string) =>
    untilSuccess(runtime, () =>
      sendRequest(runtime, place, { verb: 'dump', key: tables, saga: '', amount: 0 }),
    ) as Promise<Record<string, SqlRow[]>>
  const stock = await inspect('stock', 'shelf reservation shipment')
  const { shelf = [], reservation = [], shipment = [] } = stock
  const { account = [], charge = [], thanks = [] } = await inspect('bank', 'account charge thanks')

  for (const rows of [reservation, shipment, charge, thanks]) {
    for (const { saga: id } of rows) {
      const status = ends.get(String(id))?.status
      if (status === 'mixed' && shipment.some((row) => row.saga === id)) continue
      if (status !== 'committed') world.fail('orphan', `${id} is ${status}, but has an effect`)
    }
  }
  for (const [id, { status }] of ends) {
    if (status !== 'committed') continue
    const of = (rows: SqlRow[]): SqlRow[] => rows.filter((row) => row.saga === id)
    const counts = [reservation, charge, shipment, thanks].map((rows) => of(rows).length)
    if (counts.some((count) => count !== 1)) {
      world.fail('missing', `${id} is completed with ${counts.join('/')} effects`)
    }
  }
  const inStock = Number(shelf[0]?.free) + reservation.length
  const spent = charge.reduce((sum, { amount }) => sum + Number(amount), 0)
  const money = Number(account[0]?.balance) + spent
  if (inStock !== initialStock) world.fail('conservation', `${inStock} things in stock`)
  if (money !== initialBalance) world.fail('conservation', `${money} in the bank`)
}

async function mustEnd(
  world: World,
  runtime: Runtime,
  orders: Orders,
  checker: OutcomeChecker,
  id: string,
): Promise<End<unknown> | undefined> {
  // A clock that was an hour ahead before a power cut makes due times late by up to that hour.
  const untilMs = world.nowMs() + 2 * 3_600_000
  for (let pauseMs = 250; world.nowMs() < untilMs; pauseMs = Math.min(30_000, pauseMs * 1.2)) {
    const view = await untilSuccess(runtime, () => orders.find(id))
    if (view === undefined) return void world.fail('lost-saga', `${id} was begun and is not there`)
    if (view.end !== undefined) {
      checker.ended(id, view.end.status)
      return view.end
    }
    if (view.status === 'parked') await untilSuccess(runtime, () => orders.retry(id))
    await sleep(runtime.timers, pauseMs)
  }
  return void world.fail('lost-saga', `${id} does not end`)
}
