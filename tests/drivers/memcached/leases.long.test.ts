/** Every lease case on a real memcached, and that a lock which vanishes is noticed. */
import { describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, memcachedServer } from '../../../src/api/testing/engines.ts'
import { memcachedConnection } from '../../../src/drivers/memcached/client.ts'
import { memcachedLeases } from '../../../src/drivers/memcached/leases.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'

const addressOf = (url: string): string => new URL(url).host

conformsLive(
  {
    engine: 'memcached',
    title: 'leases in memcached',
    clients: { 'meta commands': (url) => ({ client: addressOf(url), end: async () => {} }) },
    open(address, runtime, namespace) {
      const connection = memcachedConnection(address, runtime)
      return { store: memcachedLeases(connection, { namespace, runtime }), close: connection.close }
    },
  },
  leaseStoreCases,
)

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('memcached', 'a memcached that forgets', () => {
  it('LM-1: a restart frees a lock, and its holder hears of it at the next renewal', async () => {
    const runtime = nodeRuntime()
    await using server = await memcachedServer()
    const connection = memcachedConnection(addressOf(server.url), runtime)
    const store = memcachedLeases(connection, { namespace: 'test', runtime })
    const request = { name: 'import', ttlMs: 60_000 }
    const { lease } = await store.acquire({ ...request, attemptId: 'first' })
    if (!lease) throw new Error('the name is free')
    await server.kill()
    await server.restart()
    const second = () =>
      store.acquire({ ...request, attemptId: 'second' }).catch(() => ({ lease: undefined }))
    await expect.poll(async () => (await second()).lease, { timeout: 5_000 }).toBeDefined()
    await expect(store.renew(lease, 60_000)).rejects.toMatchObject({ code: 'lease-lost' })
    expect(await store.release(lease)).toEqual({ held: false })
    connection.close()
  })
})
