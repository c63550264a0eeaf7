/** Profiles and the inspector find planted faults in another process: by code, over HTTP, and in a real browser. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { type HoldfastNode, holdfast } from 'holdfast'
import { inspectable } from 'holdfast/console'
import { sqlite } from 'holdfast/drivers/sqlite'
import { profile } from 'holdfast/observability'
import { Profile } from 'pprof-format'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import {
  type Failure,
  projectFolder,
  type RunningShop,
  shops,
  until,
} from '../../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from '../../../tools/console/browser.ts'

const house = shops()
const token = 'a token of an operator'.replaceAll(' ', '-')
const operator = { authorization: `Bearer ${token}` }
const file = 'payment.live-child.mjs'
const entry = join(projectFolder, 'tests/core/observability/metrics', file)
const line =
  readFileSync(entry, 'utf8')
    .split('\n')
    .findIndex((text) => /return pbk/.test(text)) + 1
let system: RunningShop

beforeAll(async () => {
  const plan = join(house.freshFolder(), 'plan.mjs')
  const services = [{ name: 'payment', entry, instances: 1 }]
  writeFileSync(
    plan,
    `export const plan = ${JSON.stringify({ name: 'shop', services, front: 'payment' })}`,
  )
  system = await house.startShop({ plan, environment: { HOLDFAST_TOKEN: token } })
})
afterAll(house.close, 60_000)

/** The functions of the heaviest sample of a pprof file, the innermost first. */
function heaviestStack(bytes: Uint8Array): string {
  const { sample, location, function: functions, stringTable } = Profile.decode(gunzipSync(bytes))
  const [heaviest] = sample.sort((one, other) => Number(other.value[0]) - Number(one.value[0]))
  return (heaviest?.locationId ?? [])
    .map((wanted) => location.find(({ id }) => id === wanted)?.line[0]?.functionId)
    .map((wanted) => stringTable.strings[Number(functions.find(({ id }) => id === wanted)?.name)])
    .join(' ')
}

function toolNode(): HoldfastNode {
  const node = holdfast({
    namespace: 'shop',
    process: 'tool',
    otherwise: sqlite(`${system.dataFolder}/platform.db`),
  })
  onTestFinished(() => node.stop())
  return node
}

it('profile() finds the function that computes and the one that keeps memory, in another process', async () => {
  const node = toolNode()
  inspectable(node)
  await node.start()
  for (const [kind, culprit] of [
    ['cpu', 'signReceipt pay'],
    ['heap', 'keepReceipt pay'],
  ] as const) {
    const stack = async () => heaviestStack(await profile(node, 'payment-1', { kind, forMs: 300 }))
    await expect.poll(stack, { timeout: 100_000 }).toContain(culprit)
  }
})

it('a process records one profile of a kind at a time, and is free again after an abort', async () => {
  const node = toolNode()
  const over = new AbortController()
  const long = { kind: 'heap', forMs: 200_000, signal: over.signal } as const
  const both = [profile(node, 'tool', long), profile(node, 'tool', long)]
  await expect(Promise.race(both)).rejects.toMatchObject({ code: 'limit-exceeded' })
  over.abort()
  await Promise.allSettled(both)
  await until('a profile', () =>
    profile(node, 'tool', { kind: 'heap', forMs: 10 }).catch(() => undefined),
  )
  await expect(profile(node, 'nobody', { kind: 'cpu' })).rejects.toMatchObject({
    code: 'unavailable',
  })
})

it('only an operator reaches the inspector, and the process survives its mistakes', async () => {
  const send = (name: string, input: object, headers: Record<string, string> = operator) =>
    system.post<{ output: object } & Partial<Failure>>(
      '/api/console/ask',
      { instance: 'payment-1', name: `inspector/${name}`, input, timeoutMs: 60_000 },
      headers,
    )
  expect((await send('open', {}, {})).status).toBe(401)
  expect((await send('open', {}, { ...operator, origin: 'https://else.example' })).status).toBe(403)
  const session = (await send('open', {})).body.output
  const run = async (name: string, input: object) => {
    const { output, error } = (await send(name, { ...session, ...input })).body
    return output ?? error?.code
  }
  expect(await run('evaluate', { expression: 'nobody' })).toMatch(/^Uncaught ReferenceError/)
  expect(await run('evaluate', { expression: 'Promise.reject(1)' })).toBe('Uncaught 1')
  expect(await run('evaluate', { expression: 'for (;;);' })).toBe('outcome-unknown')
  expect(await run('capture', { file: 'no(such.js', line })).toBe('invalid-argument')
  expect(await run('capture', { file, line, expression: 'for (;;);' })).toBe('outcome-unknown')
  expect(await run('evaluate', { expression: 'Promise.resolve([1, "a"])' })).toBe("[1, 'a']")
  const waiting = run('evaluate', { expression: 'new Promise((end) => (globalThis.end = end))' })
  await expect
    .poll(() => run('evaluate', { expression: 'typeof end' }), { timeout: 60_000 })
    .toBe("'function'")
  await run('close', {})
  expect(await waiting).toBe('outcome-unknown')
  await until('the log', () => /the inspector runs: nobody/.exec(system.output())?.[0])
})

it('the console shows the alert, names the slow function, saves its profile, and shows its variables', async () => {
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page } = await openPage(browser, 'about:blank', { height: 1_150 })
  page.setDefaultTimeout(120_000)
  await page.setExtraHTTPHeaders(operator)
  await page.goto(system.url)
  await page.getByText('The alert receipts-kept is raised').first().waitFor()
  await page.goto(`${system.url}#/processes/payment-1`)
  const click = (name: string | RegExp) => page.getByRole('button', { name }).first().click()
  await click(/^1 s$/)
  // On a busy machine, one recording may see something else.
  const finding = async () => {
    await click(/^Record( again)?$/)
    return page.getByRole('region', { name: 'Profile' }).locator('.note, .none').textContent()
  }
  await expect
    .poll(finding, { timeout: 150_000 })
    .toMatch(/pbkdf2Sync, called by signReceipt \(metrics\/payment/)
  const [download] = await Promise.all([page.waitForEvent('download'), click('Save as pprof')])
  const saved = Profile.decode(gunzipSync(readFileSync(await download.path())))
  expect(saved.stringTable.strings).toContain('signReceipt')

  await click('Open a session')
  await click('Open the session')
  await page.getByLabel('Expression').fill('order.cents * 2')
  await page.getByLabel('At line').fill(`${file}:${line}`)
  await click(/^Run$/)
  expect(await page.getByRole('log').textContent()).toContain(
    "order.cents * 2 = 998\norder = { id: 'order-7', cents: 499 }\nrounds = 50000\n  at signReceipt",
  )
  await page
    .getByRole('button', { name: /^signReceipt/ })
    .first()
    .press('Enter')
  await page.locator('.flame [aria-label^=signReceipt][style*="width: 100%"]').waitFor()
})
