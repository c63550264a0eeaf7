// A consumer for the tests to kill and to stop. It runs the built package, as a user's process would.
import { writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { nodeRuntime } from '../../../dist/api/runtime/nodejs.js'

const [engine, url, queue, count, ttlMs] = process.argv.slice(2)
const runtime = nodeRuntime()
const say = (message) => writeSync(1, `${JSON.stringify(message)}\n`)

async function open() {
  const { timers } = runtime
  if (engine === 'redis') {
    const { Redis } = await import('ioredis')
    const { redisQueues } = await import('../../../dist/drivers/redis/queues.js')
    const { createRedisConnection } = await import('../../../dist/drivers/redis/client.js')
    return redisQueues(createRedisConnection(new Redis(url, { lazyConnect: true }), runtime), {
      runtime,
      namespace: 'test',
    })
  }
  if (engine === 'rabbitmq') {
    const { default: amqplib } = await import('amqplib')
    const { rabbitmqQueues } = await import('../../../dist/drivers/rabbitmq/queues.js')
    const connect = (heartbeat) => amqplib.connect(`${url}?heartbeat=${heartbeat}`)
    return rabbitmqQueues(connect, { runtime, namespace: 'test' })
  }
  if (engine === 'sqlite') {
    const { openSqliteStores } = await import('../../../dist/drivers/sqlite/stores.js')
    const options = { runtime, namespace: 'test', path: url, durability: 'full' }
    return (await openSqliteStores(options)).queues
  }
  if (engine === 'mariadb') {
    const { default: mysql } = await import('mysql2/promise')
    const { createMysqlConnection } = await import('../../../dist/drivers/mysql-family/client.js')
    const { mysqlQueues } = await import('../../../dist/drivers/mysql-family/queues.js')
    // The test has made the tables.
    const connection = createMysqlConnection(mysql.createPool(url), { runtime })
    return mysqlQueues(connection, { runtime, namespace: 'test' })
  }
  const { default: pg } = await import('pg')
  const { createPostgresConnection } = await import('../../../dist/drivers/postgres/client.js')
  const { postgresQueues } = await import('../../../dist/drivers/postgres/queues.js')
  const connection = createPostgresConnection(new pg.Pool({ connectionString: url }), { timers })
  return postgresQueues(connection, { runtime, namespace: 'test' })
}

const got = []
const lost = []
const store = await open()
const messageSource = store.receive(
  queue,
  { inFlightMax: Number(count), ttlMs: Number(ttlMs) },
  {
    delivered(delivery) {
      got.push(delivery)
      if (got.length === Number(count)) say({ attempts: got.map(({ attempt }) => attempt) })
    },
    lost: (receipt) => lost.push(receipt),
  },
)
for await (const line of createInterface({ input: process.stdin })) {
  if (line !== 'settle') continue
  const settled = await messageSource.settle(got[0].receipt, { outcome: 'done' })
  say({ settled, lost: lost.length })
}
