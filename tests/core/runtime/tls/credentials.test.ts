import { expect, it } from 'vitest'
import { loadTls, requireTls } from '../../../../src/core/runtime/tls/credentials.ts'
import { holdfast } from '../../../../src/index.ts'

const own = { cert: 'certificate', key: 'key' }

it('SC-2: a client without ca leaves the authorities to Node, and cannot turn verification off', async () => {
  const careless = { ...own, rejectUnauthorized: false }
  expect(await loadTls(true, 'server')).toStrictEqual({})
  expect(await loadTls(careless, 'server')).toStrictEqual(own)
  expect(await loadTls(async () => own, 'server')).toStrictEqual(own)
  expect(await loadTls({ ca: 'private' }, 'server')).toStrictEqual({ ca: 'private' })
})

it.each([
  [{ ca: '' }, 'ca in tls has 0 characters'],
  [{ ca: null }, 'ca in tls is not a string'],
  [{ cert: 'certificate' }, 'key in tls is not a string'],
  [Promise.resolve({ ca: 'private' }), 'expected true, or'],
  [new Uint8Array(4), 'expected true, or'],
  ['true', 'expected true, or'],
])('SC-2: a mistake is not taken for the default authorities: %o', (tls, message) => {
  expect(() => requireTls('tls', tls as never, 'server')).toThrow(message)
})

it.each([true, {}, own, { ...own, ca: undefined }])('SC-2: peers need a ca: %o', async (tls) => {
  const refusal = /ca in tls is not a string|expected \{ ca, cert, key \}/
  expect(() => holdfast({ namespace: 'shop', tls: tls as never })).toThrow(refusal)
  await expect(loadTls(() => tls as never, 'mutual')).rejects.toThrow(refusal)
})
