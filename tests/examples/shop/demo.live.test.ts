/**
 * `npx holdfast demo` from the installed package, with no other package.
 */
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type InstalledPackage, installedPackage } from '../../package/installed-package.ts'
import { keepPicture, layoutFlaws, openBrowser, openPage } from '../../tools/console/browser.ts'
import { isAlive, type RunningShop, shops, until } from './running-shop.ts'
import { searchProducts } from './search-steps.ts'

const house = shops()
const command = ['npx', '--no-install', 'holdfast', 'demo']
const main = 'node_modules/holdfast/dist/tools/cli/main.js'
let app: InstalledPackage
let shop: RunningShop

beforeAll(async () => {
  app = installedPackage()
  shop = await house.startShop({ command, cwd: app.folder })
}, 240_000)

afterAll(async () => {
  await house.close()
  app?.remove()
})

async function endedOrders(running: RunningShop): Promise<number> {
  const { body } = await running.get('/api/invariants')
  const { detail = '0' } = body.checks?.find(({ name }) => name === 'ended-orders-whole') ?? {}
  return Number.parseInt(detail, 10)
}

it('takes orders by itself and traces them; both incidents are resolved in the console', async () => {
  await expect.poll(() => endedOrders(shop)).toBeGreaterThan(2)
  const browser = await openBrowser()
  try {
    const { page, complaints } = await openPage(browser, `${shop.url}shop`)
    page.setDefaultTimeout(60_000)
    const press = (name: string | RegExp) => page.getByRole('button', { name }).first().click()
    const confirm = (name: RegExp) => page.getByRole('dialog').getByRole('button', { name }).click()

    await press('Cause a dead letter')
    await press('Cause a stuck order')
    const [orderId] = /express-\w+/.exec(await page.getByText(/^Placed order/).textContent())
    await keepPicture(page, 'demo-shop')
    await searchProducts(page)
    const queueLink = await page.getByRole('link', { name: 'its queue' }).getAttribute('href')
    const ordersLink = await page.getByRole('link', { name: 'parked orders' }).getAttribute('href')
    // The reload of the search aborts polls.
    expect(complaints.filter((text) => !text.endsWith(' failed'))).toEqual([])

    const orderIds: string[] = []
    await page.route('**/api/orders', async (route) => {
      const response = await route.fetch()
      orderIds.push((await response.json()).orderId)
      await (orderIds.length === 1 ? route.abort() : route.fulfill({ response }))
    })
    await press(/^Buy$/)
    await page.getByText('It may have gone through').waitFor()
    await press(/^Buy$/)
    const checkout = page.getByRole('region', { name: 'Checkout' })
    const order = await checkout.getByRole('link', { name: /^See order/ }).getAttribute('href')
    expect(orderIds).toEqual([orderIds[0], orderIds[0]])
    await page.goto(new URL(order, shop.url).href)
    await page.locator('[data-step="authorize"]').waitFor()

    await page.goto(`${shop.url}#/settings`)
    await page.getByRole('link', { name: 'label-printer' }).waitFor()
    await page.goto(`${shop.url}#/traces`)
    // The page opens on the slowest traces, which on a busy machine can all be jobs.
    await page.getByRole('searchbox', { name: 'Search traces' }).fill('/api/orders')
    await page.locator('.trace-search').getByRole('button').click()
    await page.reload()
    await page.getByRole('cell', { name: '/api/orders' }).first().waitFor()
    const traceId = await page.locator('[data-trace]').first().getAttribute('data-trace')
    await page.getByRole('searchbox', { name: 'Search traces' }).fill('/api/admin/overview')
    await page.keyboard.press('Enter')
    await page.getByText('No such trace').waitFor()
    await press('Find anything')
    await page.getByRole('dialog').getByRole('searchbox').fill(traceId.slice(0, 8))
    await page.keyboard.press('Enter')
    await page.waitForURL(`**/traces/${traceId}`)
    await page.goto(`${shop.url}#/overview`)
    await page
      .getByText(/parcel-labels/)
      .first()
      .waitFor()
    await keepPicture(page, 'demo-overview')

    await page.goto(new URL(queueLink, shop.url).href)
    const jam = page.locator('[data-entry]').getByText(/printer is jammed/)
    await jam.first().waitFor()
    await keepPicture(page, 'demo-dead-letter')
    await press(/^Retry all/)
    await confirm(/^Retry/)
    await jam.first().waitFor({ state: 'hidden' })

    await page.goto(new URL(ordersLink, shop.url).href)
    await page.getByRole('link', { name: orderId }).first().click()
    await page
      .getByText(/no courier is available/)
      .first()
      .waitFor()
    await keepPicture(page, 'demo-stuck-order')
    await press('Retry')
    await page
      .getByText(/committed/i)
      .first()
      .waitFor()
  } finally {
    await browser.close()
  }
  expect(shop.output().match(/printer is jammed.*dead letter/g)).toHaveLength(1)
  expect(await shop.brokenInvariants()).toEqual([])
})

it('opens on jobs and workflows, with a parked run and an approval that are left to the visitor', async () => {
  const browser = await openBrowser()
  try {
    const { page, complaints } = await openPage(browser, shop.url)
    page.setDefaultTimeout(60_000)
    const loads = page.getByRole('table', { name: 'Jobs and workflows' })
    for (const name of ['send-email', 'render-invoice', 'sync-catalog', 'wholesale-order'])
      await loads.getByRole('link', { name, exact: true }).first().waitFor()
    await page.locator('[data-finding$="failed jobs in send-email"]').waitFor()

    await page.locator('[data-finding="1 parked run in wholesale-order"] a').click()
    await page.getByRole('link', { name: 'w-express' }).click()
    await page.getByText('no express courier is available').first().waitFor()
    await page.getByRole('button', { name: 'Retry', exact: true }).click()
    await page.getByText('in-transit').first().waitFor()

    await page.goto(page.url().replace('w-express', 'w-large'))
    await page.getByText('approved').first().waitFor()
    expect(complaints).toEqual([])
  } finally {
    await browser.close()
  }
  expect(shop.output()).not.toMatch(/the mail server timed out|w-express is parked/)
})

/** By page, a text that only its data has. Orphaned branches are left out: the console has no action that ends one. */
const dataByPage = {
  overview: 'Jobs and workflows',
  jobs: 'send-email',
  workflows: 'wholesale-order',
  schedules: 'catalog-syncs',
  workers: 'order-1',
  queues: 'parcel-labels',
  transactions: 'place-order',
  webhooks: 'candles-sold',
  outboxes: 'holdfast-jobs',
  'half-messages': 'invoice-paid',
  locks: 'wholesale-customers',
  caches: /\d\s?%/,
  'read-models': 'following',
  services: 'inventory',
  routes: '/api/catalogue/*',
  rules: 'count=100',
  shards: 'wholesale-ledger',
  compute: 'image-resizer',
  traces: /^[\da-f]{8}$/,
  logs: /^[1-9][\d,]* lines in/,
  processes: 'gateway-1',
  releases: 'Running releases: 1.0',
  actions: /retry/i,
  settings: 'label-printer',
}

it('has data on every page of the console, and each fits a phone', async () => {
  const browser = await openBrowser()
  try {
    const { page } = await openPage(browser, shop.url, { width: 390 })
    page.setDefaultTimeout(60_000)
    for (const [name, text] of Object.entries(dataByPage)) {
      await page.locator(`nav [data-page=${name}]`).click()
      await page.locator(`nav [data-page=${name}][aria-current]`).waitFor()
      await page.getByRole('main').getByText(text).locator('visible=true').first().waitFor()
      await expect.poll(() => layoutFlaws(page), { message: name, timeout: 30_000 }).toEqual([])
    }
    expect(await page.locator('nav [data-page]').count()).toBe(Object.keys(dataByPage).length)
  } finally {
    await browser.close()
  }
})

it('refuses a busy port, a folder in use and an unusable folder, each in one line', () => {
  const file = join(house.freshFolder(), 'file')
  writeFileSync(file, '')
  const refusals = [
    [[new URL(shop.url).port, house.freshFolder()], /port \d+ .* is taken.*--port/],
    [['0', shop.dataFolder], /is already running on .*--data/],
    [['0', join(file, 'data')], /cannot be used: ENOTDIR.*--data/],
  ]
  for (const [[port, data], reason] of refusals) {
    const { status, stderr } = app.run(main, { args: ['demo', '--port', port, '--data', data] })
    expect(stderr).toMatch(/^holdfast: [^\n]+\n$/)
    expect(stderr).toMatch(reason)
    expect(status).toBe(2)
  }
})

it('refuses a folder that it may not write', () => {
  const folder = house.freshFolder()
  chmodSync(folder, 0o555)
  chmodSync(app.folder, 0o755)
  // Root may write anywhere.
  app.write({ 'unprivileged.cjs': 'if (process.getuid() === 0) process.setuid(65534)' })
  const flags = ['--require', './unprivileged.cjs']
  const { status, stderr } = app.run(main, {
    flags,
    args: ['demo', '--port', '0', '--data', folder],
  })
  expect(stderr).toMatch(/^holdfast: --data .* cannot be used: EACCES[^\n]+\n$/)
  expect(status).toBe(2)
})

it('Ctrl-C stops every process; --idle continues with the same data and adds no order', async () => {
  const pids = (await shop.processes()).map(({ pid }) => pid)
  process.kill(-shop.pid, 'SIGINT')
  await shop.gone
  await until('all processes to end', () => (pids.some(isAlive) ? undefined : true))
  expect(shop.output().split('stopping')[1]).not.toMatch(/did not shut down|failed|died/)

  const { dataFolder } = shop
  const idle = await house.startShop({ command, cwd: app.folder, dataFolder, flags: ['--idle'] })
  await idle.untilEnded(await idle.order('first'))
  await new Promise((resolve) => setTimeout(resolve, 2_500))
  const before = await endedOrders(idle)
  expect(before).toBeGreaterThan(2)
  await new Promise((resolve) => setTimeout(resolve, 2_500))
  expect(await endedOrders(idle)).toBe(before)

  // npx runs the command through a shell, which does not pass SIGTERM on.
  const next = (await idle.processes()).map(({ pid }) => pid)
  idle.signal('SIGTERM')
  await until('all processes to end', () => (next.some(isAlive) ? undefined : true))
})
