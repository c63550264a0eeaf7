/**
 * The pages of queues, transactions, webhooks and outboxes in a real browser, after the application has stopped.
 * `HOLDFAST_SCREENSHOTS=folder` keeps each page at desktop and phone size.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { serve } from '@hono/node-server'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { dashboard, inspectable } from '../../../src/api/console.ts'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { queue } from '../../../src/api/messaging.ts'
import { gateway, registration } from '../../../src/api/services.ts'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { flawsOnPhone, openBrowser, openPage } from './browser.ts'
import {
  leaveFailingCheckout,
  leaveMessaging,
  leaveOrphans,
  leaveOutboxRows,
  longId,
  longName,
  longReason,
  orders,
} from './stored-messaging.ts'

async function sqliteFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-stored-messaging-'))
  return { url: `${folder}/shop.db`, stop: () => rmSync(folder, { recursive: true }) }
}

function pagesOn(engine: string, start, driver): void {
  const hasDatabase = engine !== 'redis'
  const stops: (() => unknown)[] = []
  let [store, url, browser, open, page] = []

  function nodeOn(process: string) {
    const node = holdfast({
      namespace: 'shop',
      process,
      otherwise: driver(store.url),
      observe: [],
    })
    stops.push(() => node.stop())
    return node
  }

  const click = (name) =>
    page
      .getByRole('button', { name, exact: typeof name === 'string' })
      .last()
      .click()
  const follow = (name) =>
    page.getByRole('main').getByRole('link', { name, exact: true }).first().click()
  const see = (text) => page.getByText(text).locator('visible=true').first().waitFor()
  const rows = () => expect.poll(() => page.locator('[data-entry]').count(), { timeout: 60_000 })
  const go = (place) => page.goto(`${url}#/${place}`)

  async function fits(name: string): Promise<void> {
    const folder = process.env.HOLDFAST_SCREENSHOTS
    for (const width of folder === undefined ? [] : [390, 1_280]) {
      await page.setViewportSize({ width, height: 900 })
      await page.screenshot({ path: `${folder}/${name}-${width}.png` })
    }
    await expect.poll(() => flawsOnPhone(page), { message: name, timeout: 15_000 }).toEqual([])
    const tooWide = page
      .locator('html, section')
      .evaluateAll((all) => all.filter((one) => one.scrollWidth > one.clientWidth).length)
    expect(await tooWide, name).toBe(0)
  }

  beforeAll(async () => {
    store = await start()
    stops.push(store.stop)
    await leaveMessaging(nodeOn('app'), hasDatabase)
    const node = nodeOn('console')
    if (hasDatabase) await leaveOutboxRows(node)
    const fetch = dashboard(node, { allow: ({ url }) => new URL(url).pathname === '/' || 'view' })
    await node.start()
    const server = serve({ fetch, hostname: '127.0.0.1', port: 0 })
    await new Promise((resolve) => server.once('listening', resolve))
    url = `http://127.0.0.1:${server.address().port}/`
    browser = await openBrowser()
    stops.push(
      () => server.close(),
      () => browser.close(),
    )
    open = await openPage(browser, url)
    page = open.page
    page.setDefaultTimeout(60_000)
  }, 300_000)
  afterEach(() => expect(open.complaints).toEqual([]))
  afterAll(async () => {
    for (const stop of stops.reverse()) await stop()
  })

  it('lists the messages of a queue, and shows a body and a stack', async () => {
    await go('queues')
    await see(longName)
    await fits('queues')
    await follow(longName)
    await rows().toBe(1)
    await fits('queue-long')
    await go('queues/labels')
    await rows().toBe(50)
    await fits('queue')
    await page.getByRole('searchbox').fill('label-42')
    await rows().toBe(1)
    await follow('label-42')
    await see('"sea-salt"')
    await see(/at printLabel/)
    await fits('message')
    const { page: viewer } = await openPage(browser, `${url}support#/work/message/labels/label-42`)
    await viewer.getByText('Only operators can see this.').first().waitFor({ timeout: 60_000 })
    expect(await viewer.locator('main').innerText()).not.toContain('sea-salt')
    await viewer.close()
    await go('work/message/labels?status=delayed')
    await see('label-501')
  }, 300_000)

  it('pauses a queue for a process that starts later, and retries all 120 dead letters', async () => {
    await go('queues/labels?status=dead')
    await click('Pause …')
    await click('Pause')
    await see('No consumer gets a message until the queue is resumed.')
    const worker = nodeOn('worker')
    const handled: unknown[] = []
    queue(worker, 'labels').consume((payload) => void handled.push(payload), { concurrency: 10 })
    await worker.start()
    await click('Retry all …')
    await click('Retry')
    await see('Retried 120 messages.')
    await see(/121 messages wait/)
    await fits('queue-paused')
    expect(handled).toEqual([])
    await click('Resume')
    await expect.poll(() => handled.length, { timeout: 60_000 }).toBe(121)
    await worker.stop()
  }, 300_000)

  it('finds a rolled-back saga by id and by status, and retries a parked one', async () => {
    await go('transactions')
    await page.locator('[data-name="place-order"]').waitFor()
    await page.getByRole('searchbox').fill('order-42')
    await see('Stored with this id')
    await fits('transactions-found')
    await page.getByRole('searchbox').fill('')
    await page.locator('[data-name="place-order"]').waitFor()
    await fits('transactions')
    await page.locator('a[href$="status=rolled-back"]').click()
    await follow('order-42')
    await see(`Rolled back: ${longReason}`)
    await page.locator('[data-step="ship"]').getByText('not run').waitFor()
    await page.locator('[data-step="charge-card"]').getByText('3 failed').waitFor()
    await fits('saga')

    await go(`transactions/${encodeURIComponent(`place-order/${longId}`)}`)
    await see('the stock service answered 503')
    await fits('saga-parked')
    await click('Retry')
    await see('A retry is requested.')
    const worker = nodeOn('worker')
    orders(worker, { isStockClosed: false })
    await worker.start()
    await see(`Rolled back: ${longReason}`)
    await worker.stop()
  }, 300_000)

  it.runIf(engine === 'postgres' || engine === 'mariadb')(
    'finds a failing transaction and orphaned branches in the store',
    async () => {
      await leaveFailingCheckout(nodeOn('checkout'))
      stops.push(await leaveOrphans(nodeOn('stock'), driver(store.url)))
      await go('overview')
      await see(/order-7 \(decision: committed, at pay, \d+ attempts\): billing is down/)
      await see('1 orphaned branch in reserve')
      // Postgres knows the age, and lists it only after a minute.
      if (engine === 'mariadb') await see('1 orphaned branch in (XA)')
      await follow(/^1 (failing|abandoned) transaction in checkout$/)
      await see('Failing step')
      await page.locator('[data-step="pay"] .track i.warn').waitFor()
      await fits('transaction-failing')
      await go('overview')
      await follow('1 orphaned branch in reserve')
      await see('trans_type=tcc&gid=lost&branch_id=01')
      await fits('branch-orphaned')
    },
    300_000,
  )

  it('shows a webhook that was given up, and discards it', async () => {
    await go('webhooks')
    await see('order-shipped')
    await fits('webhooks')
    await follow('order-shipped')
    await follow('shipped-410')
    await see('Given up: the receiver answered 410.')
    await fits('webhook')
    await click('Discard …')
    await click('Discard')
    await see('Discarded delivery shipped-410.')
  }, 300_000)

  it('shows the stuck and dead rows of an outbox, if the engine can hold one', async () => {
    await go('outboxes')
    if (!hasDatabase) return see('No outboxes yet')
    await see(/Oldest: 1\d min/)
    await fits('outboxes')
    await follow('events')
    await follow('event-7')
    await see('It has not been relayed.')
    await see('"customer-3"')
    await go('work/outbox/events?status=dead')
    await follow(longId)
    await see(longReason)
    await fits('outbox-row')
    await click('Retry')
    await see('It has not been relayed.')
  }, 300_000)

  it("shows a gateway's routes, and those without a backend first", async () => {
    const node = nodeOn('front-1')
    inspectable(node)
    registration(node, 'web', { address: new URL(url).host })
    const routes = [
      { path: '/*', to: 'web' },
      { path: `/${longName}/*`, to: 'payouts' },
    ]
    gateway(node, 'front', { listen: '127.0.0.1:0', routes })
    await node.start()
    await go('routes')
    await see('1 route without a healthy backend')
    expect(await page.locator('[data-row]').allInnerTexts()).toEqual([
      expect.stringContaining('none registered'),
      expect.stringContaining('1 healthy'),
    ])
    await fits('routes')
  }, 300_000)
}

const engineSuite = engineSuiteWith(describe)
describe('sqlite', () => pagesOn('sqlite', sqliteFile, sqlite))
engineSuite('redis', 'redis', () => pagesOn('redis', redisServer, redis))
engineSuite('postgres', 'postgres', () => pagesOn('postgres', postgresServer, postgres))
engineSuite('mariadb', 'mariadb', () => pagesOn('mariadb', mariadbServer, mariadb))
