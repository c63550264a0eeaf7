/** A live canary: real processes of three releases under load, watched and driven in a real browser. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { projectFolder, shops } from '../../examples/shop/running-shop.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'

const house = shops()
afterAll(house.close, 60_000)

it('BG-4, BG-1: an operator drives a good release, and a slow one goes back by itself', async () => {
  const plan = join(house.freshFolder(), 'plan.mjs')
  const entry = join(projectFolder, 'tests/tools/console/releases.live-child.mjs')
  const services = [
    { name: 'payment', entry, instances: 3 },
    { name: 'order', entry, instances: 1 },
  ]
  writeFileSync(
    plan,
    `export const plan = ${JSON.stringify({ name: 'canary', services, front: 'order' })}`,
  )
  const system = await house.startShop({ plan })
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page, complaints } = await openPage(browser, `${system.url}#/releases`)
  page.setDefaultTimeout(180_000)
  async function act(name: string, verb: string, heading: string): Promise<void> {
    await page.getByRole('main').getByRole('button', { name }).click()
    await page.getByRole('dialog').getByRole('button', { name: verb }).click()
    await page.getByRole('heading', { name: heading }).waitFor()
  }

  await act('Roll out 1.0', 'Roll out', 'payment 1.0 has 25 % of the users')
  await page.getByRole('button', { name: 'Stay at 25 %' }).click()
  await page.getByText('An operator holds it here').waitFor()
  expect(await flawsOnPhone(page)).toEqual([])
  await keepPicture(page, 'releases')
  const { page: second } = await openPage(browser, `${system.url}#/releases`)
  await second.getByRole('button', { name: 'Go to 50 %' }).click()
  await act('Go to 50 %', 'Go to', 'has 50 %')
  await second.getByRole('dialog').getByRole('button', { name: 'Go to' }).click()
  await second.getByText('Nothing happened: the rollout has gone on to 50 %').waitFor()
  await second.close()
  await act('Go to 100 %', 'Go to', 'has 100 %')
  await act('Commit now', 'Commit', 'payment 1.0 is committed')

  await act('Roll out 1.1', 'Roll out', 'payment 1.1 was rolled back')
  await page.getByText(/at 25 % of the users 1\.1 had .* a p99 of \d{4}/).waitFor()

  await act('Roll out 1.2', 'Roll out', 'payment 1.2 has 25 %')
  await act('Roll back to 1.0', 'Roll back', 'payment 1.2 was rolled back')
  expect(complaints).toEqual([])

  const send = async (input: unknown, headers = {}) =>
    (
      await system.post(
        '/api/console/ask',
        { instance: 'order-1', name: 'rollouts/operate', input, timeoutMs: 30_000 },
        headers,
      )
    ).body
  const request = { action: 'hold', name: 'payment', id: 'nobody' }
  expect(await send(request)).toMatchObject({ error: { outcome: 'not-applied' } })
  for (const input of [null, { ...request, action: 'cancel' }]) {
    expect(await send(input)).toMatchObject({ error: { outcome: 'invalid' } })
  }
  expect(await send(request, { origin: 'https://elsewhere.example' })).toMatchObject({
    error: { code: 'cross-origin' },
  })
})
