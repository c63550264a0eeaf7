/**
 * Stuck runs and the forms in a real browser, on a node that defines nothing of the application.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-runs-'))
const [old, app, viewing] = [1, 2, 3].map(() => nodeOn(sqlite(`${folder}/billing.db`)))
const hourMs = 3_600_000
const markup = '<img src=x onerror=alert(1)>'
const exporting = job(app, 'export', { version: 2 })
const digests = schedules(app, 'digests', { to: exporting })
const packing = job(app, 'packing')
const fail = () => Promise.reject(new Error('the bank answered 503'))
const order = workflow(app, 'order', {}, async (variant, flow) => {
  await flow.step('reserve', () => ({ warehouse: 'north' }))
  if (variant === 'pack') await flow.run('pack', packing, {})
  if (variant === 'charge')
    await flow.step('charge', fail, {
      attemptsMax: 3,
      backoff: { baseMs: hourMs, capMs: hourMs, jitter: 'none' },
    })
  if (variant === 'cool') await flow.sleep('cool off', hourMs)
  ;(await flow.waitForRequest('quote')).reply({ cents: 4_242 })
  for (const stage of ['quoted', markup]) flow.emit('updates', { stage })
  await flow.waitForSignal('approved')
})
const refund = (node, first) =>
  workflow(node, 'refund', {}, async (_, flow) => {
    await flow.step(first, () => 1)
    await flow.waitForSignal('approved')
  })
let [browser, served, open, page] = []

const button = (name) => page.getByRole('button', { name, exact: true }).last()
const field = (label) => page.getByRole('dialog').getByLabel(label, { exact: true })
const see = (text) => page.getByText(text).locator('visible=true').first().waitFor()
const go = (place) => page.goto(`${served.url}#/${place}`)
const poll = (read) => expect.poll(read, { timeout: 30_000 })
const errorAt = (name) => poll(() => page.locator(`#field-${name}-note .bad`).allTextContents())

async function picture(name?: string): Promise<void> {
  await poll(() => flawsOnPhone(page)).toEqual([])
  if (name !== undefined) await keepPicture(page, name)
}

beforeAll(async () => {
  const before = refund(old, 'verify')
  await old.start()
  await before.begin({}, { id: 'refund-1' })
  await vi.waitUntil(async () => (await before.find('refund-1')).steps.length === 2, 30_000)
  await old.stop()
  const after = refund(app, 'check fraud')
  exporting.consume((input) => input)
  await app.start()
  await after.signal('refund-1', 'approved')
  for (const variant of ['pack', 'charge', 'cool', 'ask'])
    await order.begin(variant, { id: `order-${variant}` })
  await order.ask('order-ask', 'quote', { sku: 'soap' })
  served = await servedConsole(viewing)
  browser = await openBrowser()
  open = await openPage(browser, served.url)
  page = open.page
  page.setDefaultTimeout(30_000)
}, 180_000)
afterEach(() => expect(open.complaints).toEqual([]))
afterAll(async () => {
  await browser?.close()
  await served?.close()
  await app.stop()
  rmSync(folder, { recursive: true })
})

it('shows where each run is stuck, and how a deploy has parked one', async () => {
  await go('work/workflow/order?status=running')
  const row = (id) => poll(() => page.locator(`[data-entry=order-${id}]`).textContent())
  await row('pack').toMatch(/child pack waiting for a worker for \d/)
  await row('charge').toMatch(/step charge retrying for .* next attempt in 59 min/)
  await row('cool').toMatch(/sleep cool off sleeping for .* wakes in 59 min/)
  await row('ask').toMatch(/wait approved waiting for a signal for \d/)
  await page.locator('[data-entry]').last().scrollIntoViewIfNeeded()
  await picture('runs')
  await go('work/workflow/order/order-pack')
  await poll(() => page.locator('[data-step=pack]').textContent()).toContain('waiting for a worker')

  await go('work/workflow/refund/refund-1')
  await poll(() => page.locator('.difference').textContent()).toMatch(
    /Expectedstep "verify"Got.*"check fraud".*RemedyRoll the deploy back/,
  )
  await picture()
})

it('shows requests and streams to operators only, and forks a run', async () => {
  const request = (on) => on.locator('[data-step=quote] summary', { hasText: 'replied' })
  const viewer = await openPage(browser, `${served.url}support#/work/workflow/order/order-ask`)
  await request(viewer.page).click()
  const shown = () => viewer.page.getByRole('main').textContent()
  await poll(shown).toMatch(/Reply Only operators.*Streams/)
  expect(await shown()).not.toMatch(/4242|soap|quoted|Fork/)
  await viewer.page.close()

  await go('work/workflow/order/order-ask')
  await request(page).click()
  await see('4242')
  await see(markup)
  await picture()
  await page.locator('[data-step=reserve] summary').click()
  await button('Fork from here …').click()
  await see('The new run is order-ask~fork-1')
  await picture()
  await button('Fork').click()
  await see('Forked from')
  await page.getByRole('link', { name: 'order-ask', exact: true }).click()
  await page.getByRole('link', { name: 'order-ask~fork-1', exact: true }).waitFor()
})

it('begins one job at a double click, and reschedules it', async () => {
  await go('work/job/export')
  await button('Begin a job …').click()
  await see('The live workers have version 2.')
  await field('Input').fill('{"month": May}')
  await field('Priority').fill('5000')
  await field('Tags').fill(`customer=${markup}`)
  await field('Due time').fill('2099-01-01T08:00')
  await button('Begin').click()
  await errorAt('input').toEqual([expect.stringContaining('not valid JSON')])
  await field('Input').fill('{"month": "May"}')
  await field('Group').press('Enter')
  await errorAt('priority').toEqual([expect.stringContaining('5000')])
  await picture()
  await field('Priority').fill('5')
  await button('Begin').dblclick()
  await button('Reschedule …').click()
  const jobs = []
  for await (const one of exporting.list()) jobs.push(one)
  expect(jobs).toMatchObject([{ status: 'delayed', priority: 5, tags: { customer: markup } }])

  await field('Input').fill('{"month": "June"}')
  expect(await field('Due time').inputValue()).toMatch(/^2099-01-01T08:00/)
  await picture()
  await field('Due time').fill('')
  await button('Reschedule').click()
  expect((await exporting.wait(jobs[0].id)).result).toEqual({ month: 'June' })
})

it('creates and edits a schedule, with its next times', async () => {
  await go('work/schedule/digests')
  await button('Create a schedule …').click()
  await field('Key').fill('team-1')
  await field('Cron expression').fill('0 25 * * 1')
  await errorAt('cron').toEqual([
    expect.stringMatching(/^The expression .* \(hour\) is "\d+"; expected/),
  ])
  await field('Cron expression').fill('0 8 * * 1')
  await field('Time zone').fill('Asia/Tokyo')
  await see('in Asia/Tokyo')
  const times = () => poll(() => page.locator('.next-times time').allTextContents())
  await times().toEqual(Array(5).fill(expect.stringMatching(/^Mon .* 08:00:00$/)))
  await field('Input').fill('{"team": 1}')
  await picture('schedule-form')
  await button('Create').click()

  await button('Edit …').click()
  await field('Priority').fill('7')
  await digests.set('team-1', { everyMs: hourMs, input: { team: 2 } })
  await button('Save').click()
  await see('was changed while this form was open')
  expect(await field('Priority').inputValue()).toBe('7')
  await page.keyboard.press('Escape')
  await button('Edit …').click()
  await field('Every').fill('2')
  await button('Save').click()
  await poll(() => digests.find('team-1')).toMatchObject({
    everyMs: 2 * hourMs,
    input: { team: 2 },
  })

  await go('actions')
  await poll(() => page.locator('.actions tbody th').allTextContents()).toEqual(
    expect.arrayContaining(['fork', 'begin', 'reschedule', 'create', 'edit']),
  )
})
