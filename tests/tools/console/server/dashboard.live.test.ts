/** Who may use `dashboard()`, and for what, over real TLS between two nodes. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { dashboard, inspectable } from '../../../../src/api/console.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { profile } from '../../../../src/api/observability.ts'
import { commandLimits } from '../../../../src/core/observability/publications.ts'
import { holdfast } from '../../../../src/node/index.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-dashboard-'))
const nodeOf = (process: string) =>
  holdfast({ namespace: 'shop', process, otherwise: sqlite(join(folder, 'shop.db')) })
const [web, order] = [nodeOf('web-1'), nodeOf('order-1')]
const url = 'http://shop.example/any/prefix'
let runs = 0

beforeAll(async () => {
  order.observer.command('count', { access: 'act' }, () => ++runs)
  order.observer.command('long', { access: 'view' }, (length) => '€'.repeat(Number(length)))
  for (const node of [order, web]) {
    inspectable(node, { secret: 's'.repeat(32) })
    await node.start()
  }
})
afterAll(async () => {
  await Promise.all([web.stop(), order.stop()])
  rmSync(folder, { recursive: true })
})

async function request(allowed: unknown, fields = {}, headers = {}): Promise<unknown> {
  const body = JSON.stringify({ instance: 'order-1', name: 'count', timeoutMs: 60_000, ...fields })
  const init = { method: 'POST', body, headers: { 'content-type': 'application/json', ...headers } }
  const response = await dashboard(web, { allow: () => allowed as boolean })(
    new Request(`${url}?api=ask`, init),
  )
  const { output, error } = await response.json()
  return output ?? error.code
}

it('only `true` may act, and no page of another site', async () => {
  for (const allowed of [false, undefined, 'act', {}, 'view']) {
    expect(await request(allowed, { access: 'act' })).toBe('forbidden')
  }
  expect(await request(true, {}, { origin: 'https://evil.example' })).toBe('forbidden')
  expect(await request(true, {}, { 'content-type': 'text/plain' })).toBe('invalid-argument')
  expect(await request(true, { input: 'x'.repeat(70_000) })).toBe('invalid-argument')
  expect(await request(true, { instance: 'nobody' })).toBe('unavailable')
  expect(await request(true)).toBe(1)
})

it('the longest output arrives, and a longer one is an error', async () => {
  const input = commandLimits.outputCharactersMax - 2
  expect(String(await request('view', { name: 'long', input })).length).toBe(input)
  expect(await request('view', { name: 'long', input: input + 1 })).toBe('limit-exceeded')
})

it('profile() reaches another node the same way', async () => {
  const file = await profile(web, 'order-1', { kind: 'cpu', forMs: 100 })
  expect(file.length).toBeGreaterThan(50)
})

it('a stranger gets nothing, and nobody gets a file outside the page', async () => {
  const statusOf = async (allowed: boolean, query: string) =>
    (await dashboard(web, { allow: () => allowed })(new Request(url + query))).status
  for (const query of ['', '?file=icon.svg', '?api=stream', '?api=histories']) {
    expect(await statusOf(false, query)).toBe(403)
  }
  expect(await statusOf(true, '?file=icon.svg')).toBe(200)
  expect(await statusOf(true, '?file=../page/icon.svg')).toBe(404)
})

it('an open stream ends when its reader is no longer allowed', async () => {
  vi.useFakeTimers({ toFake: ['setInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  let allowed = true
  const response = await dashboard(web, { allow: () => allowed })(new Request(`${url}?api=stream`))
  allowed = false
  vi.advanceTimersByTime(10_000)
  expect(await response.text()).toMatch(/^retry/)
})
