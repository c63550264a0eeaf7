/**
 * A simulated wholesale trade, so that the demo's console has jobs, workflows and schedules to show: about two jobs a second,
 * and a run every four seconds.
 */
import { randomInt } from 'node:crypto'
import type { HoldfastNode } from 'holdfast'
import { schedules } from 'holdfast/jobs'
import { periodic } from '../shared/periodic.ts'
import { wholesaleJobs } from './jobs.ts'
import { unapprovedBoxesMax, type WholesaleOrder, wholesaleOrders } from './orders.ts'

const customers = ['hotel-aurora', 'cedar-spa', 'harbor-inn', 'old-mill', 'villa-rosa', 'sea-lodge']
const templates = ['quote', 'price-list', 'payment-reminder', 'back-in-stock']
/** Mail to these fails. */
const faultyMailboxes = ['billing', 'info', 'office']

const oneOf = (all: readonly string[]): string => all[randomInt(all.length)] ?? ''

/**
 * Call it before the node starts.
 * @param hasCustomers whether this process also begins work; one is enough.
 */
export function addWholesale(node: HoldfastNode, hasCustomers: boolean): void {
  const jobs = wholesaleJobs(node)
  const orders = wholesaleOrders(node, jobs)
  const syncs = schedules(node, 'catalog-syncs', { to: jobs.catalog })
  if (!hasCustomers) return

  const place = (id: string, order: WholesaleOrder) =>
    orders.begin(order, { id, tags: { customer: order.customer } })
  function mail(mailbox: string, customer = oneOf(customers)) {
    const input = { to: `${mailbox}@${customer}.example`, template: oneOf(templates) }
    return jobs.email.begin(input, { group: customer, tags: { customer } })
  }

  /** What the first screen shows. The two orders are left to the operator: one parks, and one waits for its approval. */
  async function seed(): Promise<void> {
    await place('w-express', { customer: 'harbor-inn', boxes: 12, isExpress: true })
    await place('w-large', { customer: 'hotel-aurora', boxes: 120 })
    await Promise.all([...faultyMailboxes, 'billing'].map((mailbox) => mail(mailbox)))
    await jobs.catalog.begin({ customer: 'old-mill' }, { tags: { customer: 'old-mill' } })
    for (const [index, customer] of customers.entries()) {
      const timing =
        index < 4
          ? { everyMs: 15_000 * (index + 1) }
          : { cron: `0 ${index} * * *`, timeZone: 'Europe/Lisbon' }
      await syncs.set(customer, { ...timing, input: { customer }, tags: { customer } })
    }
  }

  // Numbers grow more slowly than the clock, so a restart reuses none.
  let number = Math.floor(Date.now() / 1_000) % 10_000_000
  let round = 0
  const unapproved: string[] = []
  periodic(node, 'wholesale customers', 1_000, async () => {
    if (round === 0) await seed()
    await mail(randomInt(150) === 0 ? oneOf(faultyMailboxes) : 'orders')
    if (round++ % 4 !== 0) return
    const [id, boxes] = [`w-${number++}`, randomInt(5, 55)]
    await place(id, { customer: oneOf(customers), boxes })
    if (boxes > unapprovedBoxesMax) unapproved.push(id)
    // A manager approves the oldest when a third is waiting.
    const oldest = unapproved.length > 2 ? unapproved.shift() : undefined
    if (oldest !== undefined) await orders.signal(oldest, 'approved', { by: 'ada' })
  })
}
