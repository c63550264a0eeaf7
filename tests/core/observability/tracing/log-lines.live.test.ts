/** In a real browser, a failed trace shows its error and its own log lines. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { projectFolder, shops } from '../../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from '../../../tools/console/browser.ts'

it('S57, S58: the lines that pino wrote within a span stand below it', async () => {
  const { freshFolder, startShop, close } = shops()
  onTestFinished(close)
  const plan = join(freshFolder(), 'plan.mjs')
  const entry = join(projectFolder, 'tests/core/observability/tracing/log-lines.live-child.mjs')
  const services = [{ name: 'bank', entry, instances: 1 }]
  writeFileSync(
    plan,
    `export const plan = ${JSON.stringify({ name: 'bank', services, front: 'bank' })}`,
  )
  const { url } = await startShop({ plan })
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page } = await openPage(browser, new URL('#/traces/declined', url).href)
  page.setDefaultTimeout(100_000)
  await page.locator('[data-trace] a').click()
  const charge = page.locator('[data-span=charge]')
  await charge.getByText('warn the card has expired').waitFor()
  expect(await charge.textContent()).toContain('failed declined')
  expect(await charge.textContent()).not.toContain('another request')
})
