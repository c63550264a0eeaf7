/**
 * Driver by name: the engine that an example runs on. `--otherwise sqlite` is a new file, `sqlite:shop.db` that file,
 * `redis` and `postgres` a server of their own, which ends with the program. `redis://…`, `postgres://…`, `mysql://…`,
 * `etcd:http://…` and `zookeeper:HOST:PORT` are yours. `cluster` is a Raft cluster of one member inside this program. The last three have
 * no queues. `amqp://…`, `nats://…` and `kafka://…` are your broker, and `opensearch:http://…` your search server, with a new file for the rest.
 *
 * `--leases` names an engine that gets a new file for all that it lacks: any of these, or `advisory:postgres://…`,
 * `redis-cluster:redis://…`, `redlock:redis://…,redis://…,…`, `memcached://HOST:PORT`, `s3:http://KEY:SECRET@HOST/BUCKET`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { cluster, clusterMember } from 'holdfast/drivers/cluster'
import { etcd } from 'holdfast/drivers/etcd'
import { sqlite } from 'holdfast/drivers/sqlite'
import { zookeeper } from 'holdfast/drivers/zookeeper'
import { nodeRuntime } from 'holdfast/runtime/nodejs'

/** Gone with the program. */
export function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  return folder
}

/** In real life the members run on several machines, and this is `cluster({ members, secret })`. */
function clusterOfOne() {
  const offers = { leases: true, registry: true, records: true, rates: true }
  const options = { id: 'one', listen: '127.0.0.1:0', folder: temporaryFolder(), electionMs: 100 }
  let member
  let nodes = 0
  async function open(context) {
    nodes += 1
    member ??= clusterMember(nodeRuntime(), { ...options, peers: { one: '127.0.0.1:0' } })
    const { address, close: closeMember } = await member
    const stores = await cluster({ members: [address] }).open(context)
    async function close() {
      await stores.close()
      nodes -= 1
      if (nodes === 0) await closeMember()
    }
    return { ...stores, close }
  }
  return { name: 'cluster', offers, open }
}

/** The server's URL; without one, that of a new server: it has to be installed, and runs on Linux. */
async function urlOf(engine, address) {
  if (address !== undefined) return `${engine}:${address}`
  const kit = await import('holdfast/testing/engines')
  return (await kit[`${engine}Server`]()).url
}

/** A broker with a new file for all that it lacks. In real life: `holdfast({ queues: broker, otherwise: database })`. */
function besideFile(broker, end = () => {}) {
  const file = engines.sqlite()
  async function open(context) {
    const [rest, own] = await Promise.all([file.open(context), broker.open(context)])
    return {
      ...rest,
      ...own,
      close: () =>
        own
          .close()
          .then(() => rest.close())
          .then(end),
    }
  }
  return { name: broker.name, offers: file.offers, open }
}

const engines = {
  sqlite: (file = join(temporaryFolder(), 'example.db')) => sqlite(file),
  cluster: clusterOfOne,
  async redis(address) {
    const { Redis } = await import('ioredis')
    const { redis } = await import('holdfast/drivers/redis')
    return redis(new Redis(await urlOf('redis', address), { lazyConnect: true }))
  },
  async postgres(address) {
    const { default: pg } = await import('pg')
    const { postgres } = await import('holdfast/drivers/postgres')
    const connectionString = await urlOf('postgres', address)
    return postgres(new pg.Pool({ connectionString, allowExitOnIdle: true }))
  },
  async amqp(address) {
    const { rabbitmq } = await import('holdfast/drivers/rabbitmq')
    return besideFile(rabbitmq(`amqp:${address}`))
  },
  async nats(address) {
    const { connect } = await import('@nats-io/transport-node')
    const { nats } = await import('holdfast/drivers/nats')
    const connection = await connect({
      servers: await urlOf('nats', address),
      maxReconnectAttempts: -1,
    })
    return besideFile(nats(connection), () => connection.close())
  },
  async kafka(address) {
    const { kafka } = await import('holdfast/drivers/kafka')
    return besideFile(kafka([new URL(await urlOf('kafka', address)).host]))
  },
  async advisory(connectionString) {
    const { default: pg } = await import('pg')
    const { postgres } = await import('holdfast/drivers/postgres')
    return postgres(new pg.Pool({ connectionString, allowExitOnIdle: true }), { locks: 'advisory' })
  },
  async 'redis-cluster'(url) {
    const { Cluster } = await import('ioredis')
    const { redis } = await import('holdfast/drivers/redis')
    return redis(new Cluster([url], { lazyConnect: true }))
  },
  async redlock(urls) {
    const { Redis } = await import('ioredis')
    const { redlock } = await import('holdfast/drivers/redis')
    return redlock(urls.split(',').map((url) => new Redis(url, { lazyConnect: true })))
  },
  async memcached(address) {
    const { memcached } = await import('holdfast/drivers/memcached')
    return memcached(new URL(`memcached:${address}`).host)
  },
  async s3(url) {
    const { S3 } = await import('@aws-sdk/client-s3')
    const { s3 } = await import('holdfast/drivers/s3')
    const { origin: endpoint, username, password, pathname } = new URL(url)
    const credentials = { accessKeyId: username, secretAccessKey: password }
    const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true })
    return s3(client, { bucket: pathname.slice(1) })
  },
  async opensearch(node) {
    const { Client } = await import('@opensearch-project/opensearch')
    const { opensearch } = await import('holdfast/drivers/opensearch')
    return besideFile(opensearch(new Client({ node })))
  },
  etcd: (url) => etcd([url]),
  zookeeper: (server) => zookeeper([server]),
  async mysql(address) {
    const { createPool } = await import('mysql2')
    const { mariadb } = await import('holdfast/drivers/mariadb')
    const pool = createPool(`mysql:${address}`)
    const driver = mariadb(pool)
    async function open(context) {
      const stores = await driver.open(context)
      // Its connections would keep the program alive.
      return { ...stores, close: () => stores.close().then(() => pool.promise().end()) }
    }
    return { ...driver, open }
  },
}

export const { values } = parseArgs({
  options: {
    otherwise: { type: 'string', default: 'sqlite' },
    leases: { type: 'string' },
    /** For examples with tables of their own: see `database.mjs`. */
    database: { type: 'string', default: 'sqlite' },
  },
})
const [name, address] = (values.leases ?? values.otherwise).split(/:(.*)/)
if (!Object.hasOwn(engines, name)) throw new Error(`--otherwise is one of ${Object.keys(engines)}`)

/** The engine alone. */
export const named = await engines[name](address)

/** For `holdfast({ namespace, otherwise })`. */
export const otherwise = values.leases ? besideFile(named) : named

/** For `holdfast({ namespace, cache })`: an engine without a cache, such as Postgres, gets a new file beside it. */
export const cacheDriver = () => (otherwise.offers.cache ? otherwise : besideFile(otherwise))
/** For `holdfast({ search })`: a new file where the engine has no search. */
export const search = otherwise.offers.search ? otherwise : engines.sqlite()
