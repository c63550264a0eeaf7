/**
 * The console beside a shop whose leases and registry are in a cluster: its members are seen, and the leader
 * can be killed from the page.
 */
import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningShop, shops, until } from '../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from './browser.ts'

const house = shops()
let shop: RunningShop
let browser: Browser

beforeAll(async () => {
  browser = await openBrowser()
  const flags = ['--leases', 'cluster', '--registry', 'cluster']
  const instances = ['--instances', 'order=1,inventory=1']
  shop = await house.startShop({ flags: [...flags, ...instances] })
}, 120_000)
afterAll(async () => {
  await browser?.close()
  await house.close()
}, 60_000)

it('shows who leads, how far behind the others are, and the next leader after a kill', async () => {
  const { page, complaints, loads } = await openPage(browser, `${shop.url}#/locks`)
  const table = page.getByRole('table', { name: 'Cluster' })
  await page.locator('[data-member][data-role="leader"]').waitFor()
  const rows = table.locator('[data-member]')
  expect(
    await rows.evaluateAll((all) => all.map((row) => row.getAttribute('data-member'))),
  ).toEqual(['cluster-1', 'cluster-2', 'cluster-3'])
  const leader = (await table.getAttribute('data-leader')) ?? ''
  const term = Number(await table.getAttribute('data-term'))
  await page.getByText(`${leader} leads, term ${term}`).waitFor()
  await page.getByText('It can lose 1 member.').waitFor()

  await shop.post(`/api/processes/${leader}/kill`, { signal: 'SIGKILL' })
  await until('the next leader', async () => {
    const now = Number(await table.getAttribute('data-term'))
    const next = await table.getAttribute('data-leader')
    return now > term && next !== '' ? next : undefined
  })
  // The one that was killed comes back and follows, or is elected again.
  const old = table.locator(`[data-member="${leader}"]`)
  await until('it to catch up', async () => {
    const role = await old.getAttribute('data-role')
    const behind = await old.getAttribute('data-behind')
    return role !== 'silent' && behind !== null && Number(behind) < 100 ? true : undefined
  })
  await shop.untilEnded(await shop.order('after-the-kill'))
  await page.getByRole('link', { name: 'Overview' }).click()
  await page.locator('[data-event="elected"]').waitFor()
  expect(complaints).toEqual([])
  expect(loads()).toBe(1)
  await page.close()
})

it('a member that does not answer is shown as silent, and that no other may be lost', async () => {
  const size = { width: 390, height: 800 }
  const { page, complaints } = await openPage(browser, `${shop.url}#/locks`, size)
  await page.locator('[data-member][data-role="follower"]').first().waitFor()
  const follower = page.locator('[data-role="follower"]').first()
  const name = (await follower.getAttribute('data-member')) ?? ''
  await shop.post(`/api/processes/${name}/kill`, { signal: 'SIGSTOP' })
  await page.locator(`[data-member="${name}"][data-role="silent"]`).waitFor()
  await page.getByText('It can lose no member.').waitFor()
  const width = await page.evaluate(() => document.documentElement.scrollWidth)
  expect(width, 'fits a telephone').toBe(390)
  await shop.post(`/api/processes/${name}/kill`, { signal: 'SIGCONT' })
  await page.locator(`[data-member="${name}"]:not([data-role="silent"])`).waitFor()
  expect(complaints).toEqual([])
  await page.close()
})
