/**
 * The scenario of choreographies: a carrier answers orders with events and forgets every third, two processes watch,
 * and all of them are under faults. What is overdue is called off by an event.
 *   stuck      Each order that was placed ends.
 *   wrong-end  It ends as the first ending event in the topic says.
 *   repeated   No event is among its steps twice.
 */

import { topic } from '../../../src/api/messaging.ts'
import { choreography } from '../../../src/api/transactions.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import { faultKinds } from '../../../src/testing/simulator/faults/fault-plan.ts'
import type { Scenario, World } from '../../../src/testing/world.ts'
import { untilSuccess } from '../retries.sim.ts'

/** A step of the wall clock moves the timeout by as much. */
export const choreographyFaults: readonly FaultKind[] = faultKinds.filter(
  (kind) => kind !== 'wall-clock-step',
)

interface OrderEvent {
  readonly order: string
  readonly type: keyof typeof ends
}

const ends = { placed: undefined, delivered: 'committed', 'called off': 'rolled-back' } as const
const orders = ['1', '2', '3', '4', '5', '6']
const eventsOf = (node: HoldfastNode) => topic<OrderEvent>(node, 'orders', { partitions: 2 })

async function send(node: HoldfastNode, order: string, type: OrderEvent['type']): Promise<void> {
  await eventsOf(node).send({ order, type }, { id: `${order} ${type}`, key: order })
}

function deliveriesOf(node: HoldfastNode) {
  return choreography(node, 'delivery', {
    from: eventsOf(node),
    id: ({ order }) => order,
    end: ({ type }) => ends[type],
    timeoutMs: 1_000,
    overdue(order) {
      if (node.runtime.random.fraction('overdue') < 0.2) throw new UnavailableError('not now')
      return send(node, order, 'called off')
    },
  })
}

export function choreographyScenario(): Scenario {
  return (world) => {
    const firstEnds = new Map<string, string | undefined>()
    world.process('shop', async (node) => {
      for (const order of orders) {
        await sleep(node.runtime.timers, 600)
        await untilSuccess(node.runtime, () => send(node, order, 'placed'))
      }
    })
    world.process('carrier', async (node) => {
      async function handle({ order, type }: OrderEvent): Promise<void> {
        firstEnds.set(order, firstEnds.get(order) ?? ends[type])
        if (type === 'placed' && Number(order) % 3 !== 0) await send(node, order, 'delivered')
      }
      eventsOf(node).group('carrier').consume(handle, { concurrency: 2, ttlMs: 2_000 })
      await node.start()
    })
    for (const name of ['watcher-1', 'watcher-2']) {
      world.process(name, async (node) => {
        deliveriesOf(node)
        await node.start()
      })
    }
    world.afterHealing('in the end', (runtime) => verify(world, world.node(runtime), firstEnds))
  }
}

async function verify(
  world: World,
  node: HoldfastNode,
  firstEnds: ReadonlyMap<string, string | undefined>,
): Promise<void> {
  const deliveries = deliveriesOf(node)
  const untilMs = world.nowMs() + 300_000
  for (const order of orders) {
    const find = () => untilSuccess(node.runtime, () => deliveries.find(order))
    let view = await find()
    while (view?.end === undefined || firstEnds.get(order) === undefined) {
      if (world.nowMs() > untilMs) return world.fail('stuck', `order ${order} is ${view?.status}`)
      await sleep(node.runtime.timers, 1_000)
      view = await find()
    }
    const { status } = view.end
    if (status !== firstEnds.get(order)) world.fail('wrong-end', `order ${order} is ${status}`)
    const steps = view.steps.map(({ name }) => name)
    if (new Set(steps).size < steps.length) world.fail('repeated', steps.join(', '))
    world.reached(status)
  }
  await node.stop()
}
