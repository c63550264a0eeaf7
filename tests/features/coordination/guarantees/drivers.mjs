// The driver for each deployment of `engines.mjs`, from its URLs. A process loads only its own.
import { fileURLToPath } from 'node:url'
import { sqlite } from 'holdfast/drivers/sqlite'

const ours = (name) => import(`holdfast/drivers/${name}`)
const hostsOf = (urls) => urls.map((url) => new URL(url).host)
const lazy = { lazyConnect: true }

async function redis([url], options) {
  const { Redis } = await import('ioredis')
  return (await ours('redis')).redis(new Redis(url, lazy), options)
}

async function postgres([connectionString], options) {
  const { default: pg } = await import('pg')
  const pool = new pg.Pool({ connectionString }).on('error', () => {})
  return (await ours('postgres')).postgres(pool, options)
}

/** The same driver, with some methods of its lease store replaced. */
export function wrapped(driver, methodsOf) {
  async function open(context) {
    const stores = await driver.open(context)
    return { ...stores, leases: { ...stores.leases, ...methodsOf(stores.leases) } }
  }
  return { ...driver, open }
}

/** SQLite, but the holder sees each lease with these changes. */
const planted = (changesOf) => (urls) =>
  wrapped(drivers.sqlite(urls), (store) => {
    const shown = (real) => ({ ...real, ...changesOf(real), real })
    return {
      async acquire(request) {
        const result = await store.acquire(request)
        return result.lease ? { lease: shown(result.lease) } : result
      },
      renew: async (lease, ttlMs) => shown(await store.renew(lease.real ?? lease, ttlMs)),
      release: (lease, next) => store.release(lease.real ?? lease, next),
    }
  })

export const drivers = {
  sqlite: ([url]) => sqlite(fileURLToPath(url)),
  redis,
  'redis-confirmed': (urls) => redis(urls, { confirmedBy: 1 }),
  async 'redis-cluster'(urls) {
    const { Cluster } = await import('ioredis')
    return (await ours('redis')).redis(new Cluster(urls, lazy))
  },
  async redlock(urls) {
    const { Redis } = await import('ioredis')
    return (await ours('redis')).redlock(urls.map((url) => new Redis(url, lazy)))
  },
  postgres,
  'postgres-synchronous': postgres,
  'postgres-pgbouncer': postgres,
  'postgres-advisory': (urls) => postgres(urls, { locks: 'advisory' }),
  async mysql([url]) {
    const { createPool } = await import('mysql2')
    return (await ours('mysql')).mysql(createPool(url))
  },
  async mariadb([url]) {
    const { createPool } = await import('mysql2')
    return (await ours('mariadb')).mariadb(createPool(url))
  },
  etcd: async (urls) => (await ours('etcd')).etcd(urls),
  zookeeper: async (urls) => (await ours('zookeeper')).zookeeper(hostsOf(urls)),
  cluster: async (urls) => (await ours('cluster')).cluster({ members: hostsOf(urls) }),
  memcached: async (urls) => (await ours('memcached')).memcached(hostsOf(urls)[0]),
  async s3([url]) {
    const { S3 } = await import('@aws-sdk/client-s3')
    const { origin: endpoint, username: accessKeyId, password: secretAccessKey } = new URL(url)
    const credentials = { accessKeyId, secretAccessKey }
    const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true })
    return (await ours('s3')).s3(client, { bucket: 'holdfast' })
  },
  'planted-deadline': planted(({ validUntilMs }) => ({ validUntilMs: validUntilMs + 3_600_000 })),
  'planted-token': planted(() => ({ token: 1n })),
}
