/** Names, ids and keys with a NUL, half a surrogate pair or the greatest length behave alike on every engine. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { places } from '../../../orms/places.ts'

async function onRedis() {
  const server = await redisServer()
  return { driver: () => redis(server.url), stop: () => server.stop() }
}

const withNul = 'a\0b'
/** Three bytes in UTF-8 for each character. */
const longest = (length: number): string => '\u20ac'.repeat(length)

function casesOf(engine: string, start): void {
  const given = {}
  beforeAll(async () => {
    given.place = await start()
    given.database = given.place.driver()
    given.node = holdfast({ namespace: 'shop', otherwise: given.database, observe: [] })
  })
  afterAll(async () => {
    await given.node?.stop()
    await given.place?.stop()
  })

  test('a signal with an id is stored once, whatever its name', async () => {
    const names = [withNul, 'a\0c', 'a%00b', '\0'.repeat(150), longest(150)]
    const [id, signalId] = [longest(200), longest(200)]
    const idle = workflow(given.node, 'signalled', { concurrency: 0 }, () => {})
    await idle.signalOrBegin(id, withNul, 'first', null, { id: signalId })
    for (const payload of ['first', 'first'])
      await Promise.all(names.map((name) => idle.signal(id, name, payload, { id: signalId })))
    const { signals } = await idle.find(id)
    expect(signals.map(({ name }) => name).sort()).toEqual(names.toSorted())
    expect(new Set(signals.map(({ payload }) => payload))).toEqual(new Set(['first']))
  })

  test.runIf(engine === 'redis')(
    'a signal that 0.3 stored under a key with a NUL is still a repeat',
    async () => {
      const idle = workflow(given.node, 'upgraded', { concurrency: 0 }, () => {})
      await idle.begin(null, { id: 'run' })
      await idle.signal('run', withNul, 'stored')
      const store = await given.node.port('jobs')
      const [{ value }] = await store.journal('upgraded', 'run', 0, 1)
      const entries = [{ value, key: `signal:3:${withNul}:s1` }]
      await store.exchange('upgraded', { writes: [{ id: 'run', entries }] })
      for (const id of ['s1', 's2']) await idle.signal('run', withNul, id, { id })
      const { signals } = await idle.find('run')
      expect(signals.map(({ payload }) => payload)).toEqual(['stored', 'stored', 's2'])
    },
  )

  test('steps, children and transactions may have any name', async () => {
    const { node, database } = given
    const child = job(node, 'child')
    child.consume((input) => input)
    const names = [withNul, 'a%00b', `${'\0'.repeat(100)}${longest(50)}`]
    const hasTransactions = engine !== 'redis' && engine !== 'sqlite'
    const parent = workflow(node, 'parent', {}, async (_, flow) => {
      const results = []
      for (const name of names) {
        results.push(await flow.run(name, child, name))
        const work = () => name
        results.push(
          await (hasTransactions
            ? flow.transaction(name, database, work, { attemptsMax: 1 })
            : flow.step(name, work)),
        )
      }
      return results
    })
    await node.start()
    const result = names.flatMap((name) => [name, name])
    expect(await parent.run(null, { id: longest(20) })).toEqual({ status: 'completed', result })
  })

  test('a bad id, group, key or cursor fails its own call only', async () => {
    const mail = job(given.node, 'mail')
    const uses = (text) => [
      mail.begin(1, { id: text }),
      mail.begin(1, { group: text }),
      mail.begin(1, { debounce: { key: text, delayMs: 60_000 } }),
      mail.cancel(text),
      mail
        .list({ after: `1:${text}` })
        [Symbol.asyncIterator]()
        .next(),
    ]
    const outcomesOf = (text) =>
      Promise.all(
        uses(text).map((use) =>
          use.then(
            () => 'done',
            ({ code }) => code,
          ),
        ),
      )
    const texts = [withNul, 'a\ud800', longest(201), longest(200)]
    expect(await Promise.all(texts.map(outcomesOf))).toEqual(
      texts.map((_, at) => Array(5).fill(at < 3 ? 'invalid-argument' : 'done')),
    )
  })
}

describe('on sqlite', () => casesOf('sqlite', places.sqlite))
for (const [engine, start] of Object.entries({
  postgres: places.postgres,
  mysql: places.mysql,
  redis: onRedis,
}))
  engineSuiteWith(describe)(engine, `on ${engine}`, () => casesOf(engine, start))
