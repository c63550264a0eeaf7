/**
 * A simulated wholesale trade, so that the demo's console has jobs, workflows and schedules to show: about two jobs a second,
 * and a run every four seconds.
 */
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import type { HoldfastNode } from 'holdfast'
import { election } from 'holdfast/coordination'
import { schedules } from 'holdfast/jobs'
import { periodic } from '../shared/periodic.ts'
import { undecidedTransfer } from './bank-transfers.ts'
import { wholesaleJobs } from './jobs.ts'
import type { Ledger } from './ledger.ts'
import { unapprovedBoxesMax, type WholesaleOrder, wholesaleOrders } from './orders.ts'

export { openLedger } from './ledger.ts'

const customers = ['hotel-aurora', 'cedar-spa', 'harbor-inn', 'old-mill', 'villa-rosa', 'sea-lodge']
const templates = ['quote', 'price-list', 'payment-reminder', 'back-in-stock']
/** Mail to these fails. */
const faultyMailboxes = ['billing', 'info', 'office']

const oneOf = (all: readonly string[]): string => all[randomInt(all.length)] ?? ''

/**
 * Call it before the node starts.
 * @param ledger with it, the elected process also begins work. Without it, there are only the workers.
 */
export function addWholesale(node: HoldfastNode, ledger: Ledger | undefined): void {
  const jobs = wholesaleJobs(node)
  const orders = wholesaleOrders(node, jobs)
  const syncs = schedules(node, 'catalog-syncs', { to: jobs.catalog })
  const transfer = undecidedTransfer(node)
  if (ledger === undefined) return

  const place = async (id: string, order: WholesaleOrder): Promise<void> => {
    await orders.begin(order, { id, tags: { customer: order.customer } })
    await ledger(id, order)
  }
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
    await transfer()
  }

  // Numbers grow more slowly than the clock, and each leader starts from it, so none is reused.
  let number = 0
  let round = 0
  const unapproved: string[] = []
  let term: AbortSignal | undefined
  election(node, 'wholesale-customers').lead(async ({ signal }) => {
    term = signal
    number = Math.floor(Date.now() / 1_000) % 10_000_000
    if (!signal.aborted) await once(signal, 'abort')
  })
  periodic(node, 'wholesale customers', 1_000, async () => {
    if (term?.aborted ?? true) return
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
