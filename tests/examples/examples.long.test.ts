/** The examples: each runs from the packed package in an empty folder, says what it shows, and ends by itself. */
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import {
  type EngineServer,
  engineSuiteWith,
  etcdServer,
  kafkaServer,
  mariadbServer,
  memcachedServer,
  opensearchServer,
  pgbouncer,
  postgresServer,
  rabbitmqServer,
  redisCluster,
  redisServer,
  valkeyServer,
  zookeeperServer,
} from '../../src/api/testing/engines.ts'
import { type InstalledPackage, installedPackage, root } from '../package/installed-package.ts'
import { examplesWithOutput, expectedLines, linesOf } from './expected-output.ts'

const source = join(root, 'examples')
/** The files that are not examples. */
const shared = [
  'database.mjs',
  'engine.mjs',
  'missing-package.mjs',
  'order-databases.mjs',
  'simulated-banks.mjs',
]
const programs = readdirSync(source).filter(
  (name) => name.endsWith('.mjs') && !shared.includes(name),
)

/** Those that run on an engine; the others have a world of their own. */
const onEngines = programs.filter((name) =>
  readFileSync(join(source, name), 'utf8').includes("from './engine.mjs'"),
)

let installed: InstalledPackage
beforeAll(() => {
  installed = installedPackage()
  for (const name of [...programs, ...shared]) {
    cpSync(join(source, name), join(installed.folder, name))
  }
  mkdirSync(join(installed.folder, 'node_modules', '@nats-io'))
  for (const name of [
    '@bufbuild',
    '@connectrpc',
    '@nats-io/transport-node',
    '@opensearch-project',
    '@platformatic',
    'amqplib',
    'ioredis',
    'kysely',
    'mysql2',
    'pg',
    'prom-client',
    'zod',
  ]) {
    // The reader's own.
    symlinkSync(join(root, 'node_modules', name), join(installed.folder, 'node_modules', name))
  }
}, 120_000)
afterAll(() => installed?.remove())

function expectPrinted(name: string, otherwise: string, ...more: string[]): void {
  const args = ['--otherwise', otherwise, ...more]
  const { status, stdout, stderr } = installed.run(name, { args })
  // The first start on a SQL server reports its migrations to the example's logger.
  const own = linesOf(stdout).filter((line) => !line.startsWith('info migrationApplied'))
  expect(own, stderr).toEqual(expectedLines(name.replace('.mjs', '')))
  expect(status, stderr).toBe(0)
}

function expectRefused(name: string, otherwise: string, reason: string): void {
  const { status, stderr } = installed.run(name, { args: ['--otherwise', otherwise] })
  expect(stderr).toContain(reason)
  expect(status).toBe(1)
}

it('each has at most 80 lines and is expected here', () => {
  const expected = examplesWithOutput.filter(
    (name) => !name.includes('/') && !['checkout', 'flash-sale', 'microservices'].includes(name),
  )
  expect(programs.toSorted()).toEqual(expected.map((name) => `${name}.mjs`).toSorted())
  for (const name of programs) {
    const { length } = readFileSync(join(source, name), 'utf8').trimEnd().split('\n')
    expect(length, name).toBeLessThanOrEqual(80)
  }
})

it.each(programs)('%s on SQLite', (name) => expectPrinted(name, 'sqlite'))

engineSuiteWith(describe)(['etcd', 'zookeeper'], 'on etcd and ZooKeeper', () => {
  const agreeing = [
    'barrier',
    'clocks',
    'coherence',
    'configuration',
    'consensus',
    'state-machine',
    'counter',
    'dashboard',
    'discovery',
    'dns',
    'election',
    'fence',
    'gateway',
    'failure-detection',
    'gossip',
    'hash-table',
    'ids',
    'keyspace',
    'lock',
    'membership',
  ]
  const servers: EngineServer[] = []
  beforeAll(async () => {
    servers.push(await etcdServer(), await zookeeperServer())
  })
  afterAll(() => Promise.all(servers.map((server) => server.stop())))
  it.each([...agreeing, 'semaphore', 'sessions', 'workload'])('%s.mjs', (name) => {
    const [etcd, zookeeper] = servers.map(({ url }) => new URL(url))
    expectPrinted(`${name}.mjs`, `etcd:${etcd}`)
    expectPrinted(`${name}.mjs`, `zookeeper:${zookeeper?.host}`)
  })
})

describe('on a cluster', () => {
  const ofQueues = [
    'delayed-message',
    'events',
    'jobs',
    'learning',
    'map-reduce',
    'metrics',
    'ordered-requests',
    'outbox',
    'queue',
    'topic',
    'tracing',
    'transactional-message',
    'windows',
    'workflow',
  ]
  const possible = programs.filter((name) => !ofQueues.includes(name.replace('.mjs', '')))
  it.each(possible)('%s', (name) => expectPrinted(name, 'cluster'))

  it('a queue is refused by name', () =>
    expectRefused('queue.mjs', 'cluster', 'driver "cluster" does not offer queues'))
})

// Each program starts a server of its own: what one leaves behind is not there for the next.
const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('redis', 'on Redis', () => {
  const forgetful = onEngines.filter((name) => name !== 'ids.mjs')
  it.each(forgetful)('%s', (name) => expectPrinted(name, 'redis'))

  it.each(forgetful)('%s on a Redis Cluster', async (name) => {
    await using cluster = await redisCluster({ replicas: 0 })
    expectPrinted(name, cluster.servers[0].url)
  })

  it('numbers that must never come twice are refused by name', () =>
    expectRefused(
      'ids.mjs',
      'redis',
      'the snowflake "order" needs records that are never forgotten',
    ))

  it('a server that runs already, by its URL', async () => {
    await using server = await redisServer()
    expectPrinted('lock.mjs', server.url)
  })
})

engineSuite('postgres', 'on Postgres', () => {
  it.each(onEngines)('%s', (name) => expectPrinted(name, 'postgres'))

  it('a server that runs already, by its URL, also for the tables of the example', async () => {
    await using server = await postgresServer()
    expectPrinted('event-sourcing.mjs', server.url, '--database', server.url)
    expectPrinted('outbox.mjs', server.url, '--database', server.url)
  })
})

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
] as const) {
  engineSuite(engine, `with its tables in ${engine}`, () => {
    it('sharding.mjs and resharding.mjs', async () => {
      await using server = await start()
      for (const name of ['sharding.mjs', 'resharding.mjs'])
        expectPrinted(name, 'sqlite', '--database', server.url)
    })

    it.each(['isolation.mjs', 'cached-database.mjs', 'security.mjs'])('%s', async (name) => {
      await using server = await start()
      expectPrinted(name, server.url, '--database', server.url)
    })
  })
}

engineSuite('memcached', 'on memcached', () => {
  it.each(['cache.mjs', 'cached-database.mjs'])('%s', async (name) => {
    await using server = await memcachedServer()
    expectPrinted(name, server.url)
  })
})

engineSuite('valkey', 'on Valkey', () => {
  it.each(['lock.mjs', 'queue.mjs', 'topic.mjs', 'saga.mjs'])('%s', async (name) => {
    await using server = await valkeyServer()
    expectPrinted(name, server.url)
  })
})

engineSuite(['pgbouncer', 'postgres', 'redis'], 'behind PgBouncer', () => {
  it('outbox.mjs joins transactions that a pooler hands out', async () => {
    await using server = await postgresServer()
    await using pooler = await pgbouncer(server)
    expectPrinted('outbox.mjs', 'redis', '--database', pooler.url)
  })
})

engineSuite(['mariadb', 'redis'], 'on MariaDB and Redis', () => {
  it('outbox.mjs', async () => {
    await using server = await mariadbServer()
    expectPrinted('outbox.mjs', 'redis', '--database', server.url)
  })
})

/** What every queue carries. */
const sending = [
  'queue',
  'map-reduce',
  'learning',
  'delayed-message',
  'outbox',
  'transactional-message',
  'webhook',
]

engineSuite('mariadb', 'on MariaDB', () => {
  it.each([
    ...sending,
    'ordered-requests',
    'topic',
    'windows',
    'limiter',
    'lock',
    'saga',
    'sessions',
  ])('%s.mjs', async (name) => {
    await using server = await mariadbServer()
    expectPrinted(`${name}.mjs`, server.url, '--database', server.url)
  })
})

engineSuite('nats', 'on NATS', () => {
  it.each([...sending, 'topic', 'windows'])('%s.mjs', (name) =>
    expectPrinted(`${name}.mjs`, 'nats'),
  )

  it('order by key is refused by name', () =>
    expectRefused('ordered-requests.mjs', 'nats', 'orderByKey'))
})

engineSuite('opensearch', 'on OpenSearch', () => {
  it('search.mjs, logs.mjs', async () => {
    await using server = await opensearchServer()
    expectPrinted('search.mjs', `opensearch:${server.url}`)
    expectPrinted('logs.mjs', `opensearch:${server.url}`)
  }, 300_000)
})

engineSuite('kafka', 'on Kafka', () => {
  it('topic.mjs, windows.mjs', async () => {
    await using server = await kafkaServer()
    expectPrinted('topic.mjs', server.url)
    expectPrinted('windows.mjs', server.url)
  })
})

engineSuite('rabbitmq', 'on RabbitMQ', () => {
  // One server for all, because its start is slow.
  let server: EngineServer
  beforeAll(async () => {
    server = await rabbitmqServer()
  })
  afterAll(() => server.stop())
  it.each(sending)('%s.mjs', (name) => expectPrinted(`${name}.mjs`, server.url))

  it('order by key is refused by name', () =>
    expectRefused('ordered-requests.mjs', server.url, 'orderByKey'))
})
