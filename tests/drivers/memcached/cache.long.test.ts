/** Every cache case on a real memcached. */
import { afterAll, describe } from 'vitest'
import { type EngineServer, memcachedServer } from '../../../src/api/testing/engines.ts'
import type { Network } from '../../../src/core/runtime/network.ts'
import { memcachedCache } from '../../../src/drivers/memcached/cache.ts'
import { memcachedConnection } from '../../../src/drivers/memcached/client.ts'
import { memcachedServers } from '../../../src/drivers/memcached/servers.ts'
import { cacheStoreCases } from '../../../src/testing/conformance/cache/cache.conformance.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'memcached',
    title: 'cache in memcached',
    clients: { 'meta commands': (url) => ({ client: new URL(url).host, end: async () => {} }) },
    open(address, runtime, namespace) {
      const connection = memcachedConnection(address, runtime)
      return { store: memcachedCache(connection, { namespace, runtime }), close: connection.close }
    },
  },
  cacheStoreCases,
)

describe('on two servers', () => {
  let second: EngineServer | undefined
  afterAll(() => second?.stop())
  conformsLive(
    {
      engine: 'memcached',
      title: 'cache in memcached',
      async start() {
        second = await memcachedServer({ args: [] })
        return memcachedServer()
      },
      clients: { 'meta commands': (url) => ({ client: new URL(url).host, end: async () => {} }) },
      open(address, runtime, namespace) {
        // Items are placed by address, so clients with and without the proxy must use the same names.
        const real: Record<string, string> = { 'a:1': address, 'b:1': `127.0.0.1:${second?.port}` }
        const connect: Network['connect'] = (name, options) =>
          runtime.network.connect(real[name] ?? '', options)
        const servers = memcachedServers(Object.keys(real), {
          ...runtime,
          network: { ...runtime.network, connect },
        })
        return { store: memcachedCache(servers, { namespace, runtime }), close: servers.close }
      },
    },
    // The faults of the fixture reach only the first server.
    cacheStoreCases.filter(({ run }) => !/network|restart|mortal/.test(String(run))),
  )
})
