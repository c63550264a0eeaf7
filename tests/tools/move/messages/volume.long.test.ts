/** A queue that is longer than one scan of Redis, round all engines; and Postgres with a schema and an open transaction. */
import { createHash } from 'node:crypto'
import { postgres } from 'holdfast/drivers/postgres'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { engineSuite } from './pairs.ts'
import { move, pagesOf, range, serverOf, sideOf } from './sides.ts'

const count = 220_000

engineSuite(['postgres', 'redis', 'mariadb'], 'many messages', () => {
  const [file, ...servers] = ['sqlite', 'postgres', 'redis', 'mariadb'].map(serverOf)

  test.runIf(process.env.HOLDFAST_VOLUME)(
    'keep their order on every engine',
    { timeout: 600_000 },
    async () => {
      let source = await sideOf(file)
      const [queues, logs] = [await source.node.port('queues'), await source.node.port('logs')]
      for (let first = 0; first < count; first += 10_000) {
        const some = range(10_000).map((at) => ({ id: `m${first + at}`, body: 'x'.repeat(100) }))
        await Promise.all(some.flatMap((one) => [queues.publish('q', one), logs.append('l', one)]))
      }
      await source.transfer.prepare(['queues', 'logs'])
      const digests: string[] = []
      for (const server of [...servers, file, file]) {
        const target = await sideOf(server)
        await target.transfer.prepare(['queues', 'logs'])
        const digest = createHash('sha256')
        let state: string | undefined
        let seen = 0
        for await (const { kind, name, isFirst, items } of pagesOf(source)) {
          state = await target.transfer.collections[kind].write(
            name,
            items,
            isFirst ? undefined : state,
          )
          for (const { local: _, ...item } of items) digest.update(JSON.stringify(item))
          seen += items.length
        }
        expect(seen).toBe(2 * count + 2 + 16)
        digests.push(digest.digest('hex'))
        source = target
      }
      expect(new Set(digests).size).toBe(1)
    },
  )

  test('an open transaction on Postgres hides no entry, also in a schema', async () => {
    const url = servers[0].url()
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    await client.query('create schema own')
    const inSchema = {
      engine: 'postgres',
      url: () => url,
      driver: postgres(url, { schema: 'own' }),
    }
    const [source, target] = [await sideOf(inSchema), await sideOf(inSchema)]
    const [queues, logs] = [await source.node.port('queues'), await source.node.port('logs')]
    await queues.publish('q', { id: 'a', body: '', once: 'remembered' })
    await client.query('begin; select pg_current_xact_id()')
    await logs.declare('l', { partitions: 1 })
    await logs.append('l', { id: 'moved', body: '' })
    expect(await move(source, target)).toHaveLength(6)
    const store = await target.node.port('logs')
    await store.append('l', { id: 'later', body: '' })
    await client.query('commit')
    const { entries } = await store.read('l', 0, 'oldest', { limit: 10 })
    expect(entries.map(({ id }) => id)).toEqual(['moved', 'later'])
  })
})
