/** An idempotent route stores each key once, and still finds the keys that were stored without their caller's scope. */
import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Hono } from 'hono'
import { expect, it, onTestFinished, vi } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { idempotent } from '../../src/api/hono.ts'
import { idempotency } from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { holdfast } from '../../src/node/index.ts'

const retainMs = 60_000
const sha = (text: string): string => createHash('sha256').update(text).digest('hex')
const basic = (user: string): string => `Basic ${btoa(`${user}:secret`)}`
const unscopedId = (key: string): string => sha(JSON.stringify([null, key])).slice(0, 32)

/** @returns a function that opens a node on it. */
function newStore(): () => HoldfastNode {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-unscoped-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return () => {
    const otherwise = sqlite(join(folder, 'web.db'))
    const node = holdfast({ namespace: 'web', otherwise, observe: [], singleton: false })
    onTestFinished(() => node.stop())
    return node
  }
}

function routeOn(node: HoldfastNode) {
  const charges = idempotency(node, 'charges', { ttlMs: 1_000, retainMs })
  const app = new Hono().post(idempotent(charges), (c) => c.text(c.get('requestId')))
  return async (key: string, user = 'ann'): Promise<string> => {
    const headers = { 'idempotency-key': key, authorization: basic(user) }
    return (await app.request('/', { method: 'POST', headers })).text()
  }
}

/** The record of a request of Ann, as 0.2 wrote it. */
async function storeUnscoped(node: HoldfastNode, key: string, fields: object): Promise<void> {
  const request = sha(JSON.stringify(['POST', '/', basic('ann'), sha('')]))
  await (await node.port('records')).put({
    space: 'idempotency',
    key: `7:charges/${unscopedId(key)}`,
    expected: 'absent',
    value: JSON.stringify({ v: 1, request, attempts: 1, ...fields }),
  })
}
const answer = { kind: 'response', response: { status: 201, headers: {}, body: btoa('old') } }

it('IK-2: a request stores one record, and reads none', async () => {
  const node = newStore()()
  const send = routeOn(node)
  const first = await send('a')
  const records = await node.port('records')
  const get = vi.spyOn(records, 'get')
  await send('b')
  expect(get).not.toHaveBeenCalled()
  expect(await records.list('idempotency', { limit: 10 })).toHaveLength(2)
  expect(await send('a')).toBe(first)
})

it('IK-2: an unscoped key gives its caller the response, or the requestId of the failed attempt', async () => {
  const node = newStore()()
  await storeUnscoped(node, 'answered', { answer })
  await storeUnscoped(node, 'crashed', { owner: 'gone' })
  await storeUnscoped(node, 'copied', { exact: '', answer })
  await storeUnscoped(node, 'copy of a failure', { exact: '' })
  const send = routeOn(node)
  expect(await send('answered', 'bob')).not.toBe('old')
  expect([await send('answered'), await send('copied')]).toEqual(['old', 'old'])
  expect(await send('crashed')).toBe(unscopedId('crashed'))
  expect(await send('copy of a failure')).not.toBe(unscopedId('copy of a failure'))
})

it('IK-2: no process looks for unscoped keys once they have expired', async () => {
  const another = newStore()
  const node = another()
  await storeUnscoped(node, 'answered', { answer })
  await routeOn(node)('a')
  const later = another()
  vi.spyOn(later.runtime.clock, 'wallMs').mockReturnValue(Date.now() + retainMs + 1_000)
  onTestFinished(() => void vi.restoreAllMocks())
  expect(await routeOn(later)('answered')).not.toBe('old')
})
