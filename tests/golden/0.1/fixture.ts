/**
 * The stores that `write.mjs` wrote with release 0.1, and the checks of the records in them.
 */
import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { lock } from 'holdfast/coordination'
import { idempotency, saga } from 'holdfast/transactions'
import { expect } from 'vitest'
import { refuse } from '../../../src/core/errors/errors.ts'

export const namespace = 'shop 🐙'

export const golden = JSON.parse(
  gunzipSync(readFileSync(new URL('stores.json.gz', import.meta.url))).toString(),
)

export async function expectRecords(node, token: string): Promise<void> {
  const undone = []
  const place = saga(node, 'place', { version: 1 })
    .step('reserve', {
      run: () => 'reserved again',
      compensate: (_, { result }) => void undone.push(result),
    })
    .step('pay', { run: ({ refuses }) => (refuses ? refuse('no') : 'paid today'), pivot: true })
  await node.start()

  expect(await place.run({ text: 'Grüße 肥皂'.repeat(1_000) }, { id: 'ended' })).toEqual({
    status: 'committed',
    results: { reserve: 'reserved on 0.1', pay: 'paid on 0.1' },
  })
  expect(await place.wait('refused')).toMatchObject({ status: 'rolled-back', reason: 'too dear' })
  expect(await place.wait('half/way')).toEqual({
    status: 'committed',
    results: { reserve: 'reserved on 0.1', pay: 'paid today' },
  })
  expect(undone).toEqual([])
  expect(await place.retry('parked')).toBe(true)
  expect(await place.wait('parked')).toMatchObject({ status: 'rolled-back' })
  expect(undone).toEqual(['reserved on 0.1'])

  const charges = idempotency(node, 'charge', { ttlMs: 10_000 })
  const ofTenants = idempotency(node, 'charge/tenants', { ttlMs: 10_000 })
  const again = async ({ id, saved }) => ({ id, saved })
  expect(await charges.run('answered', 'cents=5', again)).toEqual({
    status: 'replayed',
    response: { receipt: 7 },
  })
  await expect(charges.run('answered', 'cents=6', again)).rejects.toMatchObject({
    code: 'id-reused',
  })
  expect(await charges.run('open', 'cents=5', again, { waitMs: 60_000 })).toEqual({
    status: 'executed',
    response: { id: '0:/open', saved: { step: 2 } },
  })
  expect(await ofTenants.run('4:acme/answered', 'cents=5', again)).toEqual({
    status: 'replayed',
    response: { receipt: 8 },
  })

  const records = await node.port('records')
  const stored = async (space, key) => (await records.get(space, key))?.value
  expect(await stored('own', 'plain')).toBe('text')
  expect(await stored('counters-0.1', '3:own/count')).toBe(String(2n ** 60n))
  expect(await stored('counters-0.1', '3:own/plain')).toBe('3')

  const held = await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')
  expect(held.token).toBeGreaterThan(BigInt(token))
}
