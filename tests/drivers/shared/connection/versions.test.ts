/** Old clients and servers are refused as invalid. The stand-ins have the shape of the real versions that they name. */
import { expect, it } from 'vitest'
import { nats } from '../../../../src/api/drivers/nats.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { rabbitmq } from '../../../../src/api/drivers/rabbitmq.ts'
import { fencedCommands, redis, redlock } from '../../../../src/api/drivers/redis.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import { requireUsableLibrary } from '../../../../src/drivers/kafka/platformatic-api.ts'
import { findRefusalReason } from '../../../../src/drivers/mysql-family/server/preflight.ts'
import { isOlderThan } from '../../../../src/drivers/shared/connection/versions.ts'
import { holdfast } from '../../../../src/index.ts'

const method = async (): Promise<void> => {}
const redis3 = { duplicate: method, subscribe: method, eval: method, send_command: method } as never
const fence = { key: 'fence', token: 1n }

async function useQueues(queues: Driver<'queues'>): Promise<void> {
  const node = holdfast({ namespace: 'shop', queues, observe: [] })
  try {
    await (await node.port('queues')).stats('orders')
  } finally {
    await node.stop()
  }
}

const amqpConnection = (version: string) =>
  ({
    on() {},
    close: method,
    connection: { serverProperties: { product: 'RabbitMQ', version } },
  }) as never

it.each<[string, () => unknown, RegExp]>([
  ['node-redis 3', () => redis(redis3), /"redis".* 4\.7 or newer/],
  ['node-redis 3 in redlock', () => redlock([redis3, redis3, redis3]), /"redis".* 4\.7 or newer/],
  ['node-redis 3 in a fence', () => fencedCommands(redis3, fence, [['GET', 'a']]), /4\.7 or newer/],
  ['Sentinel of node-redis 5', () => redis({ getSentinelNode: method } as never), /6\.0 or newer/],
  [
    'pg 7',
    () => postgres({ connect: method, Client: class {}, options: { max: 10 } } as never),
    /"pg".* 8\.0\.3 or newer/,
  ],
  [
    '@platformatic/kafka 1.33',
    () => requireUsableLibrary({ Admin: class {} } as never),
    /@platformatic\/kafka.* 1\.35 or newer/,
  ],
  [
    'NATS 2.8',
    () => useQueues(nats({ request: method, status: method, info: { version: '2.8.4' } } as never)),
    /NATS server is version 2\.8\.4; expected 2\.9/,
  ],
  [
    'RabbitMQ 3.9',
    () => useQueues(rabbitmq(async () => amqpConnection('3.9.13'))),
    /RabbitMQ is version 3\.9\.13; expected 3\.10/,
  ],
])('refuses %s, and names the version that works', async (_, use, message) => {
  await expect(Promise.resolve().then(use)).rejects.toMatchObject({
    outcome: 'invalid',
    message: expect.stringMatching(message),
  })
})

it('uses the promises of a node-redis client in legacy mode', async () => {
  const client = { eval() {}, options: { legacyMode: true }, v4: { eval: async () => ['done', 1] } }
  expect(await fencedCommands(client as never, fence, [['INCR', 'a']])).toEqual([1])
})

it.each(['8.0.11-TiDB-v8.5.0', '8.0.40-TiDB-v9.0.0', '8.0.31-Vitess', '8.0.18'])(
  'refuses %s in place of MySQL',
  (version) => expect(findRefusalReason({ version })).toContain('MySQL 8.0.29'),
)

it('compares versions by their numbers', () => {
  expect(['3.9.29', '2', '3'].map((found) => isOlderThan(found, '3.10'))).not.toContain(false)
  const others = ['3.10', '3.10.0-rc.1', '4.0', '10.1', 'unknown', '']
  expect(others.map((found) => isOlderThan(found, '3.10'))).not.toContain(true)
})
