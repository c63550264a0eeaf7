/** The panels of workloads in a real browser, with a real agent. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { projectFolder, shops } from '../../examples/shop/running-shop.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'

const house = shops()
afterAll(house.close, 60_000)

it('HL-2: an operator sees why a copy waits, and ends a quarantine', async () => {
  const plan = join(house.freshFolder(), 'plan.mjs')
  const entry = join(projectFolder, 'tests/tools/console/workloads.live-child.mjs')
  const services = [{ name: 'images', entry, instances: 1 }]
  writeFileSync(
    plan,
    `export const plan = ${JSON.stringify({ name: 'images', services, front: 'images' })}`,
  )
  const system = await house.startShop({ plan })
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page, complaints } = await openPage(browser, `${system.url}#/compute`)
  page.setDefaultTimeout(180_000)

  await page.getByText('Waiting: here has 400 MB left, not 4000').waitFor()
  await page.getByRole('cell', { name: '100 of 500' }).waitFor()
  await page.getByRole('cell', { name: 'quarantined' }).waitFor()
  expect(await flawsOnPhone(page)).toEqual([])
  await keepPicture(page, 'compute')
  writeFileSync(join(system.dataFolder, 'repaired'), '')
  await page.getByRole('main').getByRole('button', { name: 'End the quarantine' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'End the quarantine' }).click()
  await page.getByText('1 of 1 ready').waitFor()
  expect(complaints).toEqual([])
})
