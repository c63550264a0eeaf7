/**
 * The console in a real browser, beside a real shop. Nothing here reloads the page: what happens in the
 * processes must appear by itself.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { projectFolder, type RunningShop, shops, until } from '../../examples/shop/running-shop.ts'
import { type OpenPage, openBrowser, openPage } from './browser.ts'

const house = shops()
let shop: RunningShop
let browser: Browser
const opened: OpenPage[] = []

beforeAll(async () => {
  browser = await openBrowser()
  shop = await house.startShop()
}, 120_000)
afterEach(async () => {
  for (const { page } of opened.splice(0)) await page.close()
})
afterAll(async () => {
  await browser?.close()
  await house.close()
}, 60_000)

type Appearance = Parameters<typeof openPage>[2] & { readonly waitFor?: string }

/** Opens one page of the console, `#/queues/orders` for example, and waits until it shows something. */
async function inspect(
  place: string,
  { waitFor = 'h1', ...options }: Appearance = {},
): Promise<OpenPage> {
  const open = await openPage(browser, `${shop.url}#/${place}`, options)
  opened.push(open)
  await open.page.locator(waitFor).first().waitFor()
  return open
}

/** It never reloaded and has nothing to complain about. */
function healthy({ complaints, loads }: OpenPage): void {
  expect(complaints).toEqual([])
  expect(loads()).toBe(1)
}

const signalAll = (names: readonly string[], signal: string): Promise<unknown> =>
  Promise.all(names.map((name) => shop.post(`/api/processes/${name}/kill`, { signal })))

it('without a browser the tests fail, and say how to get one', async () => {
  await expect(openBrowser('/nowhere/chromium')).rejects.toThrow(/apt-get install -y chromium/)
})

describe('what it shows', () => {
  it('every process with its pid, its state and what it uses', async () => {
    const open = await inspect('processes')
    const listed = await shop.processes()
    for (const { instance, pid } of listed) {
      const row = open.page.locator(`[data-instance="${instance}"]`)
      await row.and(open.page.locator('[data-state="ready"]')).waitFor()
      await row.locator(`[data-pid="${pid}"]`).waitFor()
      expect(await row.textContent()).toMatch(/\d+%\d+%\d+MB$/)
    }
    expect(await open.page.locator('[data-instance]').count()).toBe(listed.length)
    await open.page.locator('[data-connection="live"]').waitFor()
    healthy(open)
  })

  it('an order placed over HTTP is found as a transaction, with its steps on its page', async () => {
    const orderId = await shop.order('seen', [{ sku: 'sku-010', quantity: 2 }], 'u10')
    await shop.untilEnded(orderId)
    const open = await inspect(`transactions?q=${orderId}`)
    await open.page.locator('[data-row]', { hasText: 'committed' }).getByRole('link').click()
    await open.page.getByRole('heading', { level: 1, name: orderId }).waitFor()
    const completed = open.page.locator('[data-step]', { hasText: 'completed' })
    await completed.first().waitFor()
    expect(await completed.count()).toBe(4)
    healthy(open)
  })

  it('a rejected order shows what was undone, and why', async () => {
    const orderId = await shop.order('undone', [{ sku: 'sku-011', quantity: 1 }], 'nobody')
    expect(await shop.untilEnded(orderId)).toMatchObject({ status: 'rejected' })
    const open = await inspect(`transactions?q=${orderId}`)
    await open.page.locator('[data-row]', { hasText: 'rolled back' }).getByRole('link').click()
    await open.page.getByText(/^Rolled back: \w/).waitFor()
    await open.page.locator('[data-step="reserve"]', { hasText: 'compensation' }).waitFor()
    healthy(open)
  })

  it('a queue appears with its first message; a process that stands still is on the overview', async () => {
    const open = await inspect('queues')
    const overview = await inspect('overview')
    const orderId = await shop.order('turned-down', [{ sku: 'sku-012', quantity: 1 }], 'nobody')
    await shop.untilEnded(orderId)
    const letters = open.page.locator('[data-queue="letters"] [data-waiting]')
    await letters.waitFor()
    await until('the letter to be sent', async () =>
      (await letters.getAttribute('data-waiting')) === '0' ? true : undefined,
    )
    const orders = ['order-1', 'order-2']
    await signalAll(orders, 'SIGSTOP')
    for (const name of orders) {
      await overview.page.locator(`[data-finding="${name} is paused"]`).waitFor()
    }
    for (const name of orders) {
      await overview.page.getByRole('button', { name: `Resume ${name}` }).click()
    }
    await overview.page
      .locator('[data-finding$="is paused"]')
      .first()
      .waitFor({ state: 'detached' })
    healthy(open)
    healthy(overview)
  })

  it('the lock of who puts letters back, with its token and when it ends', async () => {
    const open = await inspect('locks', { waitFor: '[data-lock*="redrive"]' })
    const row = open.page.locator('[data-lock*="redrive"]')
    expect(Number(await row.getAttribute('data-token'))).toBeGreaterThan(0)
    expect(await row.textContent()).toMatch(/order-[12]/)
    expect(await row.locator('[data-ends]').textContent()).toMatch(/^\d+(\.\d)?m?s$/)
    healthy(open)
  })

  it('the invariants, and a history that outlives a reload', async () => {
    const open = await inspect('overview')
    for (const name of ['money-conserved', 'nothing-oversold', 'every-accepted-order-ends']) {
      await open.page.locator(`[data-invariant="${name}"][data-ok="true"]`).waitFor()
    }
    const line = open.page.locator('.chart .line path:not(.area)')
    const points = async () => ((await line.first().getAttribute('d')) ?? '').split(/[ML]/).length
    await until('three points', async () => ((await points()) > 3 ? true : undefined))
    healthy(open)
    const later = await inspect('overview')
    await later.page.waitForTimeout(1_000)
    const found = await later.page.locator('.chart .line path:not(.area)').first().getAttribute('d')
    expect(found?.split(/[ML]/).length).toBeGreaterThan(3)
  })
})

describe('what it does', () => {
  async function practice({ page }: OpenPage): Promise<void> {
    await page.getByRole('switch', { name: 'Practice failures' }).click()
    const yes = page.getByRole('button', { name: 'Turn practice on' })
    expect(await yes.isDisabled(), 'the word must be typed').toBe(true)
    await page.getByRole('dialog').getByRole('textbox').fill('shop')
    await yes.click()
    await page.getByText(/Practice is on until/).waitFor()
  }

  it('kills only after practice was turned on and the question answered: a new pid, no reload', async () => {
    const open = await inspect('processes')
    const { page } = open
    const before = (await shop.processes()).find(({ instance }) => instance === 'inventory-2')
    expect(await page.getByRole('button', { name: /^Kill/ }).count()).toBe(0)
    await practice(open)
    await page.getByRole('combobox', { name: 'to' }).selectOption('inventory-2')
    await page.getByRole('button', { name: 'Kill …' }).click()
    await page.getByRole('button', { name: 'Leave it' }).click()
    await page.getByRole('button', { name: 'Kill …' }).click()
    await page.getByRole('button', { name: 'Kill', exact: true }).click()
    const row = page.locator('[data-instance="inventory-2"]')
    await row.locator(`[data-restarts="${(before?.restarts ?? 0) + 1}"]`).waitFor()
    await row.and(page.locator('[data-state="ready"]')).waitFor()
    const after = (await shop.processes()).find(({ instance }) => instance === 'inventory-2')
    expect(after?.pid).not.toBe(before?.pid)
    await row.locator(`[data-pid="${after?.pid}"]`).waitFor()
    await page.keyboard.press('g')
    await page.keyboard.press('o')
    await page.locator('[data-event="returned"]', { hasText: 'inventory-2' }).first().waitFor()
    await page
      .locator('[data-event="ended"]', { hasText: 'inventory-2 was killed' })
      .first()
      .waitFor()
    healthy(open)
  })

  it('pause stops a process and resume lets it go on, for everyone who looks', async () => {
    const [open, other] = [await inspect('processes/payment-1'), await inspect('processes')]
    await practice(open)
    await open.page.getByRole('button', { name: 'Pause …' }).click()
    await open.page.getByRole('button', { name: 'Pause', exact: true }).click()
    await other.page.locator('[data-instance="payment-1"][data-state="paused"]').waitFor()
    await open.page.getByRole('heading', { name: 'payment-1 is paused' }).waitFor()
    const orderId = await shop.order('while-paused')
    const sagas = await inspect(`transactions?q=${orderId}`)
    await sagas.page.locator('[data-row]', { hasText: 'running' }).waitFor()
    await open.page.getByRole('button', { name: 'Resume payment-1' }).first().click()
    await other.page.locator('[data-instance="payment-1"][data-state="ready"]').waitFor()
    await sagas.page.locator('[data-row]', { hasText: 'committed' }).waitFor()
    healthy(open)
    healthy(other)
  })

  it('says that a signal may have arrived if its answer is lost', async () => {
    const open = await inspect('processes/payment-1')
    const { page } = open
    await page.route('**/api/processes/*/kill', (route) => route.abort())
    await practice(open)
    await page.getByRole('button', { name: 'Pause …' }).click()
    await page.getByRole('button', { name: 'Pause', exact: true }).click()
    const notice = await page.getByText(/the server did not answer/).textContent()
    expect(notice).toContain('It may have happened')
  })

  it('the gateway dies: the page goes on, and the invariants stay as last seen', async () => {
    const open = await inspect('overview', { waitFor: '[data-invariant="money-conserved"]' })
    await signalAll(['gateway-1'], 'SIGSTOP')
    await open.page.getByText(/not checked since \d\d:/).waitFor()
    expect(await open.page.locator('[data-invariant="money-conserved"]').count()).toBe(1)
    await signalAll(['gateway-1'], 'SIGKILL')
    await open.page.getByText('checked continuously').waitFor()
    healthy(open)
  })
})

describe('by keyboard', () => {
  it('Ctrl K finds a process by a part of its name', async () => {
    const open = await inspect('overview')
    await open.page.keyboard.press('Control+k')
    await open.page.keyboard.type('inven 2')
    await open.page.keyboard.press('Enter')
    await open.page.getByRole('heading', { level: 1, name: 'inventory-2' }).waitFor()
    await open.page.keyboard.press('Escape')
    await open.page.getByRole('heading', { level: 1, name: 'Processes' }).waitFor()
    await open.page.keyboard.press('j')
    await open.page.keyboard.press('Enter')
    await open.page.getByRole('heading', { level: 1, name: /^\w+-\d/ }).waitFor()
    healthy(open)
  })

  it('a question begins on its confirm button, and Escape means no', async () => {
    const open = await inspect('processes')
    const practice = open.page.getByRole('switch', { name: 'Practice failures' })
    await practice.press('Enter')
    const focused = () => open.page.evaluate(() => document.activeElement?.textContent)
    expect(await focused()).not.toBe('Leave it')
    await open.page.keyboard.press('Escape')
    expect(await practice.getAttribute('aria-checked')).toBe('false')
    expect(await practice.evaluate((element) => element === document.activeElement)).toBe(true)
    healthy(open)
  })
})

const everyPage = [
  'overview',
  'queues',
  'queues/orders',
  'transactions',
  'locks',
  'processes',
  'processes/order-1',
]

describe('how it looks', () => {
  const ground = (open: OpenPage) =>
    open.page.evaluate(() => getComputedStyle(document.body).backgroundColor)

  it('light and dark, by the system and by the button', async () => {
    const light = await inspect('overview', { colorScheme: 'light' })
    const dark = await inspect('overview', { colorScheme: 'dark' })
    const [bright, dim] = [await ground(light), await ground(dark)]
    expect(bright).not.toBe(dim)
    await light.page.getByRole('button', { name: /light and dark/ }).click()
    expect(await ground(light)).toBe(dim)
    healthy(light)
    healthy(dark)
  })

  it.each(everyPage)(
    '%s fits a telephone, and all of it has a name for those who do not see',
    async (place) => {
      const open = await inspect(place, { width: 390, height: 800 })
      await open.page.locator('main .view > *').nth(1).waitFor()
      const widths = await open.page.evaluate(() => ({
        page: document.documentElement.scrollWidth,
        cut: [...document.querySelectorAll('section')]
          .filter((section) => section.scrollWidth > section.clientWidth)
          .map((section) => section.textContent?.slice(0, 40)),
      }))
      expect(widths).toEqual({ page: 390, cut: [] })
      for (const role of ['button', 'table', 'img', 'figure', 'searchbox', 'switch'] as const) {
        expect(await open.page.getByRole(role, { name: /^\s*$/ }).count(), role).toBe(0)
      }
      healthy(open)
    },
  )
})

/** `HOLDFAST_SCREENSHOTS=1`: the pictures of the README, from a fresh shop at work. */
it.runIf(process.env.HOLDFAST_SCREENSHOTS === '1')(
  'takes its picture',
  async () => {
    const own = shops()
    try {
      const fresh = await own.startShop()
      let open = true
      let next = 0
      const orders: Promise<unknown>[] = []
      const send = (): void => {
        const index = next++
        const items = [{ sku: `sku-0${10 + (index % 80)}`, quantity: 1 + (index % 2) }]
        orders.push(fresh.order(`picture-${index}`, items, `u${1 + (index % 100)}`))
        if (open) setTimeout(send, 120)
      }
      send()
      // Some traffic for the charts; then something to see.
      const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
      await pause(30_000)
      await fresh.post('/api/processes/inventory-2/kill', { signal: 'SIGKILL' })
      await pause(20_000)
      await fresh.post('/api/processes/payment-1/kill', { signal: 'SIGSTOP' })
      const folder = join(projectFolder, 'docs/images')
      mkdirSync(folder, { recursive: true })
      for (const colorScheme of ['light', 'dark'] as const) {
        const size = { width: 1_440, height: 1_020 }
        const { page } = await openPage(browser, fresh.url, { colorScheme, ...size })
        await page.waitForSelector('[data-finding="payment-1 is paused"]')
        await page.waitForSelector('[data-event="returned"]')
        await page.screenshot({ path: join(folder, `console-${colorScheme}.png`) })
        await page.close()
      }
      open = false
      await fresh.post('/api/processes/payment-1/kill', { signal: 'SIGCONT' })
      await Promise.all(orders)
    } finally {
      await own.close()
    }
  },
  480_000,
)
