/** Every cache case on a real Redis. */

import { expect } from 'vitest'
import { redisCache } from '../../../../src/drivers/redis/cache/cache.ts'
import { createRedisConnection } from '../../../../src/drivers/redis/client.ts'
import { cacheStoreCases } from '../../../../src/testing/conformance/cache/cache.conformance.ts'
import { conformsLive, redisClients } from '../../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'cache in Redis',
    clients: redisClients,
    open(client, runtime, namespace) {
      const connection = createRedisConnection(client, runtime)
      return { store: redisCache(connection, { namespace, runtime }), close: connection.close }
    },
  },
  [
    ...cacheStoreCases,
    {
      name: 'a fill that keeps a part of the old value is refused if only its lease is left, as during clear()',
      shows: ['CI-1'],
      async run({ store, unique }) {
        const space = unique('space')
        const claim = async () =>
          (await store.read(space, 'key', { ttlMs: 600_000, staleMs: 600_000 })).right
        const lease = await claim()
        expect(await store.fill({ ...lease, needsValue: true }, 'both', 600_000)).toBe(false)
        expect(await store.fill(lease, 'own', 600_000)).toBe(true)
        expect(await store.fill({ ...(await claim()), needsValue: true }, 'both', 600_000)).toBe(
          true,
        )
      },
    },
  ],
)
