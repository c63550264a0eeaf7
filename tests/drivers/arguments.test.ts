/** The arguments of the driver functions: URLs that are wrong, and options that do not exist. Nothing connects. */
import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { cluster } from '../../src/api/drivers/cluster.ts'
import { etcd } from '../../src/api/drivers/etcd.ts'
import { kafka } from '../../src/api/drivers/kafka.ts'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { memcached } from '../../src/api/drivers/memcached.ts'
import { nats } from '../../src/api/drivers/nats.ts'
import { opensearch } from '../../src/api/drivers/opensearch.ts'
import { logicalDecoding, postgres } from '../../src/api/drivers/postgres.ts'
import { rabbitmq } from '../../src/api/drivers/rabbitmq.ts'
import { redis, redlock } from '../../src/api/drivers/redis.ts'
import { s3 } from '../../src/api/drivers/s3.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { zookeeper } from '../../src/api/drivers/zookeeper.ts'
import { parseServers } from '../../src/drivers/shared/connection/servers.ts'
import { parseConnectionUrl } from '../../src/drivers/shared/connection/url.ts'
import { createPathResolver } from '../../src/drivers/sqlite/file-url.ts'
import { withNode } from '../../src/testing/with-node.ts'

const drivers = {
  postgres: [postgres, 'postgres', '/shop'],
  logicalDecoding: [logicalDecoding, 'postgresql', '/shop'],
  redis: [redis, 'rediss', '/2'],
  redlock: [(url, options) => redlock([url, url, url], options), 'redis', ''],
  mariadb: [mariadb, 'mysql', '/shop'],
  nats: [nats, 'nats', ''],
  kafka: [kafka, 'kafka', ''],
  etcd: [etcd, 'https', ''],
  zookeeper: [zookeeper, 'zk', ''],
  rabbitmq: [rabbitmq, 'amqps', '/vhost'],
  s3: [s3, 'https', '/bucket'],
  opensearch: [opensearch, 'https', ''],
  memcached: [memcached, 'memcached', ''],
  sqlite: [sqlite, 'file', '/shop.db'],
}

const shown = (value) => inspect(value, { depth: 20, showHidden: true })

function errorOf(make) {
  try {
    make()
  } catch (error) {
    expect(error.code).toBe('invalid-argument')
    expect(shown(error)).not.toMatch(/hunter|\btail/)
    return error.message
  }
  throw new Error('it was accepted')
}

describe.each(Object.entries(drivers))('%s', (name, [make, scheme, path]) => {
  const url = (secret, host = '127.0.0.1:1') => `${scheme}://app:${secret}@${host}${path}`

  it('says that an environment variable may be missing', () => {
    expect(errorOf(() => make(undefined))).toMatch(/is undefined; .*environment variable/)
  })

  it.each([
    ['another scheme', `ftp://app:hunter@127.0.0.1:1${path}`],
    ['a slash in the password', url('hunter/tail')],
    ['digits and a slash in the password', url('123/tail')],
    ['a question mark in the password', url('hunter?tail')],
    ['a hash in the password', url('hunter#tail')],
    ['a line break', url('hunter\ntail')],
    ['a port that is too large', url('hunter', '127.0.0.1:99999')],
    ['no host after the login', `${scheme}://app:hunter${path}`],
  ])('refuses %s, and shows no password', (_, given) => {
    expect(errorOf(() => make(given))).toMatch(/URL of/)
  })

  it('shows nothing of an object of options', () => {
    errorOf(() => make({ host: '127.0.0.1', password: 'hunter' }))
  })

  if (name === 'sqlite') return
  it.each([
    ['nothing', ' '],
    ['quotes', `"${url('hunter')}"`],
    ['no scheme', 'app:hunter@127.0.0.1:1'],
  ])('refuses %s', (_, given) => void errorOf(() => make(given)))

  it('does not show the password when it is printed', () => {
    expect(shown(make(url('hunter@tail')))).not.toMatch(/hunter|\btail/)
  })
})

it.each([etcd, zookeeper, kafka, memcached])(
  '%o shows no password of a list or of credentials',
  (make) => {
    errorOf(() => make(['app:hunter@127.0.0.1:1']))
    expect(errorOf(() => make('127.0.0.1:1', { user: 'app', password: 4711 }))).not.toContain(
      '4711',
    )
  },
)

describe('a URL', () => {
  const rules = { driver: 'x()', schemes: ['x'], example: 'x://host', hostsMax: 3 }

  it.each([
    ['a%40b%2Fc', 'a@b/c'],
    ['a@b:c', 'a@b:c'],
    ['100% sure', '100% sure'],
    ['a+b,ü', 'a+b,ü'],
  ])('with the password %s', (written, password) => {
    const url = parseConnectionUrl(`\tX://app:${written}@host:1/db?user=me@server \n`, rules)
    expect(url.password).toBe(password)
    expect(url.href).toBe(`x://app:${encodeURIComponent(password)}@host:1/db?user=me@server`)
  })

  it.each(['x://a:1,[::1]', 'x://a:1,x://[::1]', 'x://u:p@a:1,x://u:p@[::1]', 'a:1, [::1]'])(
    '%s names two servers',
    (given) => {
      expect(parseServers(given, {}, { ...rules, portDefault: 9 }).addresses).toEqual([
        'a:1',
        '[::1]:9',
      ])
    },
  )

  it('takes its password from the credentials, but no second login', () => {
    const servers = (given, credentials) =>
      parseServers(given, credentials, { ...rules, portDefault: 9 })
    expect(servers('x://app@a', { password: 'p' }).credentials).toEqual({
      user: 'app',
      password: 'p',
    })
    expect(errorOf(() => servers('x://app:hunter@a', { user: 'b' }))).toContain('in one of them')
  })

  it('of RabbitMQ may have an @ in its virtual host', () => {
    expect(rabbitmq('amqp://app:secret@127.0.0.1:1/team@shop').name).toBe('rabbitmq')
  })
})

describe('a file: URL', () => {
  const disk = (found) => ({ disk: { stat: async () => found } })

  it.each([
    ['file:data/shop.db', 'data/shop.db'],
    ['file://./shop.db', './shop.db'],
    [' file:///var/my%20shop.db\n', '/var/my shop.db'],
    ['file://localhost/var/shop.db', '/var/shop.db'],
    ['file:///C:/shop.db', 'C:/shop.db'],
    ['data/100%.db', 'data/100%.db'],
  ])('%j is %s', async (given, path) => {
    expect(await createPathResolver(given)(disk(undefined))).toBe(path)
  })

  it('is a path if a file has that very name', async () => {
    expect(await createPathResolver('file:shop.db')(disk({}))).toBe('file:shop.db')
  })
})

describe('an unknown option', () => {
  const url = (scheme, path = '') => `${scheme}://127.0.0.1:1${path}`
  it.each([
    ['lock', 'locks', (options) => postgres(url('postgres'), options)],
    ['confirmed_by', 'confirmedBy', (options) => redis(url('redis'), options)],
    ['restartDelay', 'restartDelayMs', (options) => redlock(Array(3).fill(url('redis')), options)],
    ['migrates', 'migrate', (options) => mariadb(url('mysql', '/shop'), options)],
    ['replica', 'replicas', (options) => nats(url('nats'), options)],
    ['ssl', 'tls', (options) => kafka(url('kafka'), options)],
    ['username', 'user', (options) => etcd(url('http'), options)],
    ['cer', 'cert', (options) => zookeeper(url('zk'), { tls: { ca: 'pem', ...options } })],
    ['Bucket', 'bucket', (options) => s3('http://key:secret@127.0.0.1:1/bucket', options)],
    ['synchronous', 'durability', (options) => sqlite('/other.db', options)],
    [
      'callTimeout',
      'callTimeoutMs',
      (options) => cluster({ members: ['127.0.0.1:1'], ...options }),
    ],
  ])('%s is refused by an error that suggests %s', (option, suggestion, make) =>
    withNode(async ({ node: { runtime, observer } }) => {
      const opened = make({ [option]: 1 }).open({
        runtime,
        observer,
        namespace: 'test',
      })
      await expect(opened).rejects.toThrow(
        `has no option "${option}"; did you mean "${suggestion}"?`,
      )
    })(),
  )
})
