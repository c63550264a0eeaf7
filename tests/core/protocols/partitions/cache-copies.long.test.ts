import { expect, it, vi } from 'vitest'
import { partitionedNetwork } from './network.ts'

const soon = (check: () => Promise<unknown>) =>
  vi.waitFor(check, { timeout: 120_000, interval: 100 })

it('S39: copies outlive a member, and one that is cut off gives no old value', async (context) => {
  const program = new URL('cache-copies.live-child.mjs', import.meta.url)
  const { call, partition, heal, kill } = await partitionedNetwork(context, program, [
    'a',
    'b',
    'c',
  ])
  const reads = (name: 'a' | 'b' | 'c', cents: number) =>
    soon(async () => expect(await call(name, 'get')).toBe(cents))
  await soon(() => call('a', 'set', 1))
  await Promise.all([reads('a', 1), reads('b', 1), reads('c', 1)])

  partition('a')
  await soon(() => call('b', 'set', 2))
  expect(await call('a', 'get').catch(() => undefined)).toBeUndefined()
  heal()
  await reads('a', 2)

  await kill('b')
  await reads('c', 2)
})
