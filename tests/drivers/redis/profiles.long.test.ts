/** Every conformance case of every port on each production profile of Redis. */
import { redisProfile } from '../../../src/api/testing/engines.ts'
import { conformsOn } from './profiles.ts'

for (const client of ['ioredis', 'node-redis']) {
  conformsOn('a Redis Cluster', {
    client,
    start: () => redisProfile('cluster'),
    // This case holds back every reply, and in a cluster a take first needs the answer to its look at the buckets.
    applies: (_, title) => !title.includes('a take whose reply was lost'),
  })
  conformsOn('least privilege', { client, start: () => redisProfile('least-privilege') })
}

conformsOn('a key prefix', {
  start: () => redisProfile('memory-full'),
  clientOptions: { keyPrefix: 'app:' },
})
conformsOn('Redis 8', { engine: 'redis8', start: () => redisProfile('newest') })
conformsOn('Valkey', {
  engine: 'valkey',
  client: 'node-redis',
  start: () => redisProfile('valkey'),
})

// Each case begins with its connections on a primary that has just been demoted.
conformsOn('a failover behind one address', {
  start: () => redisProfile('failover'),
  opened: (profile) => profile.failOver(),
})

// The other ports store new data, which a full server refuses. `production.live.test.ts` drains them.
conformsOn('a full memory', {
  async start() {
    const profile = await redisProfile('memory-full')
    await profile.fill()
    return profile
  },
  // Two cases hold back every reply, and on a full server a script runs only after its first refusal has arrived.
  applies: (port, title) =>
    ['leases', 'registry', 'rates'].includes(port) && !title.includes('whose reply was lost'),
})
