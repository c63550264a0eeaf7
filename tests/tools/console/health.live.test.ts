/**
 * The overview, the menu and the workers in a real browser, while a worker runs and after it was killed.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { election, lock, semaphore } from '../../../src/api/coordination.ts'
import { cache, lru } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job } from '../../../src/api/jobs.ts'
import { circuitBreaker, policy, timeout } from '../../../src/api/resilience.ts'
import { upstream } from '../../../src/api/services.ts'
import { dynamicRules } from '../../../src/index.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-health-'))
const app = nodeOn(sqlite(`${folder}/billing.db`))
const host = nodeOn(sqlite(`${folder}/billing.db`))
const exporting = job(app, 'export')
let [browser, served, open, page, worker] = []

const see = (text) =>
  page.getByRole('main').getByText(text).locator('visible=true').first().waitFor()
const follow = (name) =>
  page.getByRole('main').getByRole('link', { name, exact: true }).first().click()
const go = (place) => page.goto(`${served.url}#/${place}`)
const menu = () =>
  page.locator('nav [data-page]').evaluateAll((all) => all.map((one) => one.dataset.page))

async function picture(name?: string): Promise<void> {
  await expect.poll(() => flawsOnPhone(page), { message: name, timeout: 30_000 }).toEqual([])
  if (name !== undefined) await keepPicture(page, name)
}

beforeAll(async () => {
  await app.start()
  worker = fork(new URL('health.live-child.mjs', import.meta.url), [`${folder}/billing.db`], {
    execArgv: [],
  })
  await once(worker, 'message')
  served = await servedConsole(host)
  browser = await openBrowser()
  open = await openPage(browser, served.url)
  page = open.page
  page.setDefaultTimeout(40_000)
}, 180_000)
afterAll(async () => {
  worker?.kill('SIGKILL')
  await browser?.close()
  await served?.close()
  await app.stop()
  rmSync(folder, { recursive: true })
})

it('is calm at first, and lists only the pages in use', async () => {
  await see('Nothing needs you now.')
  await expect
    .poll(menu)
    .toEqual(['overview', 'jobs', 'workflows', 'workers', 'processes', 'actions', 'settings'])
  await exporting.beginAll(
    Array.from({ length: 12 }, (_, at) => ({ input: at, id: `export-${at}` })),
  )
  const errors = ['mailbox full', 'mailbox full', 'unknown recipient']
  await job(app, 'send-mail').beginAll(
    errors.map((error, at) => ({ input: { error }, id: `mail-${at}` })),
  )
})

it('shows who works on what', async () => {
  await go('workers')
  await see('3 live workers, 5 in flight')
  await see('v42')
  await picture('workers')
  await follow('worker-1')
  await see('5 of 5')
  await see(/mailbox full.*\(2 times\)/)
  await picture()
  await follow('export')
  await see('1 live worker, 5 in flight')
  await picture()
  await follow('export-0')
  await see('on worker-1')
})

it('reports the expired leases and the missing worker after a crash', async () => {
  worker.send('begin runs')
  await page.locator('nav [data-page=workflows] b').waitFor()
  worker.kill('SIGKILL')
  await see('The next worker of this name takes it over.')
  await picture()
  await go('overview')
  await see('export has no worker')
  await see('3 failed jobs in send-mail')
  await see('5 expired leases in export')
  await picture('health')
  await follow('5 expired leases in export')
  await see('The lease has expired')
  expect(open.complaints).toEqual([])
})

it('links a workflow without a worker to its stuck runs, and not to the failed ones', async () => {
  await go('overview')
  await follow('ship has no worker')
  await page.getByRole('link', { name: 'stuck', exact: true }).waitFor()
})

it('drops the finding about failed jobs when their retries have completed', async () => {
  await go('overview')
  const finding = page.locator('[data-finding*="send-mail"]')
  await finding.waitFor()
  const mails = job(app, 'send-mail')
  mails.consume(() => {})
  for (const id of ['mail-0', 'mail-1', 'mail-2']) await mails.retry(id)
  await finding.waitFor({ state: 'detached' })
})

it('opens a page that the menu does not list', async () => {
  await go('locks')
  await page.locator('[data-page=locks][aria-current]').waitFor()
})

const oddKey = '<b>订单</b>\u001b'
const shownKey = '<b>订单</b>\\u001b'

it('shows the locks and leaders of a process that is not inspectable, and evicts', async () => {
  await see('Nothing is locked')
  election(app, 'reports').lead(({ signal }) => once(signal, 'abort'))
  const invoices = lock(app, 'invoice')
  const bank = semaphore(app, 'bank', { permits: 2 })
  const permits = await Promise.all([
    invoices.acquire(oddKey),
    bank.acquire('acme'),
    bank.acquire('acme'),
  ])
  const waiting = lock(host, 'invoice').run(oddKey, () => {})
  const store = await app.port('leases')
  await store.acquire({ name: 'outbox/orders', ttlMs: 600_000, attemptId: 'relay' })
  const row = page.locator('[data-lock^="lock/invoice"]')
  await row.getByText(`invoice/${shownKey}`).waitFor()
  await row.getByText(app.runtime.identity.process).waitFor()
  await page.getByRole('table', { name: 'Elections' }).getByText('reports').waitFor()
  await page.getByRole('table', { name: 'Locks with waiters' }).getByText(shownKey).waitFor()
  await see('(1 hidden)')
  await picture('stored-locks')
  await page.getByRole('checkbox').check()
  await see('outbox/orders')
  await row.getByRole('button', { name: 'Take away' }).click()
  await page.getByRole('dialog').waitFor()
  await page.keyboard.press('Enter')
  await page.getByText(/was taken from/).waitFor()
  await waiting
  await Promise.all(permits.map((permit) => permit.release()))
  expect(open.complaints).toEqual([])
})

it('does not take a semaphore from a holder that the confirmation did not show', async () => {
  const printers = semaphore(app, 'printers', { permits: 2 })
  const first = await printers.acquire('hall')
  await page.locator('[data-lock*=printers]').getByRole('button', { name: 'Take away' }).click()
  const second = await printers.acquire('hall')
  await page.getByRole('dialog').getByRole('button', { name: 'Take away' }).click()
  await page.getByText(/Nothing happened: .* has another holder now/).waitFor()
  await Promise.all([first.release(), second.release()])
})

it('keeps a search over a reload and Back, which closes a confirmation', async () => {
  const search = page.getByRole('searchbox')
  await search.fill('reports')
  await page.reload()
  await page.locator('nav [data-page=workers]').click()
  await page.goBack()
  await expect.poll(() => search.inputValue()).toBe('reports')
  await page.getByRole('button', { name: 'Take away' }).click()
  await page.goBack()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  // The reload ends the stream of views.
  open.complaints.length = 0
})

it('shows a cache with its hot keys, and removes a key and a tag', async () => {
  let version = 1
  const prices = cache(host, 'prices', {
    freshMs: 3_600_000,
    timeoutMs: 120_000,
    near: lru({ entriesMax: 10 }),
    async load(_, { addTags }) {
      addTags(['sale'])
      return version
    },
  })
  const read = () => prices.getAll([oddKey, 'kelp-soap'])
  for (let count = 0; count < 4; count += 1) await read()
  await page.locator('nav [data-page=caches]').click()
  await see('75.0%')
  await picture('caches')
  for (let count = 0; count < 4; count += 1) await read()
  await follow('prices')
  await see(shownKey)
  await see('closed: in use')

  async function remove(name, within, notice): Promise<void> {
    await within.getByRole('button', { name }).click()
    await page.getByRole('dialog').getByRole('button', { name }).click()
    await page.getByText(notice).waitFor()
  }
  await picture('cache')
  await read()
  version = 2
  await remove('Remove key', page.locator('tr', { hasText: shownKey }), /key .* was removed/)
  expect(await read()).toEqual([2, 1])
  await page.getByRole('textbox', { name: 'Key or tag' }).fill('sale')
  await remove('Remove tag', page, /tag .*, if there were any, are invalidated/)
  expect(await read()).toEqual([2, 2])
  await go('actions')
  await page
    .locator('tr', { hasText: `prices ${shownKey}` })
    .getByText('on-call')
    .waitFor()
  expect(open.complaints).toEqual([])
})

it('keeps the keys of a cache and their removal from viewers', async () => {
  const instance = host.runtime.identity.process
  for (const name of ['caches/hot-keys/list', 'caches/delete-key', 'caches/delete-tag']) {
    const data = { instance, name, input: { name: 'prices', id: 'sale' }, timeoutMs: 30_000 }
    const response = await page.request.post(`${served.url}support?api=ask`, { data })
    expect(await response.json()).toMatchObject({ error: { code: 'forbidden' } })
  }
})

it('overrides a policy of a process that is not inspectable, and only for operators', async () => {
  const target = `policy/${shownKey}`
  const breaker = circuitBreaker({ failureShareMax: 0.5, openMs: 10_000 })
  const prices = policy(app, oddKey, [timeout({ timeoutMs: 2_000 }), breaker])
  upstream(app, 'stock', { endpoints: ['127.0.0.1:8081', '127.0.0.1:8082'] })
  const rules = dynamicRules(app)
  const price = () => prices.run(async () => 'ok').catch(({ code }) => code)
  const rowOf = (name) => page.getByRole('table', { name }).locator('tr', { hasText: target })
  const dialog = page.getByRole('dialog')
  await go('rules')
  await rowOf('Targets').getByText('closed').waitFor()
  await rowOf('Targets').getByRole('button', { name: 'Override' }).click()
  await dialog.getByLabel('circuit').selectOption('open')
  await dialog.getByLabel('Expires after').selectOption('15 minutes')
  await dialog.getByLabel('timeoutMs').fill('0')
  await dialog.getByRole('button', { name: 'Apply' }).click()
  await dialog.getByText(/timeoutMs is 0; expected .* Nothing was changed/).waitFor()
  await keepPicture(page, 'rule-form')
  await dialog.getByLabel('timeoutMs').fill('500')
  await dialog.getByRole('button', { name: 'Apply' }).click()
  await expect.poll(price, { timeout: 40_000 }).toBe('circuit-open')
  await rowOf('Targets').getByText('open', { exact: true }).waitFor()
  await rowOf('Overrides')
    .filter({ hasText: /timeoutMs=500.*2000.*on-call.*in 1\d min/ })
    .waitFor()
  await picture('rules')
  await go('overview')
  await see(`The circuit of ${shownKey} is forced open`)
  await go('services')
  await see(`forced open at ${app.runtime.identity.process}`)
  await picture()

  await go('rules')
  const expiries = async () =>
    (await rules.list())[0].settings.flatMap(({ override }) => override?.expiresAtMs ?? [])
  async function override(fill, reply): Promise<void> {
    await rowOf('Targets').getByRole('button', { name: 'Override' }).click()
    await fill()
    await dialog.getByRole('button', { name: 'Apply' }).click()
    await page.getByText(reply).waitFor()
  }
  const [expiresAtMs] = await expiries()
  await override(() => dialog.getByLabel('timeoutMs').fill('600'), /now has timeoutMs=600/)
  expect(await expiries()).toEqual([expiresAtMs, expiresAtMs])
  await see('timeoutMs=600')
  await override(() => dialog.getByLabel('Expires after').selectOption('never'), /It never expires/)
  expect(await expiries()).toEqual([])
  await rowOf('Overrides').getByText('never').first().waitFor()
  await override(async () => {
    await rules.set(`policy/${oddKey}`, { timeoutMs: 700 })
    await dialog.getByLabel('timeoutMs').fill('800')
  }, /was changed.* since it was shown. Nothing was changed/)
  await dialog.getByRole('button', { name: 'Close' }).click()
  await see('timeoutMs=700')

  for (const route of ['set-rule', 'unset-rule']) {
    const data = { target: `policy/${oddKey}`, values: { circuit: 'closed' } }
    const response = await page.request.post(`${served.url}support?api=work/${route}`, { data })
    expect(response.status()).toBe(403)
  }
  await rowOf('Overrides').filter({ hasText: 'circuit=open' }).getByRole('button').click()
  await dialog.getByRole('button', { name: 'Remove' }).click()
  await expect.poll(price, { timeout: 40_000 }).toBe('ok')
  await go('actions')
  await page
    .locator('tr', { hasText: 'circuit=open timeoutMs=500 for 900 s' })
    .getByText('on-call')
    .waitFor()
  expect(open.complaints).toEqual(['400', '503'].map((code) => expect.stringContaining(code)))
})

it('says so when the store cannot be read', async () => {
  const error = { message: 'connection refused' }
  await page.route(/api=work\/(names|locks)/, (route) =>
    route.fulfill({ status: 503, json: { error } }),
  )
  await go('overview')
  await see('The store cannot be read')
  await go('locks')
  await see('locks may be missing here: connection refused')
  expect(await page.getByText('Nothing is locked').count()).toBe(0)
})
