/**
 * Workflows under faults: two workers on one SQLite file are killed and paused while they execute orders with steps, races, sleeps,
 * signals, children, cancels and pivots. The application uses only the public API.
 *
 * The checkers:
 *   again        A step whose result the function has got does not run again.
 *   diverged     Results, recorded values, step ids and the winner of a race are the same in every execution.
 *   early        No sleep ends before its time.
 *   order        The first step is compensated last.
 *   leak         A run that failed or was cancelled has undone every effect, and one that completed has undone none.
 *   end          A run ends as its input and the answer to `cancel` say.
 *   signals      Each signal is read once and in order, through aborted waits and `continueAsNew`.
 *   no-progress  After healing, every run ends.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { World } from '../../../src/testing/world.ts'
import { defineShop, itemCount, type Ledger, type OrderKind, type Shop } from './orders.sim.ts'

const kinds: readonly OrderKind[] = [
  'plain',
  'refused',
  'cancelled',
  'pivot',
  'cancelled',
  'pivot',
  'cancelled',
]
const aimedKills = 6
const cartIds = ['cart-0', 'cart-1']
const items = Array.from({ length: itemCount }, (_, index) => index + 1)

/** A client can die with its machine, so each of its actions is safe to repeat. */
async function actOn(shop: Shop, runtime: Runtime, cancels: Map<string, boolean>): Promise<void> {
  const pause = (scaleMs: number) =>
    sleep(runtime.timers, runtime.random.fraction('client') * scaleMs)
  const unlessEnded = (error: unknown): void => {
    if (!isHoldfastError(error) || error.code !== 'not-running') throw error
  }
  const orders = kinds.map(async (kind, index) => {
    const id = `order-${index}`
    await pause(1_500)
    await shop.orders.begin(kind, { id })
    await pause(kind === 'cancelled' ? 1_500 : 6_000)
    if (kind === 'cancelled' || kind === 'pivot') {
      const isAccepted = await shop.orders.cancel(id)
      cancels.set(id, isAccepted || cancels.get(id) === true)
    }
    await shop.orders.signal(id, 'go', 'sent', { id: 'go' }).catch(unlessEnded)
  })
  const carts = cartIds.map(async (id) => {
    await shop.carts.begin([], { id })
    for (const item of items) {
      if (item % 2 === 0) await pause(1_500)
      await shop.carts.signal(id, 'item', item, { id: String(item) })
    }
  })
  await Promise.all([...orders, ...carts])
}

async function check(
  world: World,
  shop: Shop,
  ledger: Ledger,
  cancels: Map<string, boolean>,
): Promise<void> {
  for (const [index, kind] of kinds.entries()) {
    const id = `order-${index}`
    const end = await shop.orders.wait(id)
    const expected = kind === 'refused' ? 'failed' : cancels.get(id) ? 'cancelled' : 'completed'
    const isRight = end.status !== 'completed' || end.result === `label of ${id}, sent`
    if (end.status !== expected || !isRight)
      world.fail('end', `${id} (${kind}) ended as ${JSON.stringify(end)}`)
    if (kind === 'pivot' && end.status === 'completed') world.reached('a pivot refused a cancel')
    for (const [key, name] of ledger.applied.get(id) ?? []) {
      if (ledger.undone.has(key) !== (end.status === 'completed')) continue
      world.fail(
        'leak',
        `${id} is ${end.status}, and its step ${name} is ${ledger.undone.has(key) ? '' : 'not '}undone`,
      )
    }
  }
  for (const id of cartIds) {
    const end = await shop.carts.wait(id)
    if (end.status !== 'completed' || end.result.join() !== items.join()) {
      world.fail('signals', `${id} ended as ${JSON.stringify(end)}`)
    }
  }
}

export function workflowScenario(world: World): void {
  const ledger: Ledger = { applied: new Map(), undone: new Set(), seen: new Map() }
  const cancels = new Map<string, boolean>()
  const machine = world.machine('host')
  const event = (name: string): void => {
    if (name === 'workflowStepInterrupted') world.reached('a crash interrupted a step')
    if (name === 'workflowParked') world.fail('end', 'a run was parked')
  }
  const nodeOn = (runtime: Runtime): HoldfastNode =>
    world.node(runtime, { otherwise: sqlite('/shop.db'), observe: [{ event }] })

  const workers = ['a', 'b'].map((name) => {
    const main = async (runtime: Runtime): Promise<void> => {
      const node = nodeOn(runtime)
      defineShop({ node, world, ledger }, 4)
      await node.start()
      await new Promise(() => {})
    }
    return machine.process(name, main, { mayThrow: 'misfortune' })
  })
  // Random kills seldom hit the moment between two writes, so some are aimed at the moment when a function asks for new work.
  world.client('killer', async ({ timers, random }) => {
    for (let count = 0; count < aimedKills; count++) {
      await sleep(timers, random.fraction('killer') * 400)
      const name = await Promise.race([
        new Promise<string>((resolve) => {
          ledger.progressed = resolve
        }),
        sleep(timers, 500),
      ])
      const worker = workers.find((one) => one.name.endsWith(name ?? 'a'))
      await sleep(timers, random.fraction('killer') ** 2 * 10)
      worker?.kill()
      worker?.restart()
    }
  })
  const client = async (runtime: Runtime): Promise<void> => {
    const node = nodeOn(runtime)
    await actOn(defineShop({ node, world, ledger }, 0), runtime, cancels)
    await node.stop()
  }
  machine.process('client', client, { mayThrow: 'misfortune', awaited: true, protected: true })
  const verify = async (runtime: Runtime): Promise<void> => {
    const node = nodeOn(runtime)
    await check(world, defineShop({ node, world, ledger }, 0), ledger, cancels)
    await node.stop()
  }
  world.afterHealing('no-progress', verify, { machine: 'host' })
}
