/** Namespaces whose stored names can be equal, on real engines. */
import { describe, expect, it } from 'vitest'
import { gaplessSequence } from '../../src/api/coordination.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import { queue, topic } from '../../src/api/messaging.ts'
import { engineSuiteWith, redisServer } from '../../src/api/testing/engines.ts'
import { idempotency } from '../../src/api/transactions.ts'
import { holdfast, reencrypt } from '../../src/index.ts'
import { openMessageSource } from '../../src/tools/console/work/messages/source.ts'
import { type OwnDatabase, ownMariadb, ownPostgres, ownSqlite } from './databases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const refused = { code: 'configuration', outcome: 'invalid' }
const nodeOf = (namespace: string, engines: object) =>
  holdfast({ namespace, secrets: [namespace.padEnd(32, '!')], observe: [], ...engines })

async function expectMessagesApart(engines: object, ofQueues = ':', ofTopics = ':') {
  await using shop = nodeOf('shop', engines)
  await using eu = nodeOf(`shop${ofQueues}eu`, engines)
  const name = `eu${ofQueues}orders`
  await queue(eu, 'orders').send(1, { id: 'one' })
  await expect(queue(shop, name).send(2)).rejects.toMatchObject(refused)
  await queue(shop, `eu${ofQueues}returns`).send(3)

  const shown = await openMessageSource(shop)
  expect(await shown.names()).toMatchObject([{ name: `eu${ofQueues}returns` }])
  expect(await shown.act(name, 'cancel', { ids: ['one'] })).toMatchObject({ applied: 0 })
  expect((await reencrypt(shop)).oldSecrets).not.toBe('needed')
  expect(await queue(eu, 'orders').stats()).toMatchObject({ waiting: 1 })

  await using us = nodeOf(`shop${ofTopics}us`, engines)
  const race = [topic(shop, `us${ofTopics}news`).send(1), topic(us, 'news').send(1)]
  const losers = (await Promise.allSettled(race)).filter(({ status }) => status === 'rejected')
  expect(losers).toMatchObject([{ reason: refused }])
}

async function expectTablesApart(own: OwnDatabase, engines: object) {
  await using shop = nodeOf('shop', engines)
  await using eu = nodeOf('shop/eu', engines)
  const [first, second] = [gaplessSequence(eu, 'invoice'), gaplessSequence(shop, 'eu/invoice')]
  await eu.start()
  await expect(shop.start()).rejects.toMatchObject(refused)
  await expect(own.transact((tx) => second.next(tx))).rejects.toMatchObject(refused)
  expect(await own.transact((tx) => first.next(tx))).toBe(1n)
}

it('keeps namespaces apart on SQLite', async () => {
  await using own = await ownSqlite()
  await expectTablesApart(own, own.engines)
  await using shop = nodeOf('shop', own.engines)
  await using eu = nodeOf('shop:eu', own.engines)
  await Promise.all([queue(shop, 'eu:orders').send(1), queue(eu, 'orders').send(2)])
  expect((await reencrypt(shop)).oldSecrets).toBe('unused')
})

it.each(['shop/eu', 'shop/2:west'])('a rotation of shop skips the answers of %s', async (name) => {
  await using own = await ownSqlite()
  await using shop = nodeOf('shop', own.engines)
  await using other = nodeOf(name, own.engines)
  for (const node of [shop, other])
    await idempotency(node, 'pay/card', { ttlMs: 30_000 }).run('a/1', {}, (attempt) =>
      own.transact((tx) => attempt.keep(tx, 'paid')),
    )
  const secrets = ['new', 'shop'].map((secret) => secret.padEnd(32, '!'))
  await using rotated = nodeOf('shop', { ...own.engines, secrets })
  const respondWith = () =>
    own.transact((tx) =>
      tx.prepare('SELECT answer FROM holdfast_answer ORDER BY id LIKE ?').all(`${name}/%`),
    )
  const before = await respondWith()
  expect((await reencrypt(rotated)).oldSecrets).toBe('unused')
  const after = await respondWith()
  expect(after[0]).not.toEqual(before[0])
  expect(after[1]).toEqual(before[1])
})

for (const [engine, start] of [
  ['postgres', ownPostgres],
  ['mariadb', ownMariadb],
] as const) {
  engineSuite(engine, `on ${engine}`, () => {
    it('keeps namespaces apart, also if their records are on another engine', async () => {
      await using own = await start()
      await using secondary = await ownSqlite()
      await expectMessagesApart(own.engines)
      await expectTablesApart(own, { ...secondary.engines, database: own.engines.database })
    })
  })
}

engineSuite('redis', 'on Redis', () => {
  it('keeps namespaces apart', async () => {
    await using server = await redisServer()
    await expectMessagesApart({ otherwise: redis(server.url) }, ':queue:', ':log:')
  })
})
