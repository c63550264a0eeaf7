/**
 * A fixture: an application that leaves jobs, workflow runs and schedules in a store, and a console on another node that
 * defines none of them.
 */
import { serve } from '@hono/node-server'
import { dashboard } from '../../../src/api/console.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { schedule } from '../../../src/features/jobs/schedule/schedule.ts'
import { type HoldfastNode, holdfast } from '../../../src/index.ts'

export const longName =
  'reconcile-payouts-with-the-bank-statement-of-the-previous-business-day-for-all-merchant-accounts-eu'
export const longId = `tenant-7f3a9c2e-41d8-4b6f-a0c5-9e2d7b1f8a34/${'statement_2026_'.repeat(9)}final`

export const nodeOn = (driver): HoldfastNode =>
  holdfast({ namespace: 'billing', otherwise: driver, observe: [] })

/** `/` is for an operator, and `/support` for a viewer. */
export async function servedConsole(node: HoldfastNode) {
  const fetch = dashboard(node, {
    allow: ({ url }) =>
      new URL(url).pathname === '/support' ? 'view' : { access: 'act', user: 'on-call' },
  })
  await node.start()
  const server = serve({ fetch, hostname: '127.0.0.1', port: 0 })
  await new Promise((resolve) => server.once('listening', resolve))
  return {
    url: `http://127.0.0.1:${server.address().port}/`,
    async close() {
      await node.stop()
      server.closeAllConnections()
      server.close()
    },
  }
}

function renderInvoice({ customer }) {
  const cause = Object.assign(new Error('connect ECONNREFUSED pdf.internal:8443'), {
    code: 'ECONNREFUSED',
  })
  throw new Error(`could not render the invoice of ${customer}`, { cause })
}

/** Fails for every seventh invoice while `state.isBroken`. */
export function invoices(node: HoldfastNode, state: { isBroken: boolean }) {
  const sending = job(node, 'send-invoice')
  sending.consume(
    async (input, { log, progress }) => {
      await log(`rendering ${input.lines.length} lines for ${input.customer}`)
      await progress({ percent: 40 })
      if (state.isBroken && input.number % 7 === 0) renderInvoice(input)
      return { sentAt: new Date(), pages: 2 }
    },
    { attemptsMax: 3, concurrency: 20, backoff: { baseMs: 10, capMs: 20 } },
  )
  return sending
}

function orders(node: HoldfastNode) {
  const label = job(node, 'print-label')
  label.consume(() => ({ tracking: '00340434161094042557' }))
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  const retried = { attemptsMax: 2, backoff: { baseMs: 100, capMs: 200 } }
  return workflow(node, 'fulfil-order', {}, async ({ order, isUnshippable }, flow) => {
    await flow.step('reserve stock', () => pause(300).then(() => ({ warehouse: 'north' })))
    const charge = async ({ attempt }) => {
      await pause(200)
      if (attempt === 1) throw new Error('payment provider answered 503')
      return { charge: `ch_${order}`, cents: 12_900 }
    }
    await flow.step('charge card', charge, { ...retried, pivot: true })
    await flow.sleep('fraud window', 500)
    await flow.run('label', label, { order })
    await flow.waitForSignal('packed')
    const ship = () => {
      if (isUnshippable) throw new Error('the carrier refused the address: unknown postal code')
    }
    await flow.step('hand to carrier', ship, retried)
    return { order }
  })
}

/** Defines the application and waits until its work has the statuses that the pages show. */
export async function leaveWork(node: HoldfastNode, state: { isBroken: boolean }): Promise<void> {
  const [sending, fulfilling] = [invoices(node, state), orders(node)]
  const reconciling = job(node, longName)
  const markup = '<img src=x onerror=alert(1)>'
  reconciling.consume(() => Promise.reject(new Error(`${markup} ${'unbalanced_'.repeat(60)}`)), {
    attemptsMax: 1,
  })
  const digests = schedules(node, 'weekly-digest', { to: job(node, 'send-digest') })
  schedule(node, 'nightly-report', { cron: '0 3 * * *', timeZone: 'Europe/Berlin', run: () => {} })
  const sync = () => Promise.reject(new Error('the rates feed answered 502'))
  schedule(node, 'sync-exchange-rates', { cron: '*/2 * * * * *', timeZone: 'UTC', run: sync })
  await node.start()

  for (const team of ['team-1', 'team-2', longId])
    await digests.set(team, { cron: '0 8 * * 1', timeZone: 'America/New_York', input: { team } })
  const invoice = (number) => ({
    number,
    customer: `customer-${100 + (number % 53)}`,
    dueAt: new Date(),
    lines: [{ sku: 'plan-team', cents: 4_900 }],
  })
  const numbers = Array.from({ length: 420 }, (_, at) => 1_001 + at)
  await Promise.all(
    numbers.map((number) => sending.run(invoice(number), { id: `invoice-${number}` })),
  )
  await sending.begin(invoice(2_000), { id: 'invoice-2000', delayMs: 86_400_000 })
  await reconciling.run({ text: markup.repeat(40) }, { id: longId, group: longId })

  const runs = { 'order-41': 'completed', 'order-42': 'parked', 'order-43': 'running' }
  for (const id of Object.keys(runs))
    await fulfilling.begin({ order: id, isUnshippable: id === 'order-42' }, { id })
  for (const [id, status] of Object.entries(runs)) {
    const until = async (holds) => {
      while (!holds(await fulfilling.find(id)))
        await new Promise((resolve) => setTimeout(resolve, 50))
    }
    await until(({ steps }) => steps.length >= 5)
    if (status !== 'running') await fulfilling.signal(id, 'packed', { station: 4 })
    await until((run) => run.status === status)
  }
}
