/**
 * The workflows of the scenario, and the world outside them. Steps note their effects in a `Ledger` that no crash takes, and check
 * what can be checked at that moment.
 */

import {
  type Flow,
  job,
  type Workflow,
  type WorkflowStepContext,
  workflow,
} from '../../../src/api/jobs.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { World } from '../../../src/testing/world.ts'

export type OrderKind = 'plain' | 'refused' | 'cancelled' | 'pivot'
export const ttlMs = 600
export const itemCount = 4
const napMs = 400

export interface Ledger {
  /** By order: the steps that have had an effect, by their ids. */
  readonly applied: Map<string, Map<string, string>>
  readonly undone: Set<string>
  /** What a workflow function has seen, by order and place. */
  readonly seen: Map<string, string>
  /** Called with the name of a process in which a function is about to ask for new work. */
  progressed?: (process: string) => void
}

export interface Shop {
  readonly orders: Workflow<OrderKind, string, { go: string }>
  readonly carts: Workflow<readonly number[], readonly number[], { item: number }>
}

interface Scene {
  readonly node: HoldfastNode
  readonly world: World
  readonly ledger: Ledger
}

/** Every execution of a run must see the same value at one place. */
function saw({ world, ledger }: Scene, place: string, value: unknown): void {
  const text = JSON.stringify(value)
  const before = ledger.seen.get(place) ?? text
  if (before !== text) world.fail('diverged', `${place} was ${before}, and is now ${text}`)
  ledger.seen.set(place, text)
}

/** A step that takes effect at once, takes a while, and sometimes fails afterwards. */
function effect(
  scene: Scene,
  flow: Flow<never>,
  order: string,
  name: string,
  { pivot = false, token = '' } = {},
): Promise<number> {
  const { node, world, ledger } = scene
  const { timers, random } = node.runtime
  const place = `${order} ${name}`
  async function work({ id, attempt, signal }: WorkflowStepContext): Promise<number> {
    if (ledger.seen.has(place)) world.fail('again', `${place} ran after it had finished`)
    saw(scene, `${place} arguments`, [id, token])
    ledger.applied.set(order, (ledger.applied.get(order) ?? new Map()).set(id, name))
    if (attempt > 1) world.reached('a step was repeated')
    const shareMs = random.fraction('work') * 150
    // Only one step obeys its signal, so a cancel must wait for the others.
    await sleep(
      timers,
      name === 'right' ? 100 + shareMs * 4 : shareMs,
      name === 'left' ? { signal } : {},
    )
    if (random.fraction('work') < 0.1) throw new Error('no answer')
    return random.fraction('work')
  }
  async function compensate(
    result: number | undefined,
    { id }: WorkflowStepContext,
  ): Promise<void> {
    if (result === undefined) world.reached('a step without a result was compensated')
    else saw(scene, place, result)
    if (name === 'reserve') {
      const open = [...(ledger.applied.get(order) ?? [])].find(
        ([other]) => other !== id && !ledger.undone.has(other),
      )
      if (open !== undefined) world.fail('order', `${place} was compensated before ${open[1]}`)
    }
    await sleep(timers, random.fraction('work') * 50)
    ledger.undone.add(id)
  }
  if (!ledger.seen.has(`${place} arguments`)) ledger.progressed?.(node.runtime.identity.process)
  const options = { attemptsMax: 100, backoff: { baseMs: 100, capMs: 400 } }
  return flow
    .step(name, work, pivot ? { ...options, pivot } : { ...options, compensate })
    .then((result) => {
      saw(scene, place, result)
      world.committed()
      return result
    })
}

export function defineShop(scene: Scene, concurrency: number): Shop {
  const { node, world } = scene
  const options = { concurrency, ttlMs }
  const label = job<string, string>(node, 'label')
  if (concurrency > 0) label.consume((order) => `label of ${order}`, { ttlMs, attemptsMax: 100 })

  const parcels = workflow(node, 'parcel', options, async (order: string, flow: Flow<never>) => {
    await effect(scene, flow, order, 'pack')
    await flow.sleep('dry', napMs)
    return flow.run('label', label, order)
  })

  const orders = workflow(
    node,
    'order',
    options,
    async (kind: OrderKind, flow: Flow<{ go: string }>) => {
      const { id } = flow
      const step = (name: string, more?: { pivot?: boolean; token?: string }) =>
        effect(scene, flow as Flow<never>, id, name, more)
      await step('reserve', { token: flow.uuid() })
      const both = ['left', 'right'].map((side) => step(side).then(() => side))
      saw(scene, `${id} winner`, await Promise.race(both))
      await Promise.all(both)
      const fromMs = flow.now()
      await flow.sleep('nap', napMs)
      if (flow.now() < fromMs + napMs) world.fail('early', `${id} woke before its time`)
      const compensate = (): void => {
        for (const [key, name] of scene.ledger.applied.get(id) ?? []) {
          if (name === 'pack') scene.ledger.undone.add(key)
        }
      }
      scene.ledger.progressed?.(node.runtime.identity.process)
      const parcel = await flow.run('parcel', parcels, id, { compensate })
      if (kind === 'refused') return refuse('sold out')
      if (kind === 'pivot') await step('charge', { pivot: true })
      return `${parcel}, ${await flow.waitForSignal('go')}`
    },
  )

  const carts = workflow(
    node,
    'cart',
    options,
    async (before: readonly number[], flow: Flow<{ item: number }>) => {
      const items = [...before]
      while (items.length < itemCount) {
        const race = new AbortController()
        const { signal } = race
        const item = await Promise.race([
          flow.waitForSignal('item', { signal }),
          flow.sleep('idle', 300, { signal }),
        ])
        race.abort()
        if (typeof item === 'number' && items.push(item) === itemCount / 2)
          return flow.continueAsNew(items)
      }
      return items as readonly number[]
    },
  )
  return { orders, carts }
}
