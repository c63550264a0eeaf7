/** Opens drivers on real servers for one test, and keeps what their background work reports. */
import { expect, onTestFinished } from 'vitest'
import { silentObserver } from '../../src/core/observability/observer.ts'
import type { Driver, DriverStores } from '../../src/core/ports/driver.ts'
import type { Runtime } from '../../src/core/runtime/runtime.ts'

type Port = 'leases' | 'registry' | 'records' | 'cache'

export const patiently = { timeout: 30_000 } as const

export async function openedDriver<Ports extends Port>(
  runtime: Runtime,
  driver: Driver<Ports>,
  namespace = 'shop',
): Promise<DriverStores<Ports> & { readonly warnings: string[] }> {
  const warnings: string[] = []
  function event(name: string, fields?: object): void {
    if (name === 'backgroundFailed') warnings.push(JSON.stringify(fields))
  }
  const stores = await driver.open({ runtime, namespace, observer: { ...silentObserver, event } })
  onTestFinished(() => stores.close())
  return { ...stores, warnings }
}

export const failure = (code: string, message: RegExp): object => ({
  code,
  message: expect.stringMatching(message),
})

/** Uses every kind of request of a coordination driver, with their watches. */
export async function useEveryPort({
  leases,
  registry,
  records,
}: DriverStores<'leases' | 'registry' | 'records'>): Promise<void> {
  let wakes = 0
  const wake = (): void => {
    wakes += 1
  }
  const request = { name: 'invoice', ttlMs: 20_000 }
  const { lease } = await leases.acquire({ ...request, attemptId: 'first' })
  if (lease === undefined) throw new Error('the lease is held')
  const second = { ...request, attemptId: 'second', line: { wake } }
  expect((await leases.acquire(second)).lease).toBeUndefined()
  expect((await leases.inspection?.list(''))?.names).toEqual(['invoice'])
  expect(await leases.release(await leases.renew(lease, 20_000))).toEqual({ held: true })
  await expect.poll(() => wakes, patiently).toBe(1)
  expect((await leases.acquire(second)).lease?.token).toBeGreaterThan(lease.token ?? 0n)
  expect(await leases.inspection?.evict('invoice')).toBe(true)

  const stopped = new AbortController()
  const news = registry.watch('service/', stopped.signal)[Symbol.asyncIterator]()
  expect((await news.next()).value).toMatchObject({ kind: 'snapshot', entries: [] })
  const session = await registry.openSession({ ttlMs: 20_000, owner: 'test' })
  expect(await session.register('service/a', 'here')).toBe(true)
  expect((await news.next()).value).toMatchObject({ put: [{ key: 'service/a' }] })
  await session.close()
  expect((await news.next()).value).toMatchObject({ gone: ['service/a'] })
  stopped.abort()

  const stop = records.watch('orders', wake)
  await expect.poll(() => wakes, patiently).toBe(2)
  const record = { space: 'orders', key: '1', value: 'new', expiresInMs: 60_000, wakes: true }
  const expected = (await records.put({ ...record, expected: 'absent' })) ?? 0n
  await expect.poll(() => wakes, patiently).toBe(3)
  stop()
  expect(await records.list('orders', { limit: 10 })).toMatchObject([{ value: 'new' }])
  expect(await records.put({ ...record, expected, expiresInMs: 0 })).toBeGreaterThan(expected)
  expect(await records.add('sums', 'a', { by: 2, id: 'once' })).toBe(2n)
}
