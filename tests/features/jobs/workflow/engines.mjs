/** The engines that workflows are tested on, for the tests and for the processes that they start. */
import { join } from 'node:path'
import { holdfast } from 'holdfast'

const quiet = (client) => client.on('error', () => {})

const onMysql = (name) => async (url) => {
  const { createPool } = await import('mysql2/promise')
  const drivers = await (name === 'mysql'
    ? import('holdfast/drivers/mysql')
    : import('holdfast/drivers/mariadb'))
  const pool = createPool({ uri: url, connectionLimit: 6 })
  return { driver: drivers[name](pool), end: () => pool.end() }
}

async function onRedis(url) {
  const { redis } = await import('holdfast/drivers/redis')
  return { driver: redis(url) }
}

/** `needs` names the engine for `engineSuite`; `start` gets the module `holdfast/testing/engines` and a folder. */
export const engines = {
  sqlite: {
    needs: [],
    start: async (_, folder) => ({ url: join(folder, 'workflows.db'), stop() {} }),
    async connect(path) {
      const { sqlite } = await import('holdfast/drivers/sqlite')
      return { driver: sqlite(path) }
    },
  },
  postgres: {
    needs: ['postgres'],
    start: ({ postgresServer }) => postgresServer(),
    async connect(url) {
      const { default: pg } = await import('pg')
      const { postgres } = await import('holdfast/drivers/postgres')
      const pool = quiet(new pg.Pool({ connectionString: url, max: 6 }))
      return { driver: postgres(pool), end: () => pool.end() }
    },
  },
  redis: { needs: ['redis'], start: ({ redisServer }) => redisServer(), connect: onRedis },
  'redis-cluster': {
    needs: ['redis'],
    async start({ redisCluster }) {
      const cluster = await redisCluster({ replicas: 0 })
      return { url: cluster.servers[0].url, stop: () => cluster.stop() }
    },
    async connect(url) {
      const { Cluster } = await import('ioredis')
      const { redis } = await import('holdfast/drivers/redis')
      // By default ioredis waits only a second for the slots, which a loaded machine can exceed.
      const cluster = quiet(new Cluster([url], { slotsRefreshTimeout: 30_000 }))
      return { driver: redis(cluster), end: () => cluster.disconnect() }
    },
  },
  mariadb: {
    needs: ['mariadb'],
    start: ({ mariadbServer }) => mariadbServer(),
    connect: onMysql('mariadb'),
  },
  mysql: { needs: ['mysql'], start: ({ mysqlServer }) => mysqlServer(), connect: onMysql('mysql') },
}

export async function connect(engine, url, observe = []) {
  const { driver, end } = await engines[engine].connect(url)
  const node = holdfast({ namespace: 'workflows', otherwise: driver, observe })
  return { node, close: () => node.stop().finally(end) }
}
