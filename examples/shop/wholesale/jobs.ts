/**
 * The jobs of the wholesale trade. Their handlers only take time, and fail now and then as a mail server would.
 * Each fault is over by the time an operator sees it, so a retry in the console succeeds.
 */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type HoldfastNode, refuse } from 'holdfast'
import { type Job, job } from 'holdfast/jobs'

export interface WholesaleJobs {
  readonly email: Job<{ readonly to: string; readonly template: string }, string>
  readonly invoice: Job<{ readonly orderId: string; readonly pages: number }, string>
  readonly catalog: Job<{ readonly customer: string }, { readonly products: number }>
}

/** The demo may run for days. */
export const retention = { retainedMax: 1_000, retainedFailedMax: 20 } as const
const consuming = { concurrency: 4, attemptsMax: 3, backoff: { baseMs: 1_000, capMs: 4_000 } }
const faultMs = 10_000

export function wholesaleJobs(node: HoldfastNode): WholesaleJobs {
  const email: WholesaleJobs['email'] = job(node, 'send-email', retention)
  email.consume(async ({ to }, { id, createdAtMs, signal }) => {
    await sleep(randomInt(300, 1_500), undefined, { signal })
    const mailbox = Date.now() - createdAtMs < faultMs ? to.split('@')[0] : undefined
    if (mailbox === 'billing') return refuse(`552 the mailbox of ${to} is full`)
    if (mailbox === 'info') return refuse('554 the message was rejected as spam')
    if (mailbox === 'office' || randomInt(40) === 0) throw new Error('the mail server timed out')
    return `<${id}@shop.example>`
  }, consuming)

  const invoice: WholesaleJobs['invoice'] = job(node, 'render-invoice', retention)
  invoice.consume(async ({ orderId, pages }, { progress, log, signal }) => {
    for (let page = 1; page <= pages; page++) {
      await sleep(randomInt(600, 1_200), undefined, { signal })
      await progress({ page, pages })
    }
    if (randomInt(30) === 0) throw new Error('the file store answered 503')
    await log(`rendered ${pages} pages`)
    return `invoices/${orderId}.pdf`
  }, consuming)

  const catalog: WholesaleJobs['catalog'] = job(node, 'sync-catalog', retention)
  catalog.consume(async (_, { progress, signal }) => {
    for (let percent = 20; percent <= 100; percent += 20) {
      await sleep(randomInt(800, 1_600), undefined, { signal })
      await progress({ percent })
    }
    return { products: 100 }
  }, consuming)

  return { email, invoice, catalog }
}
