/** The drivers for an engine's address, and `own`: the user's database, where the engine has one. */
import { join } from 'node:path'
import { sqlite } from 'holdfast/drivers/sqlite'

const driverOf = async (name) => (await import(`holdfast/drivers/${name}`))[name]

/** Runs `steps`, a generator function that yields results or promises, in a transaction. */
function ownDatabase(database, run) {
  function drive(steps, step = steps.next()) {
    if (step.done) return step.value
    if (!(step.value instanceof Promise)) return drive(steps, steps.next(step.value))
    return step.value.then((value) => drive(steps, steps.next(value)))
  }
  const transact = (steps) => database.transaction((tx) => drive(steps(tx)))
  const query = (text) =>
    transact(function* (tx) {
      return yield run(tx, text)
    })
  return { database, run, transact, query }
}

const engines = {
  async sqlite(folder, { options }) {
    const { DatabaseSync } = await import('node:sqlite')
    const database = sqlite(new DatabaseSync(join(folder, 'app.db'), { timeout: 5_000 }), options)
    const run = (tx, text) => tx.prepare(text).all()
    return [sqlite(join(folder, 'holdfast.db')), ownDatabase(database, run)]
  },
  async postgres(connectionString, { options }) {
    const { default: pg } = await import('pg')
    const driver = (await driverOf('postgres'))(new pg.Pool({ connectionString }), options)
    return [driver, ownDatabase(driver, async (tx, text) => (await tx.query(text)).rows)]
  },
  async mariadb(url, { options }) {
    const { createPool } = await import('mysql2/promise')
    const driver = (await driverOf('mariadb'))(createPool(url), options)
    return [driver, ownDatabase(driver, async (tx, text) => (await tx.query(text))[0])]
  },
  async mysql(url, { options }) {
    const { createPool } = await import('mysql2/promise')
    const driver = (await driverOf('mysql'))(createPool(url), options)
    return [driver, ownDatabase(driver, async (tx, text) => (await tx.query(text))[0])]
  },
  async redis(url, { options }) {
    const { Redis } = await import('ioredis')
    return [(await driverOf('redis'))(new Redis(url), options)]
  },
  async cluster(folder, { runtime }) {
    const { cluster, clusterMember } = await import('holdfast/drivers/cluster')
    const listen = '127.0.0.1:0'
    const options = { id: 'one', listen, folder, electionMs: 200, peers: { one: listen } }
    const { address } = await clusterMember(runtime, options)
    return [cluster({ members: [address] })]
  },
  etcd: async (url) => [(await driverOf('etcd'))([url])],
  zookeeper: async (url) => [(await driverOf('zookeeper'))([new URL(url).host])],
  rabbitmq: async (url) => [(await driverOf('rabbitmq'))(url)],
  kafka: async (url, { options }) => [(await driverOf('kafka'))([new URL(url).host], options)],
  async nats(servers, { options }) {
    const { connect } = await import('@nats-io/transport-node')
    return [(await driverOf('nats'))(await connect({ servers }), options)]
  },
  async s3(url) {
    const { S3 } = await import('@aws-sdk/client-s3')
    const { origin: endpoint, username, password, pathname } = new URL(url)
    const credentials = { accessKeyId: username, secretAccessKey: password }
    const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true })
    return [(await driverOf('s3'))(client, { bucket: pathname.slice(1) })]
  },
  async opensearch(node) {
    const { Client } = await import('@opensearch-project/opensearch')
    return [(await driverOf('opensearch'))(new Client({ node }))]
  },
}

/** @param address `{ url, folder }`. A file in the folder serves the ports that a broker needs beside it. */
export async function openEngine(engine, { url, folder }, context) {
  const [driver, own] = await engines[engine](url ?? folder, context)
  const ports = Object.keys(driver.offers)
  const drivers = Object.fromEntries(ports.map((port) => [port, driver]))
  if (!driver.offers.records) drivers.otherwise = sqlite(join(folder, 'beside.db'))
  if (own) drivers.database = own.database
  return { drivers, ports, own }
}
