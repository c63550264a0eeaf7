/** What the event store must do on each server. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { aggregate, getEventStore } from '../../../src/data/event-sourcing/aggregate.ts'
import { statements } from '../../../src/data/event-sourcing/event-tables.ts'
import { holdfast } from '../../../src/node/index.ts'
import type { Driver } from '../../../src/ports/driver.ts'
import type { Database } from '../../../src/ports/transaction.ts'

const list = { initial: [] as string[], apply: (all: string[], event: string) => [...all, event] }
const start = { position: 0, id: '' }

export function eventStoreCases(
  startServer: () => Promise<{ url: string; stop(): Promise<unknown> }>,
  driver: (url: string) => Driver<'database'> & Database<unknown>,
): void {
  let server: Awaited<ReturnType<typeof startServer>>
  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server?.stop())

  function open(namespace: string) {
    const database = driver(server.url)
    const node = holdfast({ namespace, otherwise: database, observe: [], singleton: false })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    const notes = aggregate(node, '笔记', list)
    return { node, database, notes, store: getEventStore('notes', notes) }
  }

  test('CQ-1: keys and ids are compared exactly, and text is kept', async () => {
    const { notes, store } = open('exact')
    const keys = ['ann', 'Ann', 'ann ', 'änn', '茶'.repeat(200), "😀'\\?"]
    for (const key of keys) {
      for (const id of ['a', 'A', 'a']) await notes.run(key, () => [key + id], { id })
    }
    for (const key of keys) expect(await notes.get(key)).toEqual([`${key}a`, `${key}A`])
    expect(await store.head()).toEqual({ position: 12, id: 'A' })
    const { commands } = await store.read(start)
    expect(commands.map(({ key }) => key)).toEqual(keys.flatMap((key) => [key, key]))
    expect((await store.readKey('Ann', 1)).commands).toEqual([commands[3]])
    expect((await store.readKey('Ann', 0, 3)).commands).toEqual([commands[2]])
  })

  test('CQ-1, CQ-2: competing writers and readers agree on one order without gaps', async () => {
    const sides = [open('race'), open('race'), open('race')]
    await Promise.all(
      sides.flatMap(({ notes, store }) =>
        ['ann', 'bob'].map(async (key) => {
          for (let count = 0; count < 10; count += 1) {
            await notes.run(key, (all) => [String(all.length)])
            const { commands } = await store.read(start)
            expect(commands.map(({ position }) => position)).toEqual(
              commands.map((_, at) => at + 1),
            )
          }
        }),
      ),
    )
    const [{ notes, store }] = sides
    expect((await store.head()).position).toBe(60)
    const ofAnn = (await store.read(start)).commands.filter(({ key }) => key === 'ann')
    expect(ofAnn.map(({ revision }) => String(revision - 1))).toEqual(await notes.get('ann'))
  })

  test('CQ-2: a command that commits late holds up nobody, and is not skipped', async () => {
    const { database, notes, store } = open('late')
    await store.open()
    const { ask, release } = await database.session()
    onTestFinished(() => release(false))
    await ask('BEGIN')
    await ask(statements[database.dialect].append, store.path, 'slow', 1, 'slow', '[]', 0)
    await notes.run('fast', () => ['x'], { id: 'fast' })
    const head = await store.head()
    expect(head).toEqual({ position: 1, id: 'fast' })
    await ask('COMMIT')
    expect((await store.read(head)).commands).toMatchObject([{ position: 2, key: 'slow' }])
  })
}
