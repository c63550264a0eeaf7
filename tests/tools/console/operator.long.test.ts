/** An operator ends parked sagas and TCC transactions of a running service: by the command, and in a real browser. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { projectFolder, type RunningShop, shops, until } from '../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from './browser.ts'

const house = shops()
let system: RunningShop
const names = ['card', 'parcel']

function transactions(...args: readonly string[]) {
  const place = ['--namespace', 'parked', '--file', join(system.dataFolder, 'log.db')]
  const program = join(projectFolder, 'dist/tools/cli/main.js')
  return spawnSync(process.execPath, [program, 'transactions', ...args, ...place], {
    encoding: 'utf8',
  })
}

const listed = (status: string, count: number): Promise<string[]> =>
  until(
    `${count} to be ${status}`,
    () => {
      const lines = transactions('list', '--status', status).stdout.trim().split('\n')
      return lines.length === count ? lines : undefined
    },
    90_000,
  )

beforeAll(async () => {
  const plan = join(house.freshFolder(), 'plan.mjs')
  const entry = join(projectFolder, 'tests/tools/console/parked.live-child.mjs')
  const services = [{ name: 'post', entry, instances: 1 }]
  writeFileSync(
    plan,
    `export const plan = ${JSON.stringify({ name: 'post', services, front: 'post' })}`,
  )
  system = await house.startShop({ plan })
  await listed('parked', 12)
})
afterAll(house.close, 60_000)

it('SG-4, TP-5: holdfast transactions lists, shows, retries, skips and forces', async () => {
  expect(transactions('show', 'cli-skip').stdout).toMatch(
    /^card {2}cli-skip {2}parked: refused: the post is closed\n[\s\S]*post {2}prepared {2}attempts: 30 .*Z {2}the post is closed\n$/,
  )
  expect(transactions('show', 'nobody').status).toBe(1)
  expect(transactions('skip', 'parcel', 'cli-skip', '--step', 'another').status).toBe(1)
  const { stdout, stderr } = transactions('list', '--name', 'parcel', '--limit', '1', '--json')
  expect([JSON.parse(stdout).name, stderr]).toEqual([
    'parcel',
    'there are more than 1; raise --limit\n',
  ])
  for (const name of names) {
    expect(transactions('retry', name, 'cli-retry').status).toBe(0)
    expect(transactions('skip', name, 'cli-skip', '--step', 'post').status).toBe(0)
    expect(transactions('force', name, 'cli-force', '--reason', 'by hand').status).toBe(0)
  }
  const ends = ['cli-force  mixed: by hand', 'cli-retry  committed', 'cli-skip  committed']
  expect((await listed('ended', 6)).map((line) => line.replace(' (forced)', '')).sort()).toEqual(
    names.flatMap((name) => ends.map((end) => `${name}  ${end}`)).sort(),
  )
})

it('SG-4: the console has the same actions, and shows what came of them', async () => {
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page, complaints } = await openPage(browser, system.url)
  for (const name of names) {
    for (const action of ['retry', 'skip', 'force']) {
      await page.goto(`${system.url}#/transactions/${encodeURIComponent(`${name}/page-${action}`)}`)
      await page.getByRole('heading', { name: `page-${action}` }).waitFor()
      await page.locator('.head').getByText('parked').waitFor()
      await page.locator('.head').getByRole('button', { name: action }).click()
      const dialog = page.getByRole('dialog')
      if (action === 'force') await dialog.getByRole('textbox').fill('by hand')
      if (action !== 'retry') await dialog.getByRole('button', { name: action }).click()
      await page
        .locator('.head')
        .getByText(action === 'force' ? 'mixed' : 'committed')
        .waitFor()
    }
  }
  expect(complaints).toEqual([])
})

it('what is no request, or comes from another site, changes nothing', async () => {
  const send = async (input: unknown, headers = {}) =>
    (await system.post('/api/console/work/act', input, headers)).body
  const request = { kind: 'saga', action: 'retry', name: 'card', ids: ['nobody'] }
  expect(JSON.stringify(await send(request))).toContain('it is no longer stored')
  for (const input of [null, { ...request, action: 'pause' }]) {
    expect(await send(input)).toMatchObject({ error: { outcome: 'invalid' } })
  }
  expect(await send(request, { origin: 'https://elsewhere.example' })).toMatchObject({
    error: { code: 'cross-origin' },
  })
})
