/** The page Logs in a real browser, on the shop under `holdfast up`. `HOLDFAST_PICTURES=docs/images` keeps its picture. */
import { appendFileSync } from 'node:fs'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { shops } from '../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from './browser.ts'

const house = shops()
afterAll(house.close, 60_000)
const trace = '4bf92f3577b34da6a3ce929d0e0e4736'

it('S57: an operator searches by word, level and trace, pages back, and sees a death in the live tail', async () => {
  const data = house.freshFolder()
  const shop = await house.startShop({ dataFolder: data })
  const log = (fields: object) =>
    appendFileSync(`${data}/logs/mail-1.log`, `${JSON.stringify(fields)}\n`)
  for (let age = 130; age > 0; age--) {
    log({ time: Date.now() - age * age * 60, level: 40, msg: `smtp took ${1_900 - age} ms` })
  }
  log({ time: Date.now(), level: 50, msg: 'smtp refused <img src=x>', trace_id: trace })
  const body = JSON.stringify({ instance: 'supervisor', name: 'logs/shop/find', input: { trace } })
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
  const respond = async () => (await fetch(`${shop.url}api/console/ask`, request)).text()
  await expect.poll(respond, { timeout: 120_000 }).toContain('smtp refused')
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page, complaints } = await openPage(browser, `${shop.url}#/logs/smtp`)
  page.setDefaultTimeout(120_000)
  const rows = page.locator('.lines tbody tr')
  const shows = (count: number) => expect.poll(() => rows.count(), { timeout: 120_000 }).toBe(count)
  const click = (name: string | RegExp) =>
    page.getByRole('main').getByRole('button', { name }).click()
  async function search(typed: string): Promise<void> {
    await page.getByLabel('Search logs').fill(typed)
    await page.getByLabel('Search logs').press('Enter')
  }

  await shows(100)
  await click('Older lines')
  await shows(131)
  await click('Hide them')
  await shows(1)
  await click('Show them')
  await click(/^warn/)
  await shows(100)
  await search(`trace:${trace}`)
  await shows(1)
  expect(await rows.locator('summary').textContent()).toBe('smtp refused <img src=x>')
  await search('smtp level:WARNING')
  await shows(100)
  await search(`level:ERROR trace:${trace.slice(0, 8)}`)
  await page.reload()
  await shows(1)
  complaints.length = 0
  await search('level:loud')
  await page.getByRole('alert').getByText('level is "loud"').waitFor()

  await search('')
  await page.getByRole('switch', { name: 'Live tail' }).click()
  await shows(100)
  await shop.post('/api/processes/payment-1/kill', { signal: 'SIGKILL' })
  await rows.filter({ hasText: 'payment-1 died (SIGKILL)' }).first().waitFor()
  const pictures = process.env.HOLDFAST_PICTURES
  if (pictures) await page.screenshot({ path: `${pictures}/console-logs.png` })
  await page.setViewportSize({ width: 375, height: 800 })
  await page.waitForFunction(() => document.documentElement.scrollWidth <= 375)
  expect(complaints).toEqual([])
}, 400_000)
