import { describe } from 'vitest'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'
import { places } from '../../../orms/places.ts'
import { libraryCases } from './library-cases.ts'

async function onRedis() {
  const server = await redisServer()
  return { url: server.url, driver: () => redis(server.url), stop: () => server.stop() }
}

for (const engine of ['postgres', 'mysql', 'mariadb', 'redis'])
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () =>
    libraryCases(engine, places[engine] ?? onRedis),
  )
