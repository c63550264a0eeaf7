/**
 * The console mounted in a Hono app, in a real browser, over five processes that it finds in the registry.
 * `scripts/docs/console-pictures.mjs` runs this file to take the pictures of `docs/operations/console.md`.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { until } from '../../examples/shop/running-shop.ts'
import { flawsOnPhone, keepPicture, type OpenPage, openBrowser, openPage } from './browser.ts'
import { runningStore, storeServices } from './running-store.ts'

const { HOLDFAST_SLOW_SERVICE, HOLDFAST_PICTURES_AFTER_MS = 0 } = process.env
const seed = Number(process.env.HOLDFAST_LONG_SEED ?? 2)
const slow = HOLDFAST_SLOW_SERVICE ?? storeServices[seed % storeServices.length] ?? ''
const store = runningStore(slow)
let browser: Browser
let origin: string
let open: OpenPage
let page: Page

const click = (name: string) => page.getByRole('button', { name, exact: true }).click()
const see = (text: string | RegExp) =>
  page.getByText(text).locator('visible=true').first().waitFor()
const finding = (title: string) => page.locator(`[data-finding="${title}"]`)

async function go(place: string): Promise<void> {
  await page.goto(`${origin}/admin/holdfast#/${place}`)
  await page.locator(`[data-page=${place.split(/[/?]/)[0]}][aria-current]`).waitFor()
}

/** Asked again, because the page changes while it is measured. */
const fitsPhone = (message: string) =>
  expect.poll(() => flawsOnPhone(page), { message, timeout: 60_000 }).toEqual([])

async function picture(name: string): Promise<void> {
  await fitsPhone(name)
  await keepPicture(page, name)
}

beforeAll(async () => {
  browser = await openBrowser()
  origin = await store.start()
  open = await openPage(browser, `${origin}/admin/holdfast`)
  page = open.page
  page.setDefaultTimeout(90_000)
  await sleep(Number(HOLDFAST_PICTURES_AFTER_MS))
}, 480_000)
afterEach(() => expect(open.complaints).toEqual([]))
afterAll(async () => {
  await browser?.close()
  await store.close()
})

it(`two clicks lead from the first page to the slow instance (HOLDFAST_SLOW_SERVICE=${slow})`, async () => {
  // On a loaded machine others are truly slow too; findings.test.ts holds that those who wait are no finding.
  const findings = page.locator('[data-finding$=" is slow"]')
  await until(
    'it to be the first slow service, and web to wait',
    async () => {
      const titles = await findings.locator('h3').allTextContents()
      const isFelt = await page.locator('[data-row="web order"].hot').count()
      return (isFelt > 0 && titles[0] === `${slow} is slow`) || undefined
    },
    100_000,
  )
  await picture('overview')
  await finding(`${slow} is slow`).getByRole('link').click()
  await picture('walk-service')
  await page.getByRole('link', { name: /^See what/ }).click()
  await page.getByRole('heading', { level: 1, name: `${slow}-1` }).waitFor()
  await picture('walk-process')
})

it('shows limits, policies, groups, waiters, elections and engines, also on a phone and in the dark', async () => {
  const shown = {
    services: [/[1-9]\d* allowed, \d+ refused/, 'circuitBreaker', 'waits for order'],
    queues: [/visits.statistics/],
    locks: [/(bank|payment)-1, for \d/, 'other candidates'],
    settings: ['Durability:', '1 of 1 process'],
    traces: ['check out'],
    logs: ['is done'],
    transactions: ['rolled back'],
    processes: ['of 5 processes'],
  }
  for (const [place, texts] of Object.entries(shown)) {
    await go(place)
    for (const text of texts) await see(text)
    await picture(place)
  }
})

it('the pages of a trace and a configuration fit a phone, too', async () => {
  // The slowest trace may be the next that is forgotten.
  await until('a trace', async () => {
    await go('traces')
    await page.locator('tbody th a').first().click()
    await see(/^(Spans|This trace was not found)$/)
    return (await page.getByRole('heading', { name: 'Spans' }).count()) || undefined
  })
  await picture('trace')
  await go('settings/printer')
  await see('Discard')
  await fitsPhone('a configuration')
  await go('queues/labels')
  await see('the printer is offline')
  await page.setViewportSize({ width: 390, height: 800 })
  await page.emulateMedia({ colorScheme: 'dark' })
  await keepPicture(page, 'phone')
  await page.setViewportSize({ width: 1_280, height: 900 })
  await page.emulateMedia({ colorScheme: 'light' })
})

it('a viewer sees the reason of a dead letter, and neither its body nor a button', async () => {
  const { page: viewer } = await openPage(browser, `${origin}/support/#/queues/labels`)
  await viewer.getByText('the printer is offline').waitFor({ timeout: 90_000 })
  await viewer.locator('[data-entry] a').click()
  await viewer.getByText('Only operators can see this.').first().waitFor()
  expect(await viewer.locator('main').innerText()).not.toContain('orderId')
  expect(await viewer.getByRole('button', { name: /Retry|Discard/ }).count()).toBe(0)
  await viewer.close()
})

it('DL-3, SG-4: finds why an order is late, redrives its letter, retries its saga, and the chart recovers', async () => {
  await go('overview')
  await page.getByRole('link', { name: /^1 parked transaction in / }).click()
  await see('sea-salt')
  await see('its label is not printed')
  await picture('walk-order')

  await page.keyboard.type('gq')
  await page.getByRole('link', { name: 'labels' }).click()
  await see('the printer is offline')
  await page.getByRole('figure', { name: /dead 1$/ }).waitFor()
  await page.locator('[data-entry] a').click()
  await see('"orderId": "o-7f3a"')
  await picture('walk-dead-letter')

  await page.keyboard.type('gc')
  await page.getByRole('link', { name: 'printer' }).click()
  await page.getByRole('textbox', { name: 'Value' }).fill('{ "online": true }')
  await click('Save …')
  await see('online from false to true')
  await click('Save')
  await see('in use')

  await go('queues/labels')
  await click('Retry all …')
  await click('Retry')
  await page.getByRole('figure', { name: /messages 0, dead 0$/ }).waitFor()

  await page.keyboard.type('go')
  await page.getByRole('link', { name: /^1 parked transaction in / }).click()
  await click('Retry')
  await page.locator('.head').getByText('committed').waitFor()
})

it('pauses a consumer, drains a service, makes a leader resign and evicts a holder', async () => {
  async function confirm(verb: string, within = page.locator('main')): Promise<void> {
    await within.getByRole('button', { name: `${verb} …` }).click()
    await click(verb)
  }
  await go('queues/labels')
  await confirm('Pause', page.getByRole('region', { name: 'Consumers' }))
  await confirm('Resume', page.getByRole('region', { name: 'Consumers' }))
  await go('processes/stock-1')
  await confirm('Drain')
  await go('overview')
  await finding('stock-1 is drained from stock').getByRole('link').click()
  await confirm('Put back')
  await go('locks')
  for (const [verb, name] of [
    ['Resign', 'billing'],
    ['Take away', 'ledger'],
  ] as const) {
    const row = page.locator(`[data-lock*=${name}], [data-row="election/${name}"]`)
    const token = await row.locator('.mono').innerText()
    await confirm(verb, row)
    await row.locator('.mono', { hasText: /\d/, hasNotText: token }).waitFor()
  }
})

it('a circuit that is forced open shows on its service', async () => {
  const change = (route: string, data: object) =>
    page.request.post(`${origin}/admin/holdfast?api=work/${route}`, {
      data: { target: 'policy/orders', ...data },
    })
  await change('set-rule', { values: { circuit: 'open' } })
  await go('services')
  await page.locator('[data-row=web]').getByText('circuit orders forced open').waitFor()
  await picture('forced')
  await change('unset-rule', {})
})

it('a trace says that spans are missing while one of its processes is paused', async () => {
  await go('traces?q=stock/work&order=newest')
  await page
    .locator('[data-trace]', { hasNotText: /runs|error|missing/ })
    .getByRole('link')
    .first()
    .click()
  await see('Where the time went')
  store.signal('stock-1', 'SIGSTOP')
  await see('No answer from stock-1')
  await see('so it is unknown where the time went')
  await picture('trace-with-gaps')
  store.signal('stock-1', 'SIGCONT')
})

it('a paused process keeps its last values, and a killed one counts a restart', async () => {
  await go('processes')
  const stock = page.locator('[data-instance="stock-1"]')
  store.signal('stock-1', 'SIGSTOP')
  await stock.getByText(/as of/).waitFor()
  store.signal('stock-1', 'SIGKILL')
  await store.add('stock-1')
  await stock.locator('[data-restarts="1"]').waitFor()
})

it('of 1,000 queues and 1,000 locks it draws 50, and the keyboard finds and opens the last', async () => {
  await store.add('many-1')
  for (const [place, rows] of [
    ['locks', '[data-lock]'],
    ['queues', '[data-queue]'],
  ] as const) {
    await go(place)
    await see(/and 9\d\d more/)
    expect(await page.locator(rows).count()).toBe(50)
    await page.keyboard.type('/aisle-999')
    await page.locator(rows, { hasText: 'aisle-999' }).waitFor()
  }
  for (const key of ['ArrowDown', 'Enter']) await page.keyboard.press(key)
  await page.getByRole('heading', { level: 1, name: 'aisle-999' }).waitFor()
  expect(await page.evaluate(() => document.activeElement?.tagName)).toBe('H1')
  await page.keyboard.press('Escape')
  await see(/and 9\d\d more/)
  await page.keyboard.type('/aisle-998')
  await page.keyboard.press('Escape')
  await page.keyboard.type('j')
  expect(await page.evaluate(() => document.activeElement?.textContent)).toBe('aisle-998')
})

it('a server that stands still is not shown as live', async () => {
  await page.clock.install()
  const live = page.locator('[data-connection="live"]')
  const shownAt = await live.textContent()
  // Only a view that comes from now on sets a timer of the test's clock.
  await live.filter({ hasNotText: shownAt ?? '' }).waitFor()
  store.signal('web-1', 'SIGSTOP')
  await until('the warning', async () => {
    await page.clock.fastForward(60_000)
    return (await page.getByText('The server does not answer.').count()) || undefined
  })
  store.signal('web-1', 'SIGCONT')
  await live.waitFor()
})
