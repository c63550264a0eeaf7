/**
 * Customers, and their own account of what they ordered. Each retries under the same key until he has
 * an answer, sometimes asks twice at once, and then waits for the end of what was accepted. What must
 * come out is known beforehand: most orders can be carried out; one for more than there ever was, or by
 * somebody who has fifty cents, cannot; and of one article there are five pieces, which go to whoever is
 * first. Some change their minds, and cancel while the order is carried out; others ask for a refund.
 */
import { outcomeOf } from 'holdfast'
import { type Runtime, sleep } from 'holdfast/runtime'
import type { World } from 'holdfast/testing'
import { type Item, skus } from '../shared/catalog.ts'
import type { GiftRequest, OrderRequest } from '../shared/contracts.ts'
import type { Front } from './gateway-calls.ts'

export interface CustomerOrder {
  readonly key: string
  readonly asked: OrderRequest
  readonly expected: 'confirmed' | 'rejected' | 'either'
  readonly isRegretted?: true
  orderId?: string
  /** As the shop showed it in the end. */
  outcome?: 'confirmed' | 'rejected'
  /** Of the saga's steps as they were shown at the end, the names. */
  steps?: readonly string[]
  isRefunded?: true
}

/** What the customers say was done; the judge compares. Lives outside the world: no crash takes it. */
export interface Account {
  readonly orders: CustomerOrder[]
  readonly restocked: Map<string, number>
  readonly deposited: Map<string, number>
  /** Cents loaded onto gift cards, less those redeemed. */
  readonly gifted: Map<string, number>
}

export interface CustomerOptions {
  readonly name: string
  readonly orders: number
  /** Orders are spread over so long. */
  readonly spreadMs: number
}

const poorCents = 50
const scarce = 'scarce'
const patientPolls = 100
const clockAheadMaxMs = 3_600_000

export async function customer(
  world: World,
  runtime: Runtime,
  front: Front,
  account: Account,
  options: CustomerOptions,
): Promise<void> {
  const { name, orders, spreadMs } = options
  const draw = (below: number): number => Math.floor(runtime.random.fraction('customer') * below)
  const poor = `poor-${name}`
  const extra = `extra-${name}`

  /** Asks until there is an answer. */
  async function insist<Answer>(what: string, ask: () => Promise<Answer>): Promise<Answer> {
    for (;;) {
      try {
        return await ask()
      } catch (error) {
        if (outcomeOf(error) === 'invalid') world.fail('customer turned away', `${what}: ${error}`)
        world.reached('a customer asked again')
      }
      await sleep(runtime.timers, 100 + draw(900))
    }
  }

  async function place({ key, asked }: CustomerOrder): Promise<string> {
    for (;;) {
      const answer = await insist(`order ${key}`, () => front.place({ asked, key }))
      if (answer.status === 'accepted') return answer.orderId
      await sleep(runtime.timers, 200)
    }
  }

  async function order(index: number): Promise<void> {
    await sleep(runtime.timers, draw(spreadMs))
    const wish = wishOf(name, poor, draw)
    const placed: CustomerOrder = { key: `${name}-${index}`, ...wish }
    account.orders.push(placed)
    const ids = await Promise.all(draw(4) === 0 ? [place(placed), place(placed)] : [place(placed)])
    placed.orderId = ids[0] ?? ''
    if (ids.some((id) => id !== placed.orderId)) {
      world.fail('two orders for one key', `${placed.key}: ${ids.join(', ')}`)
    }
    if (placed.isRegretted) {
      await sleep(runtime.timers, draw(10))
      const { orderId } = placed
      const asked = await insist(`cancel ${placed.key}`, () => front.cancel({ orderId }))
      if (asked) world.reached('a cancellation in time')
    }
    await ended(placed)
    world.reached(`${placed.outcome}, expected ${placed.expected}`)
    if (placed.outcome !== 'confirmed' || draw(2) === 0) return
    // Two refunds of one order compete, and at most one may be paid.
    await Promise.all(Array.from({ length: 1 + draw(2) }, (_, number) => refund(placed, number)))
  }

  /** The customer also plays the operator, who approves, declines or never answers. */
  async function refund(placed: CustomerOrder, number: number): Promise<void> {
    const { orderId = '' } = placed
    const key = `${placed.key}-refund-${number}`
    const { refundId } = await insist(key, () => front.refund({ orderId, key }))
    const approved = [true, true, false, undefined][draw(4)]
    await sleep(runtime.timers, draw(2_000))
    if (approved !== undefined) await insist(key, () => front.decide({ refundId, approved }))
    for (let polls = 1; ; polls++, await sleep(runtime.timers, 1_000)) {
      // A timer that was set while the shop's clock was ahead is late by as much, so that time has to pass. SQLite's clock
      // does not go back, and is still ahead.
      if (polls === patientPolls) world.faults.stepWallClock('shop', 2 * clockAheadMaxMs)
      const view = await insist(key, () => front.readRefund({ refundId }))
      if (view === null) return world.fail('accepted, yet unknown', `${key} is ${refundId}`)
      if (view.status === 'pending') continue
      if (view.status === 'rejected') return world.reached(`a refund rejected: ${view.reason}`)
      if (!approved) world.fail('refunded without approval', key)
      if (placed.isRefunded) world.fail('refunded twice', placed.key)
      placed.isRefunded = true
      return world.reached('a refund paid')
    }
  }

  async function ended(placed: CustomerOrder): Promise<void> {
    const { orderId = '', key, expected } = placed
    for (;;) {
      const view = await insist(`read ${key}`, () => front.read({ orderId }))
      if (view === null) return world.fail('accepted, yet unknown', `${key} is ${orderId}`)
      if (view.status !== 'pending') {
        placed.steps = view.steps.map(({ name: step }) => step)
        placed.outcome = view.status
        if (expected === 'either' || view.status === expected) return
        return world.fail('ended otherwise', `${key} is ${view.status}, ${view.reason ?? ''}`)
      }
      await sleep(runtime.timers, 1_000)
    }
  }

  /** All customers share one card, so a redemption may find too little on it. */
  async function gift(action: GiftRequest['action']): Promise<void> {
    await sleep(runtime.timers, draw(spreadMs))
    const asked = { action, userId: name, code: 'shared', amountCents: 1 + draw(500) }
    for (;;) {
      const answer = await insist(action, () => front.gift({ asked, key: `${name}-${action}` }))
      if (answer.status === 'confirmed') {
        const cents = action === 'load' ? asked.amountCents : -asked.amountCents
        account.gifted.set(name, (account.gifted.get(name) ?? 0) + cents)
      }
      if (answer.status !== 'limited') return world.reached(`a gift ${answer.status}`)
      await sleep(runtime.timers, 2_000)
    }
  }

  account.restocked.set(extra, 5)
  account.restocked.set(scarce, 5)
  account.deposited.set(poor, poorCents)
  await insist('restock', () => front.restock({ sku: extra, quantity: 5, key: extra }))
  // All customers bring the same five pieces, under one key: they are there once.
  await insist('scarce', () => front.restock({ sku: scarce, quantity: 5, key: scarce }))
  await insist('deposit', () => front.deposit({ userId: poor, amountCents: poorCents, key: poor }))
  await Promise.all([
    ...Array.from({ length: orders }, (_, index) => order(index)),
    gift('load'),
    gift('redeem'),
  ])
  const entry = await insist('browse', () => front.browse({ sku: scarce }))
  if (entry === null) world.fail('stocked, yet unknown', `the catalogue lacks ${scarce}`)
}

function wishOf(
  name: string,
  poor: string,
  draw: (below: number) => number,
): Pick<CustomerOrder, 'asked' | 'expected' | 'isRegretted'> {
  const some = (): Item => ({ sku: skus[draw(10)] ?? 'sku-001', quantity: 1 + draw(5) })
  const items = Array.from({ length: 1 + draw(3) }, some)
  switch (draw(7)) {
    case 0:
      return { asked: { userId: poor, items }, expected: 'rejected' }
    case 1: {
      // The first articles could be had, the last never: all or nothing.
      const absurd = { sku: 'sku-001', quantity: 9_999 }
      return { asked: { userId: name, items: [...items, absurd] }, expected: 'rejected' }
    }
    case 2:
      return {
        asked: { userId: name, items: [...items, { sku: scarce, quantity: 2 }] },
        expected: 'either',
      }
    case 3:
      return { asked: { userId: name, items }, expected: 'either', isRegretted: true }
    default:
      return { asked: { userId: name, items }, expected: 'confirmed' }
  }
}
