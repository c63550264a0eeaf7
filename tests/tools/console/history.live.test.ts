/** The charts of jobs and workflows in a real browser, after the application has stopped and its jobs are gone. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../../src/api/jobs.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { longName, nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-history-'))
const driver = () => sqlite(`${folder}/billing.db`)
let [browser, served, open, page] = []

const chart = (title) => page.getByRole('figure', { name: title })
const labelOf = (title) => expect.poll(() => chart(title).getAttribute('aria-label'))

/** A daily wave of load, with an outage 15 to 25 minutes ago. */
function pastWeek(name: string) {
  const bucketsOf = (widthMs: number, length: number) =>
    Array.from({ length }, (_, at) => {
      const startMs = (Math.floor(Date.now() / widthMs) - at) * widthMs
      const ageMinutes = (at * widthMs) / 60_000
      const perMinute = 300 + 200 * Math.cos(ageMinutes / 229) + 40 * Math.sin(at * at)
      const started = Math.round((perMinute * widthMs) / 60_000 / (at === 0 ? 2 : 1))
      const isOutage = ageMinutes >= 15 && ageMinutes < 25
      const failedAttempts = isOutage ? Math.round(started * 0.7) : at % 4
      const waitMs = isOutage ? 95_000 - 2_000 * ageMinutes : 400
      const ends = {
        completed: started - failedAttempts,
        failed: failedAttempts >> 2,
        cancelled: 0,
      }
      const waits = { waitSumMs: started * waitMs, waitMaxMs: 3 * waitMs }
      return { name, widthMs, startMs, started, failedAttempts, ...ends, ...waits }
    })
  return [...bucketsOf(60_000, 70), ...bucketsOf(900_000, 700)]
}

beforeAll(async () => {
  const app = nodeOn(driver())
  const mail = job(app, 'mail', { retainMs: 0, retainFailedMs: 0 })
  const failing = (input) => (input < 3 ? Promise.reject(new Error('down')) : input)
  mail.consume(failing, { attemptsMax: 2, backoff: { baseMs: 1, capMs: 1 } })
  const order = workflow(app, 'order', {}, async () => {})
  job(app, 'send-invoice')
  job(app, longName)
  await app.start()
  await Promise.all([order.run(0), ...Array.from({ length: 10 }, (_, input) => mail.run(input))])
  await (await app.port('jobs')).admin.addHistory(pastWeek('send-invoice'))
  await app.stop()
  served = await servedConsole(nodeOn(driver()))
  browser = await openBrowser()
  open = await openPage(browser, `${served.url}support#/jobs`)
  page = open.page
  page.setDefaultTimeout(30_000)
}, 180_000)
afterEach(() => expect(open.complaints).toEqual([]))
afterAll(async () => {
  await browser?.close()
  await served?.close()
  rmSync(folder, { recursive: true })
})

async function picture(name?: string): Promise<void> {
  await expect.poll(() => flawsOnPhone(page)).toEqual([])
  if (name !== undefined) await keepPicture(page, name)
}

it('shows a viewer the last hour of each name, and its three charts', async () => {
  const small = (name, label) =>
    page.locator(`[data-name="${name}"]`).getByRole('img', { name: label }).waitFor()
  await small('mail', '7 completed and 3 failed in the last hour')
  await small(longName, '0 completed and 0 failed in the last hour')
  await picture()
  await page.getByRole('link', { name: 'mail', exact: true }).click()
  await labelOf('Throughput').toBe('Throughput. Overall: completed 7, started 13')
  await labelOf('Failures').toBe('Failures. Overall: failed 3, failed attempts 6')
  await labelOf('Waiting time').toMatch(/mean \d.*s, longest \d.*s$/)
  await page.goto(`${served.url}support#/work/workflow/order`)
  await labelOf('Throughput').toBe('Throughput. Overall: completed 1, started 1')
  await page.goto(`${served.url}support#/work/job/${longName}`)
  await labelOf('Waiting time').toBe('Waiting time. Overall: mean –, longest –')
})

it('keeps the period in the address, and reads single points by keyboard', async () => {
  await page.goto(`${served.url}support#/work/job/send-invoice?status=failed`)
  await chart('Throughput').waitFor()
  await page.getByRole('button', { name: 'Charts' }).click()
  await page.locator('#history:focus').waitFor()
  await picture('job-history')
  await page.getByRole('button', { name: 'Week', exact: true }).press('Enter')
  expect(page.url()).toContain('?status=failed&period=week')
  const shared = await openPage(browser, page.url())
  await shared.page.getByText('one point per hour').waitFor()
  await shared.page.close()
  await page.getByText('one point per hour').waitFor()
  await chart('Throughput').press('ArrowLeft')
  await expect
    .poll(() => chart('Failures').locator('.keys').innerText())
    .toMatch(/^[A-Z][a-z]{2} \d\d:\d\d UTC\S*\s+failed/)
  await picture()
})

it('refuses a period that it does not have', async () => {
  const statusOf = async (query) =>
    (await fetch(`${served.url}?api=work/history&kind=job&${query}`)).status
  expect(await statusOf('name=mail&period=week')).toBe(200)
  expect(await statusOf('name=mail&period=month')).toBe(400)
  expect(await statusOf('period=week')).toBe(400)
})
