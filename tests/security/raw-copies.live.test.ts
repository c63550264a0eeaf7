/**
 * Encryption at rest on real engines: each feature stores a marked value, and a raw copy is searched for the marks. The
 * same program without secrets shows that the search would find every one.
 */

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { describe, expect, it } from 'vitest'
import { configuration } from '../../src/api/coordination.ts'
import { auditLog } from '../../src/api/data.ts'
import { rabbitmq } from '../../src/api/drivers/rabbitmq.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import { outbox, queue, topic } from '../../src/api/messaging.ts'
import { engineSuiteWith, rabbitmqServer, redisServer } from '../../src/api/testing/engines.ts'
import { idempotency, participant, saga } from '../../src/api/transactions.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import { type HoldfastNode, holdfast, refuse } from '../../src/index.ts'
import { until } from '../../src/testing/engines/until.ts'
import { type OwnDatabase, ownMariadb, ownPostgres, ownSqlite } from './databases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
const marks = [
  'answer',
  'audit',
  'body',
  'cache',
  'configuration',
  'effect',
  'header',
  'outbox',
  'reason',
  'saga',
  'step',
  'topic',
  'topicreason',
]
const marksIn = (copy: string) => marks.filter((mark) => copy.includes(`<${mark}>`))
const settingsOf = (node: HoldfastNode) => configuration(node, 'bank', { initial: { iban: '' } })
const first = <Item>(list: () => AsyncIterable<Item>): Promise<Item> =>
  until('there is one', 60_000, async () => {
    for await (const item of list()) return item
    return undefined
  })

/** The second time it reads what the first time has stored. */
async function useFeatures(node: HoldfastNode, own: OwnDatabase, isFirst: boolean): Promise<void> {
  const [orders, news] = [queue(node, 'orders'), topic(node, 'news', { partitions: 1 })]
  orders.consume(() => refuse('<reason>'), { concurrency: 1 })
  news.group('all').consume(() => refuse('<topicreason>'), { concurrency: 1 })
  const order = saga(node, 'order', { version: 1 }).step('pay', { run: () => '<step>' })
  const [settings, refunds] = [settingsOf(node), auditLog(node, 'refunds')]
  await node.start()
  const cache = await node.port('cache')
  if (isFirst) {
    await cache.put('cards', 'a', '<cache>', 3_600_000)
    await orders.send('<body>', { headers: { card: '<header>' } })
    await news.send('<topic>')
    await settings.update(() => ({ iban: '<configuration>' }))
    await own.transact((tx) => refunds.append(tx, { by: '<audit>' }))
  }
  const held = await own.transact((tx) =>
    participant(node, 'holds').apply(tx as never, 'a', () => (isFirst ? '<effect>' : '')),
  )
  const result = await idempotency(node, 'charge', { ttlMs: 60_000 }).run('a', 1, ({ keep }) =>
    own.transact((tx) => keep(tx, isFirst ? '<answer>' : '')),
  )
  const read = [
    held,
    result,
    settings.current(),
    await order.run('<saga>', { id: 'a' }),
    await cache.read('cards', 'a'),
    await first(() => orders.deadLetters()),
    await first(() => news.group('all').deadLetters()),
    await first(() => refunds.list()),
  ]
  const unread = ['outbox', 'saga']
  expect(marksIn(JSON.stringify(read))).toEqual(marks.filter((mark) => !unread.includes(mark)))
}

async function expectHidden(own: OwnDatabase): Promise<void> {
  // For an engine that has no cache.
  await using secondary = await ownSqlite()
  const { otherwise } = ('cache' in own.engines.otherwise.offers ? own : secondary).engines
  const cache = otherwise as Driver<'cache'>
  const found = async () => marksIn((await own.copy()) + (await secondary.copy()))
  async function run(namespace: string, isFirst: boolean, secrets?: string[]): Promise<void> {
    const options = { namespace, secrets, observe: [], cache, ...own.engines }
    await using node = holdfast(options)
    await useFeatures(node, own, isFirst)
    // Never started, so its row stays.
    await using idle = holdfast(options)
    await own.transact((tx) => outbox(idle, 'mail').send(tx, queue(idle, 'orders'), '<outbox>'))
  }
  await run('secured', true, [older])
  await run('secured', false, [newer, older])
  expect(await found()).toEqual([])
  await run('plain', true)
  expect(await found()).toEqual(marks)
}

const title = 'SC-5: a raw copy shows no plain value, and after a rotation the old ones are read'

it(`${title}, on SQLite`, async () => {
  await using own = await ownSqlite()
  await expectHidden(own)
})

for (const [engine, open] of [
  ['postgres', ownPostgres],
  ['mariadb', ownMariadb],
] as const) {
  engineSuite(engine, `on ${engine}`, () => {
    it(title, async () => {
      await using own = await open()
      await expectHidden(own)
    })
  })
}

engineSuite('redis', 'on Redis', () => {
  it(title, async () => {
    await using server = await redisServer()
    await using own = await ownSqlite()
    const client = new Redis(server.url)
    async function copy(): Promise<string> {
      await client.config('SET', 'rdbcompression', 'no')
      await client.save()
      const [, folder = ''] = (await client.config('GET', 'dir')) as string[]
      return readFileSync(join(folder, 'dump.rdb'), 'latin1') + (await own.copy())
    }
    const engines = { ...own.engines, otherwise: redis(client) }
    await expectHidden({ ...own, engines, copy }).finally(() => client.disconnect())
  })
})

engineSuite('rabbitmq', 'on RabbitMQ', () => {
  // Its server is slow to start.
  it.runIf(process.env.HOLDFAST_TEST_ENGINES === 'all')(
    'a dead letter that the broker has moved is read, and comes back whole',
    async () => {
      await using server = await rabbitmqServer()
      await using own = await ownSqlite()
      const engines = { ...own.engines, queues: rabbitmq(server.url) }
      await using node = holdfast({ namespace: 'shop', secrets: [older], observe: [], ...engines })
      const orders = queue(node, 'orders')
      const seen: unknown[] = []
      orders.consume((payload) => (seen.push(payload) === 1 ? refuse('<reason>') : undefined), {
        concurrency: 1,
      })
      await node.start()
      await orders.send('<body>', { id: 'a', headers: { card: '<header>' } })
      const letter = await first(() => orders.deadLetters())
      expect(marksIn(JSON.stringify(letter))).toEqual(['body', 'header', 'reason'])
      await until('it is back', 60_000, async () => (await orders.redrive('all')) === 0 && seen[1])
      expect(seen[1]).toBe('<body>')
    },
  )
})

it('SC-5: after "holdfast reencrypt" a node needs only the new secret', async () => {
  await using own = await ownSqlite()
  const before = holdfast({ namespace: 'shop', secrets: [older], ...own.engines })
  await settingsOf(before).update(() => ({ iban: 'DE02' }))
  await before.stop()
  const words = ['dist/tools/cli/main.js', 'reencrypt', '--namespace', 'shop', '--file', own.file]
  const env = { ...process.env, HOLDFAST_SECRETS: `${newer},${older}` }
  expect(String(execFileSync(process.execPath, words, { env }))).toMatch(
    /^records written again: 1\n/,
  )
  await using node = holdfast({ namespace: 'shop', secrets: [newer], ...own.engines })
  const settings = settingsOf(node)
  await node.start()
  expect(settings.current()).toEqual({ iban: 'DE02' })
})
