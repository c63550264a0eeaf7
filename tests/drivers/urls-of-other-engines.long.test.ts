/** The other engines by URL. */
import { createServer } from 'node:http'
import { createServer as createTcpServer } from 'node:net'
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { zookeeper } from '../../src/api/drivers/zookeeper.ts'
import { queue } from '../../src/api/messaging.ts'
import * as engines from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { password, runScript, type UrlCases, urlCases, withLogin } from './url-cases.ts'

const engineSuite = engines.engineSuiteWith(describe, { controlled: true })

const backgroundWork = {
  queues: (node) => queue(node, 'orders').consume(async () => {}, { concurrency: 1 }),
  leases: (node) => lock(node, 'invoice', { ttlMs: 6_000, fence: false }).acquire('42'),
  records: async (node) => (await node.port('records')).watch('orders', () => {}),
  cache: async (node) => (await node.port('cache')).watch('prices', () => {}),
}

/** @param start gives the server, and its URL with a login. @param work goes on while the connection is cut. */
function engine(
  driver: string,
  cases: Omit<UrlCases, 'url' | 'driver'>,
  start,
  work?: keyof typeof backgroundWork,
) {
  engineSuite(driver as engines.EngineName, `${driver}(url)`, () => {
    let started: { server: engines.EngineServer; url: string }
    beforeAll(async () => {
      started = await start()
    })
    afterAll(() => started?.server.stop())
    urlCases({ ...cases, driver, url: () => started.url })

    if (work === undefined) return
    it('background work reports an outage and its recovery', async () => {
      await using proxy = await engines.cutter(started.url)
      const open = (await import(`../../src/api/drivers/${driver}.ts`))[driver]
      const events: string[] = []
      const observe = [{ event: (name) => void events.push(name) }]
      await using node = holdfast({ namespace: 'outage', otherwise: open(proxy.url), observe })
      await backgroundWork[work](node)
      await node.start()
      expect(events).not.toContain('backgroundFailed')
      proxy.cut()
      await expect.poll(() => events, { timeout: 12_000 }).toContain('backgroundFailed')
      proxy.heal()
      await expect.poll(() => events).toContain('backgroundRecovered')
    })
  })
}

const plain = (start) => async () => {
  const server = await start()
  return { server, url: server.url }
}
const loggedIn = (server, user: string, url = server.url) => ({ server, url: withLogin(url, user) })

engine(
  'mariadb',
  { port: 'otherwise', user: 'app', package: ['mysql2/promise'] },
  async () => {
    const server = await engines.mariadbServer()
    const admin = await mysql.createConnection(server.url)
    await admin.query(`grant all on *.* to app@'127.0.0.1' identified by ?`, [password])
    await admin.end()
    return loggedIn(server, 'app')
  },
  'records',
)

engine(
  'nats',
  { port: 'queues', user: 'app', package: ['@nats-io/transport-node'] },
  async () => {
    return loggedIn(await engines.natsServer({ authorization: { user: 'app', password } }), 'app')
  },
  'queues',
)

engine(
  'rabbitmq',
  { port: 'queues', user: 'guest', package: ['amqplib'] },
  plain(engines.rabbitmqServer),
  'queues',
)

engine('kafka', { port: 'logs', user: 'root', package: ['@platformatic/kafka'] }, async () => {
  const secret = 'Hunter2-tail9'
  const server = await engines.kafkaServer({ login: { user: 'root', password: secret } })
  return { server, url: withLogin(server.secondUrl, 'root', secret) }
})

engine('memcached', { port: 'leases' }, plain(engines.memcachedServer), 'cache')

engine(
  'etcd',
  { port: 'leases', user: 'root' },
  async () => {
    const server = await engines.etcdServer()
    const request = (method: string, body: object) =>
      fetch(`${server.url}/v3/auth/${method}`, { method: 'POST', body: JSON.stringify(body) })
    await request('user/add', { name: 'root', password })
    await request('user/grant', { user: 'root', role: 'root' })
    await request('enable', {})
    return loggedIn(server, 'root')
  },
  'records',
)

// ZooKeeper takes any login, and refuses the nodes of another.
engine(
  'zookeeper',
  { port: 'leases', user: 'app' },
  async () => {
    const started = loggedIn(await engines.zookeeperServer(), 'app')
    await using node = holdfast({ namespace: 'shop', leases: zookeeper(started.url) })
    await (await backgroundWork.leases(node)).release()
    return started
  },
  'records',
)

engine(
  's3',
  { port: 'leases', user: 'holdfast', package: ['@aws-sdk/client-s3'] },
  plain(engines.s3Server),
)

engine('opensearch', { port: 'search', package: ['@opensearch-project/opensearch'] }, async () =>
  loggedIn(await engines.opensearchServer(), 'app'),
)

// The test server of OpenSearch has no security plugin, so a login needs a stand-in.
describe('opensearch(url) behind a login', () => {
  const expected = `Basic ${Buffer.from(`app:${password}`).toString('base64')}`
  const server = createServer((request, response) => {
    response.writeHead(request.headers.authorization === expected ? 200 : 401, {
      'content-type': 'application/json',
    })
    response.end('{}')
  })
  beforeAll(() => new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve)))
  afterAll(() => void server.close())
  const url = () => withLogin(`http://127.0.0.1:${server.address().port}`, 'app')
  urlCases({
    driver: 'opensearch',
    port: 'search',
    user: 'app',
    url,
    package: ['@opensearch-project/opensearch'],
  })
})

it.each([
  ['rediss', { driver: 'redis', port: 'queues' }],
  ['rediss', { driver: 'redis', port: 'queues', hidden: ['ioredis'] }],
  ['amqps', { driver: 'rabbitmq', port: 'queues' }],
  ['kafka+ssl', { driver: 'kafka', port: 'logs' }],
])('TLS: every connection of %s:// begins with a handshake (%j)', async (scheme, plan) => {
  const firstBytes = new Set<number>()
  const server = createTcpServer((socket) => {
    socket.on('error', () => {})
    socket.once('data', ([first]) => {
      firstBytes.add(first)
      socket.destroy()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const url = withLogin(`${scheme}://127.0.0.1:${server.address().port}`, 'app')
  await runScript({ ...plan, url, action: 'fail' }).finally(() => server.close())
  expect([...firstBytes]).toEqual([0x16])
})
