/**
 * The pages of jobs, workflows and schedules in a real browser, on a node that defines none of them.
 * `scripts/docs/console-pictures.mjs` runs this file to take the pictures of `docs/operations/console.md`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { leaveWork, longId, longName, nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-stored-work-'))
const state = { isBroken: true }
const app = nodeOn(sqlite(`${folder}/billing.db`))
let [browser, served, open, page] = []

const click = (name) => page.getByRole('button', { name, exact: true }).last().click()
const follow = (name) => page.getByRole('main').getByRole('link', { name, exact: true }).click()
const see = (text) => page.getByText(text).locator('visible=true').first().waitFor()
const rows = () => expect.poll(() => page.locator('[data-entry]').count(), { timeout: 30_000 })
const go = (place, path = '') => page.goto(`${served.url}${path}#/${place}`)

async function picture(name?: string): Promise<void> {
  await expect.poll(() => flawsOnPhone(page), { message: name, timeout: 30_000 }).toEqual([])
  if (name !== undefined) await keepPicture(page, name)
}

beforeAll(async () => {
  await leaveWork(app, state)
  served = await servedConsole(nodeOn(sqlite(`${folder}/billing.db`)))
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

it('leads from the overview to a failed job, and keeps the filter on the way back', async () => {
  await follow('60 failed jobs in send-invoice')
  await rows().toBe(50)
  await picture('jobs')
  await click('Next')
  await rows().toBe(10)
  await page.getByRole('searchbox', { name: 'Filter by id or error' }).fill('invoice-1008')
  await rows().toBe(1)
  await follow('invoice-1008')
  await see('Caused by: Error: connect ECONNREFUSED')
  await see('rendering 1 lines for customer-101')
  await picture('job')
  await page.goBack()
  await rows().toBe(1)
  await click('Yesterday')
  await see('None matches the filter.')
})

it('shows long names and markup as text that fits a phone', async () => {
  await go('overview')
  await see(`1 failed job in ${longName}`)
  await picture()
  await go('jobs')
  await see(longName)
  await picture()
  await follow(longName)
  await see('<img src=x onerror=alert(1)>')
  await picture()
  await follow(longId)
  await see('Attempt 1')
  await picture()
  expect(await page.locator('main img').count()).toBe(0)
})

it('shows a viewer the errors, but no input, log or action', async () => {
  await go('work/job/send-invoice/invoice-1008', 'support')
  await see('Only operators can see this.')
  await see('could not render the invoice')
  expect(await page.getByText(/plan-team|rendering|Retry/).count()).toBe(0)
  await page.goto('about:blank')
  open.complaints.length = 0 // the stream of a page that was left
})

it('retries a selection, and then all that failed', async () => {
  state.isBroken = false
  await go('work/job/send-invoice?status=failed')
  for (const at of [1, 2]) await page.getByRole('checkbox').nth(at).check()
  await click('Retry …')
  await click('Retry')
  await see('Retried 2 jobs.')
  await click('Retry all …')
  await click('Retry')
  await see('Retried 58 jobs.')
  await page.getByRole('button', { name: 'completed 420' }).waitFor()
})

it('finds a run by its id, signals it, and skips the step of a parked one', async () => {
  await page.keyboard.press('Control+k')
  await page.getByRole('searchbox', { name: 'Name or id' }).fill('order-43')
  await page.keyboard.press('Enter')
  await see('wait packed waiting for a signal')
  await click('Signal …')
  await page.getByLabel('Payload').fill('{ "station": ')
  await see('is not valid JSON')
  await page.getByLabel('Payload').fill('{ "station": 9 }')
  await click('Send signal')
  await page.getByRole('heading', { name: 'Result' }).waitFor()
  await follow('label')
  await see('00340434161094042557')
  await click('Run again …')
  await page.getByLabel('Input as JSON').fill('{ "order": "order-99" }')
  await click('Run again')
  await page.getByRole('link', { name: /~again$/ }).click()
  await see('"order-99"')

  await go('work/workflow/fulfil-order/order-42')
  await see('Parked: ')
  await page.locator('.toast').waitFor({ state: 'detached' })
  await picture('workflow')
  await click('Skip step …')
  await click('Skip step')
  await page.getByRole('heading', { name: 'Result' }).waitFor()
})

it('pauses a schedule and runs it once', async () => {
  await go('schedules')
  await follow('schedule()')
  await follow('sync-exchange-rates')
  await see('the rates feed answered 502')
  await picture()
  await go('work/schedule/weekly-digest')
  await rows().toBe(3)
  await picture()
  await follow('team-1')
  await click('Pause …')
  await click('Pause')
  await click('Run now …')
  await click('Run now')
  await follow('waiting')
  await page.getByRole('heading', { level: 1, name: /^weekly-digest\/team-1@/ }).waitFor()
})

it('has logged every action with its user', async () => {
  await go('actions')
  await see('all failed jobs of send-invoice')
  const actions = await page
    .locator('tbody tr', { hasText: 'on-call' })
    .locator('th')
    .allTextContents()
  expect(actions).toEqual(['run now', 'pause', 'skip', 'run again', 'signal', 'retry', 'retry'])
  await picture()
})
