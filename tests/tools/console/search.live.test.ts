/**
 * Tags, previews, the search in inputs and failures grouped by error, in a real browser.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job } from '../../../src/api/jobs.ts'
import { holdfast } from '../../../src/index.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-search-'))
const file = `${folder}/billing.db`
const app = nodeOn(sqlite(file))
const secrets = ['s'.repeat(40)]
const encrypting = holdfast({ namespace: 'billing', otherwise: sqlite(file), secrets, observe: [] })
const charging = job(app, 'charge')
let [browser, served, open, page] = []

const button = (name) => page.getByRole('button', { name, exact: true })
const click = (name) => button(name).last().click()
const see = (text) => page.getByText(text).locator('visible=true').first().waitFor()
const rows = () => expect.poll(() => page.locator('[data-entry]').count(), { timeout: 30_000 })
const go = (query, path = '') => page.goto(`${served.url}${path}#/work/job/charge?${query}`)

async function picture(name: string): Promise<void> {
  await expect.poll(() => flawsOnPhone(page), { message: name, timeout: 30_000 }).toEqual([])
  await keepPicture(page, name)
}

function charge(number: number) {
  const tenant = `tenant-${number % 20}`
  const input = {
    number,
    email: `user${number}@example.com`,
    apiKey: 'hunter2',
    note: '<img src=x>',
  }
  return charging.run(input, {
    id: `charge-${number}`,
    tags: { tenant },
    group: `eu-${number % 12}`,
  })
}

/** Holds back each request that continues a search. @returns lets them pass. */
async function holdLaterRequests(): Promise<() => Promise<void>> {
  let release = () => {}
  const released = new Promise<void>((resolve) => {
    release = resolve
  })
  await page.route(/work\/list.*after=/, (route) => released.then(() => route.continue()))
  return async () => {
    release()
    await page.unrouteAll({ behavior: 'wait' })
  }
}

beforeAll(async () => {
  charging.consume(
    ({ number }) => {
      if (number % 3 === 0) throw new Error(`card ${number} was declined after ${number / 8} s`)
      if (number % 10 === 1) throw new Error(`the bank answered 503 for request r${number}`)
    },
    { attemptsMax: 1, concurrency: 20 },
  )
  await app.start()
  await Promise.all(Array.from({ length: 120 }, (_, at) => charge(at)))
  await job(encrypting, 'charge').begin({ email: 'user21@example.com' }, { delayMs: 1e9 })
  // A search of these takes three requests.
  for (let at = 0; at < 30; at += 1) await job(app, 'import').begin(`row ${'x'.repeat(1e6)}`)
  served = await servedConsole(nodeOn(sqlite(file)))
  browser = await openBrowser()
  open = await openPage(browser, served.url)
  page = open.page
  page.setDefaultTimeout(30_000)
}, 180_000)
afterEach(() => expect(open.complaints).toEqual([]))
afterAll(async () => {
  await browser?.close()
  await served?.close()
  await Promise.all([app.stop(), encrypting.stop()])
  rmSync(folder, { recursive: true })
})

it('filters exactly by tag and group, in all statuses', async () => {
  await go('status=all')
  await rows().toBe(50)
  await see('The input cannot be read.')
  await page.getByLabel('Filter by tag or group').fill('tenant=tenant-1')
  await page.keyboard.press('Enter')
  await rows().toBe(6)
  await see('"email": "user21@example.com", "apiKey": "***", "note": "<img src=x>"')
  await click('group eu-1')
  await rows().toBe(2)
  expect(page.url()).toContain('tag.tenant=tenant-1&group=eu-1')
  await click('Remove the filter tenant=tenant-1')
  await rows().toBe(10)
  await picture('search-tags')
})

it('searches in inputs, and says what it could not search', async () => {
  await go('status=delayed')
  await page.getByLabel('Search in inputs').fill('user21@')
  await click('Look in all statuses')
  await see('Read 121 jobs. Found 1. 1 input could not be searched')
  await page.getByLabel('Search in inputs').fill('hunter2')
  await see('Read 121 jobs. Found 0.')
})

it('stops a search, keeps what it has found, and continues', async () => {
  const release = await holdLaterRequests()
  await page.goto(`${served.url}#/work/job/import?input=row`)
  await see(/Searching … Read \d+ of 30 jobs, back to/)
  await click('Stop')
  await release()
  await see('Stopped.')
  await rows().toBeGreaterThan(0)
  await rows().toBeLessThan(30)
  await picture('search-stopped')
  await click('Continue')
  await see('Done. Read 30 jobs. Found 30.')
})

it('says "at least" if counting is stopped', async () => {
  const release = await holdLaterRequests()
  await click('Cancel all …')
  await click('Stop counting')
  await release()
  await see(/Cancel at least \d+ waiting jobs of import\?/)
  await click('Leave it')
})

it('groups failures, and discards only those that the confirmation has counted', async () => {
  await go('status=failed')
  await click('Group by error')
  const counts = () => page.locator('[data-error-group] .num').allTextContents()
  await expect.poll(counts, { timeout: 30_000 }).toEqual(['40', '8'])
  await picture('errors')
  await page.getByRole('link', { name: 'Error: the bank answered 503 for request *' }).click()
  await rows().toBe(8)
  await page.goBack()
  await button('Discard all …').first().click()
  await see('Discard 40 failed jobs of charge?')
  await keepPicture(page, 'search-confirmation')
  await charge(300)
  await page.getByLabel('Type discard').fill('discard')
  await click('Discard')
  await see('Discarded 40 jobs.')
  await expect.poll(counts, { timeout: 30_000 }).toEqual(['8', '1'])
  await page.goto(`${served.url}#/actions`)
  await see('error “Error: card * was declined after * s”')
})

it('shows a viewer tags and errors, and nothing of inputs', async () => {
  await go('status=failed', 'support')
  await rows().toBe(9)
  await see('tenant=tenant-1')
  expect(await page.content()).not.toMatch(/example\.com|Search in inputs/)
  await page.goto('about:blank')
  open.complaints.length = 0 // the stream of a page that was left
})

it('finds a tag in every name, and shows times with their zone and whole stack frames', async () => {
  const tags = { customer: 'c7' }
  await charging.run({ number: 3 }, { id: 'declined', tags })
  await job(app, 'import').begin('row', { tags })
  await go('')
  await click('Find anything')
  await page.getByLabel('Name or id').fill('customer=c7')
  await see('waiting job · import')
  await keepPicture(page, 'find-tag')
  await page.getByRole('link', { name: /charge.*1 job with this tag/ }).click()
  await rows().toBe(1)
  await page.getByRole('link', { name: 'declined', exact: true }).click()
  const stack = page.locator('pre:has(.frame)').first()
  await page.setViewportSize({ width: 600, height: 900 })
  expect(await stack.evaluate((pre) => pre.scrollWidth - pre.clientWidth)).toBe(0)
  expect(await page.locator('time').first().textContent()).toContain('UTC')
})
