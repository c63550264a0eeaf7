/**
 * Actions in a real browser, while a second operator and a worker change the same entries.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { nats } from '../../../src/api/drivers/nats.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith, natsServer } from '../../../src/api/testing/engines.ts'
import { holdfast, refuse } from '../../../src/index.ts'
import { natsConnection } from '../../drivers/live-brokers.ts'
import { flawsOnPhone, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-actions-'))
const app = nodeOn(sqlite(`${folder}/billing.db`))
const until = (check) => vi.waitUntil(check, { timeout: 60_000, interval: 25 })
let [browser, served] = []

beforeAll(async () => {
  await app.start()
  served = await servedConsole(nodeOn(sqlite(`${folder}/billing.db`)))
  browser = await openBrowser()
}, 180_000)
afterAll(async () => {
  await browser?.close()
  await served?.close()
  await app.stop()
  rmSync(folder, { recursive: true })
})

async function operatorAt(place: string, { width = 1_280, url = served.url } = {}) {
  const { page, complaints } = await openPage(browser, `${url}#/${place}`, { width })
  page.setDefaultTimeout(60_000)
  onTestFinished(async () => {
    expect(complaints).toEqual([])
    await page.close()
  })
  return {
    page,
    click: (name, within = page) =>
      within.getByRole('button', { name, exact: true }).last().click(),
    see: (text) => page.getByText(text).locator('visible=true').first().waitFor(),
    row: (text) => page.locator('tbody tr', { hasText: text }),
  }
}

/** Two dead letters of one id, as after the end of the deduplication window. */
async function leaveTwins(node, state = { isFixed: false }) {
  const handled: string[] = []
  const orders = queue(node, 'orders')
  orders.consume((reason) => (state.isFixed ? void handled.push(reason) : refuse(reason)), {
    concurrency: 1,
  })
  await orders.stats()
  for (const reason of ['no stock', 'no card'])
    await (await node.port('queues')).publish('orders', { id: 'o-4', body: JSON.stringify(reason) })
  await until(async () => (await orders.stats()).dead === 2)
  const left = async () => {
    const payloads = []
    for await (const { payload } of orders.deadLetters()) payloads.push(payload)
    return payloads
  }
  return { handled, left }
}

it('skips a ticked job that another operator has retried meanwhile, on a phone', async () => {
  let isBroken = true
  const exporting = job(app, 'export')
  exporting.consume(() => isBroken && Promise.reject(new Error('down')), { attemptsMax: 1 })
  for (const id of ['a', 'b']) await exporting.run(1, { id })
  const first = await operatorAt('work/job/export?status=failed', { width: 390 })
  for (const id of ['a', 'b']) await first.page.getByLabel(`Select ${id}`, { exact: true }).check()
  await first.click('Discard …')

  isBroken = false
  const second = await operatorAt('work/job/export/a')
  await second.click('Retry')
  await second.see('Attempt 1')
  await second.page.locator('.attempts').getByText('retried').waitFor()
  await exporting.wait('a')

  await first.click('Discard')
  await first.see('Discarded 1 job.')
  await first.see('Skipped a: it has changed since it was shown, and is now completed.')
  expect(await flawsOnPhone(first.page)).toEqual([])
  expect([(await exporting.find('a'))?.status, await exporting.find('b')]).toEqual([
    'completed',
    undefined,
  ])
}, 300_000)

it('opens and discards one of two dead letters that share an id', async () => {
  const { left } = await leaveTwins(app)
  const { page, click, see, row } = await operatorAt('queues/orders?status=dead')
  await row('no stock').getByRole('link').click()
  await see('"no stock"')
  await page.goBack()
  await click('Group by error')
  await click('Discard all …', page.locator('[data-error-group]', { hasText: 'no stock' }))
  await see('Discard 1 dead message of orders?')
  await page.getByRole('dialog').getByRole('textbox').fill('discard')
  await click('Discard')
  await see('Discarded 1 message.')
  expect(await left()).toEqual(['no card'])
}, 300_000)

it('shows that messages wait behind a dead letter, and counts them in its retry', async () => {
  let isFixed = false
  const moves = queue(app, 'moves')
  moves.consume(() => (isFixed ? undefined : refuse('closed')))
  for (const id of ['m-1', 'm-2', 'm-3']) await moves.send(id, { id, key: 'k' })
  await until(async () => (await moves.stats()).dead === 3)
  const { page, click, see, row } = await operatorAt('queues/moves?status=dead')
  await row('m-3').getByText('waits behind a dead letter').waitFor()
  expect(await row('closed').count()).toBe(1)
  isFixed = true
  await row('m-1').getByRole('link').click()
  await click('Retry')
  await see('Retried message m-1. 2 other messages of the same key went back to the queue too.')
  await page.getByRole('heading', { name: 'Delivered' }).waitFor()
}, 300_000)

it('says what is only requested, and why it waits', async () => {
  const order = workflow(app, 'order', {}, (_, flow) => flow.waitForSignal('paid'))
  await order.begin(1, { id: 'r-1' })
  await until(async () => (await order.find('r-1')).steps.length > 0)
  await order.pause()
  const { page, click, see } = await operatorAt('work/workflow/order/r-1')
  await see('order is paused, so no worker takes this')
  await click('Cancel …')
  await click('Yes, cancel')
  await see('Cancel is requested for run r-1. Not done yet for r-1: order is paused.')
  await see('A cancel is requested.')

  const reports = schedules(app, 'reports', { to: job(app, 'report'), overlap: 'forbid' })
  await reports.set('daily', { cron: '0 8 * * *', timeZone: 'Asia/Tokyo' })
  await reports.trigger('daily')
  await page.goto(`${served.url}#/work/schedule/reports/daily`)
  await see('08:00:00 in Asia/Tokyo')
  await see('Its status')
  expect(await page.getByText('$undefined').count()).toBe(0)
  await click('Run now …')
  await click('Run now')
  await see('Not done yet for daily: its last run is still waiting, and runs must not overlap.')
}, 300_000)

engineSuiteWith(describe)('nats', 'nats', () => {
  it('lists the dead letters of a broker, and retries one of two that share an id', async () => {
    const server = await natsServer()
    onTestFinished(() => server.stop())
    const queues = nats(await natsConnection(server.url))
    const node = holdfast({
      namespace: 'shop',
      otherwise: sqlite(`${folder}/shop.db`),
      queues,
      observe: [],
    })
    const { url, close } = await servedConsole(node)
    onTestFinished(close)
    const state = { isFixed: false }
    const { handled, left } = await leaveTwins(node, state)
    state.isFixed = true
    const { click, see, row } = await operatorAt('queues/orders', { url })
    await row('no card').getByRole('checkbox').check()
    await click('Retry')
    await see('Retried 1 message.')
    await until(() => handled.length > 0)
    expect([handled, await left()]).toEqual([['no card'], ['no stock']])
    await row('no stock').getByRole('link').click()
    await see('"no stock"')
  }, 300_000)
})
