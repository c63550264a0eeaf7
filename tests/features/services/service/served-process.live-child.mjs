// A process that serves and is a member, for the tests to kill and to stop. It runs the built package, as a user's would.
import { writeSync } from 'node:fs'
import { leased, membership } from '../../../../dist/api/coordination.js'
import { procedure, serve, service } from '../../../../dist/api/services.js'
import { holdfast } from '../../../../dist/index.js'

const [engine, url, process_, ttl] = process.argv.slice(2)
const ttlMs = Number(ttl)

async function driver() {
  if (engine === 'redis') {
    const { Redis } = await import('ioredis')
    const { redis } = await import('../../../../dist/api/drivers/redis.js')
    return redis(new Redis(url, { lazyConnect: true }))
  }
  const { default: pg } = await import('pg')
  const { postgres } = await import('../../../../dist/api/drivers/postgres.js')
  const pool = new pg.Pool({ connectionString: url })
  pool.on('error', () => {}) // its server was stopped
  return postgres(pool)
}

const otherwise = await driver()
const node = holdfast({ namespace: 'killed', process: process_, otherwise, observe: [] })
const places = service('places', { procedures: { where: procedure({ idempotent: true }) } })
serve(node, places, { where: () => process_ }, { ttlMs })
await node.start()
await membership(node, 'hosts', { detector: leased({ ttlMs }) }).join()
writeSync(1, 'ready\n')
