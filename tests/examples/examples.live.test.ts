/** The examples: each runs from the packed package in an empty folder, says what it shows, and ends by itself. */
import { cpSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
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
  redisServer,
  valkeyServer,
  zookeeperServer,
} from '../../src/testing/engines/index.ts'
import { type InstalledPackage, installedPackage, root } from '../package/installed-package.ts'

const source = join(root, 'examples')
/** What examples import. */
const shared = ['database.mjs', 'engine.mjs']
const programs = readdirSync(source).filter(
  (name) => name.endsWith('.mjs') && !shared.includes(name),
)

/** What each prints, on any engine. */
const printed: Readonly<Record<string, string>> = {
  'balancing.mjs': `
in turn, six calls reach 3 hosts
with one key they reach 1
ada is on cache-1 and then on cache-2`,
  'barrier.mjs': `
soap counted
glass counted
rope counted
all are counted
open`,
  'cache.mjs': `
1000 answers from 1 load: { sku: 'kelp-soap', cents: 499 }
no such thing: null
the copy: 499
after delete: 549`,
  'cached-database.mjs': `
written through: { name: 'Sea soap' }
a moment after the commit: { name: 'Kelp soap' }`,
  'configuration.mjs': `
at first 19
a watcher saw 20
{ vatPercent: 20, changes: 10 }`,
  'counter.mjs': `
of 64 buyers 3 got one
asked again: 2n and there are 0n`,
  'delayed-message.mjs': `
paid in time: true
to reindex: 1
given up: order-8 no mail server
put back: 1
reminded of 8`,
  'discovery.mjs': `
resizer-1 at 10.0.0.5:7000 in zone b
known without waiting: []`,
  'dns.mjs': `
web.shop.internal is at [ '10.0.0.5' ]
its service record names port 8080 with priority 0
example.com: EREFUSED`,
  'doors.mjs': `
HTTP: 200 { sku: 'soap', left: 7 }
Connect: 200 { left: '7', sku: 'soap' }
refused: 409 sold out
not named: 404
[ '/inventory/v1/reserve' ]
rpc Reserve(ReserveRequest) returns (ReserveResponse);`,
  'election.mjs': `
leading: true
others see the same token: true`,
  'events.mjs': `
error messageFailed | mails: message mail-1 failed on attempt 1 of 10: no address; next: dead letter
act on it: { queue: 'mails', id: 'mail-1', reason: 'no address' }`,
  'fence.mjs': `
invoice 1n
invoice 2n
the late holder: lease-lost
invoice 3n`,
  'gateway.mjs': `
the browser stays: true
after a crash it moves: true
no route: 404`,
  'idempotency.mjs': `
the bank gets an id of its own: true
in-progress
executed number 7
replayed number 7
id-reused`,
  'ids.mjs': `
ids grow with time: true
customers 1n 2n`,
  'isolation.mjs': `
paid 2 of 3
two-phase locking: 1 on call
timestamp ordering: 1 on call
optimistic: 1 on call
mvcc, serializable: 1 on call
mvcc, snapshot: 0 on call`,
  'limiter.mjs': `
ann true, ann true, bob true, ann true, bob false
bob has 2 left: he was not charged
{
  'RateLimit-Policy': '"user";q=3;w=60',
  RateLimit: '"user";r=0;t=20',
  'Retry-After': '20'
}
three mails were spaced out: true`,
  'lock.mjs': `
held: true
a second holder: undefined
another invoice is free: true
the token grew: true
the first holder still had it: false`,
  'membership.mjs': `
before anybody joins: []
till-1 is alive at the harbour
after it has left: []`,
  'ordered-requests.mjs': `
stock { soap: 0, glass: 0 }
-1 sold out
5 sold out
put back in their order: 2
stock { soap: 5, glass: 0 }`,
  'outbox.mjs': `
sold out
it came again, and nothing changed
invoice for soap`,
  'permit.mjs': `
rendering: true
a second renderer: undefined
free again: true`,
  'policy.mjs': `
attempt 1
attempt 2
too slow
attempt 3
rates: { usd: 1.1 }
without a bank: { usd: 1 }
outcome-unknown after 3 attempts`,
  'queue.mjs': `
packed soap at attempt 1
packed glass at attempt 2
given up after 1 attempt: no such thing`,
  'rollout.mjs': `
1.1 rolled-back
1.2 committed
ada is served by 1.2`,
  'streaming.mjs': `
delivered: 5
soap changed by 2
soap changed by 3`,
  'rpc.mjs': `
left after two: 1
refused: sold out
still left: 1`,
  'saga.mjs': `
reserve soap
ship soap { receipt: 'r-1' }
committed
reserve boat
give back boat
rolled-back because: card declined
stock undone, payment failed, parcel waiting
parked at post
committed`,
  'schedule.mjs': `
a second apart: 1000 1000
each once: true`,
  'search.mjs': `
soap-1 [Kelp] [soap]
soap-2 Dish [soap] with [kelp] and sea salt
{ bath: 1, kitchen: 1 }
under 5 euros in the bath: soap-1
in Chinese: soap-3`,
  'security.mjs': `
after the rotation: DE02 1203
the table shows who: false
sound entries: 3
{ entries: 1, brokenAt: 2 }`,
  'semaphore.mjs': `
a third: undefined
no writer beside a reader
held after the inner release: true`,
  'sessions.mjs': `
central: 3 in the cart, then undefined
sealedCookie: 3 in the cart, then undefined
jwt: 3 in the cart, then undefined`,
  'simulation.mjs': `
without a lock, sales are lost: true
with a lock, failures of 20 seeds: 0`,
  'tls.mjs': `
reserved for order
"order" is not allowed to call inventory/wipe`,
  'topic.mjs': `
billing got placed, paid
search got placed, paid`,
  'transactional-message.mjs': `
sold out
paid and told: soap
in the books: soap`,
  'webhook.mjs': `
order-7 came { parcel: 7 }
order-8 is given-up after 410
put back: 1
order-8 came { parcel: 8 }
invalid-argument`,
}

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
  for (const name of [
    '@bufbuild',
    '@connectrpc',
    '@nats-io',
    '@opensearch-project',
    '@platformatic',
    'amqplib',
    'ioredis',
    'kysely',
    'mysql2',
    'pg',
    'zod',
  ]) {
    // The reader's own.
    symlinkSync(join(root, 'node_modules', name), join(installed.folder, 'node_modules', name))
  }
}, 120_000)
afterAll(() => installed?.remove())

/** Lines without the spaces at their ends. */
function lines(text: string): readonly string[] {
  return text.trim().split(/ *\n/)
}

function expectPrinted(name: string, otherwise: string, ...more: string[]): void {
  const args = ['--otherwise', otherwise, ...more]
  const { status, stdout, stderr } = installed.run(name, { args })
  expect(lines(stdout), stderr).toEqual(lines(printed[name] ?? ''))
  expect(status, stderr).toBe(0)
}

function expectRefused(name: string, otherwise: string, reason: string): void {
  const { status, stderr } = installed.run(name, { args: ['--otherwise', otherwise] })
  expect(stderr).toContain(reason)
  expect(status).toBe(1)
}

it('each has at most 40 lines and is expected here', () => {
  expect(programs).toEqual(Object.keys(printed))
  for (const name of programs) {
    const { length } = readFileSync(join(source, name), 'utf8').trimEnd().split('\n')
    expect(length, name).toBeLessThanOrEqual(40)
  }
})

it.each(programs)('%s on SQLite', (name) => expectPrinted(name, 'sqlite'))

engineSuiteWith(describe)(['etcd', 'zookeeper'], 'on etcd and ZooKeeper', () => {
  const agreeing = [
    'barrier',
    'configuration',
    'counter',
    'discovery',
    'dns',
    'election',
    'fence',
    'gateway',
    'ids',
    'lock',
    'membership',
  ]
  const servers: EngineServer[] = []
  beforeAll(async () => {
    servers.push(await etcdServer(), await zookeeperServer())
  })
  afterAll(() => Promise.all(servers.map((server) => server.stop())))
  it.each([...agreeing, 'semaphore', 'sessions'])('%s.mjs', (name) => {
    const [etcd, zookeeper] = servers.map(({ url }) => new URL(url))
    expectPrinted(`${name}.mjs`, `etcd:${etcd}`)
    expectPrinted(`${name}.mjs`, `zookeeper:${zookeeper?.host}`)
  })
})

describe('on a cluster', () => {
  const ofQueues = [
    'delayed-message',
    'events',
    'ordered-requests',
    'outbox',
    'queue',
    'topic',
    'transactional-message',
  ]
  const elsewhere = [...ofQueues, 'limiter']
  const possible = programs.filter((name) => !elsewhere.includes(name.replace('.mjs', '')))
  it.each(possible)('%s', (name) => expectPrinted(name, 'cluster'))

  it('a queue is refused by name', () =>
    expectRefused('queue.mjs', 'cluster', 'driver "cluster" does not offer queues'))
})

// Each program starts a server of its own: what one leaves behind is not there for the next.
const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('redis', 'on Redis', () => {
  const forgetful = onEngines.filter((name) => name !== 'ids.mjs')
  it.each(forgetful)('%s', (name) => expectPrinted(name, 'redis'))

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
    expectPrinted('outbox.mjs', server.url, '--database', server.url)
  })
})

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
] as const) {
  engineSuite(engine, `with its tables in ${engine}`, () => {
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
const sending = ['queue', 'delayed-message', 'outbox', 'transactional-message', 'webhook']

engineSuite('mariadb', 'on MariaDB', () => {
  it.each([...sending, 'ordered-requests', 'topic', 'limiter', 'lock', 'saga', 'sessions'])(
    '%s.mjs',
    async (name) => {
      await using server = await mariadbServer()
      expectPrinted(`${name}.mjs`, server.url, '--database', server.url)
    },
  )
})

engineSuite('nats', 'on NATS', () => {
  it.each([...sending, 'topic'])('%s.mjs', (name) => expectPrinted(`${name}.mjs`, 'nats'))

  it('order by key is refused by name', () =>
    expectRefused('ordered-requests.mjs', 'nats', 'orderByKey'))
})

engineSuite('opensearch', 'on OpenSearch', () => {
  it('search.mjs', async () => {
    await using server = await opensearchServer()
    expectPrinted('search.mjs', `opensearch:${server.url}`)
  }, 300_000)
})

engineSuite('kafka', 'on Kafka', () => {
  it('topic.mjs', async () => {
    await using server = await kafkaServer()
    expectPrinted('topic.mjs', server.url)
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
