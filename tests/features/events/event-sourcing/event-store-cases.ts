/** What the event store must do on each server. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { Database } from '../../../../src/core/ports/transaction.ts'
import {
  aggregate,
  getEventStore,
} from '../../../../src/features/events/event-sourcing/aggregate.ts'
import { statements } from '../../../../src/features/events/event-sourcing/event-tables.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { afterRestore } from '../../../../src/features/recovery/backup/after-restore.ts'
import { reencrypt } from '../../../../src/node/encryption/rotation/reencrypt.ts'
import { type HoldfastOptions, holdfast } from '../../../../src/node/index.ts'

const list = {
  snapshotVersion: 1,
  initial: [] as string[],
  apply: (all: string[], event: string) => [...all, event],
}
const start = { position: 0, id: '' }

/** @returns a function that gives the address of the server. */
export function eventStoreCases(
  startServer: () => Promise<{ url: string; stop(): Promise<unknown> }>,
  driver: (url: string) => Driver<'database'> & Database<unknown>,
): () => string {
  let server: Awaited<ReturnType<typeof startServer>>
  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server?.stop())

  function open(namespace: string, options: Partial<HoldfastOptions> = {}) {
    const database = driver(server.url)
    const node = holdfast({
      namespace,
      otherwise: database,
      observe: [],
      singleton: false,
      ...options,
    })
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

  test('CQ-5: an erased key leaves no body or snapshot, and its publisher says so', async () => {
    const failures: string[] = []
    const event = (name: string) => void (/Failed/.test(name) && failures.push(name))
    const { node, notes, store } = open('erase', { observe: [{ event }] })
    const published = topic(node, 'published')
    const got: unknown[] = []
    published.group('all').consume((payload) => void got.push(payload))
    await notes.run('茶', () => ['before'])
    notes.publish(published, {
      map: ({ event }) => (event === 'secret' ? undefined : (event ?? 'erased')),
    })
    for (let count = 0; count < 66; count += 1) await notes.run('茶', () => ['secret'])
    await notes.run('other', () => ['kept'], { metadata: { user: '李' } })
    const stored = (table: string, body: string) =>
      store.query(`SELECT revision FROM ${table} WHERE ${body} LIKE '%secret%'`)
    expect(await stored('holdfast_event_snapshot', 'state')).toHaveLength(1)
    await node.start()
    // An erasure that has lost its revision to a command changes nothing.
    const late = { key: '茶', revision: 67, id: 'holdfast:erasure:late', events: '[]' }
    expect(await store.append(late, Array(66).fill('[]'))).toBeUndefined()
    expect(await stored('holdfast_event', 'events')).toHaveLength(66)
    const { position } = await notes.erase('茶')
    expect(position).toBe((await store.lastOf('茶')).seq)
    expect(await stored('holdfast_event_snapshot', 'state')).toEqual([])
    expect(await stored('holdfast_event', 'events')).toEqual([])
    expect(await notes.run('茶', () => ['new'])).toMatchObject({ state: ['new'], revision: 69 })
    const history: unknown[] = []
    for (const key of ['茶', 'other'])
      for await (const each of notes.events(key)) history.push(each)
    expect(history).toMatchObject([{ event: 'new' }, { event: 'kept', metadata: { user: '李' } }])
    await expect.poll(() => got.length).toBe(3)
    expect(got.filter((payload) => payload !== 'kept')).toEqual(['erased', 'new'])
    expect(failures).toEqual([])
  })

  test('SC-5, OB-7: secrets are rotated, and positions are moved after a restore', async () => {
    const [old, next] = ['o'.repeat(32), 'n'.repeat(32)]
    const { notes } = open('rotate', { secrets: [old] })
    for (let count = 0; count < 33; count += 1) await notes.run('茶', () => ['x'])
    const { node } = open('rotate', { secrets: [next, old] })
    await reencrypt(node)
    await afterRestore(node)
    const end = await open('rotate', { secrets: [next] }).notes.run('茶', () => [], { id: 'last' })
    expect(end).toMatchObject({ revision: 34, position: expect.stringMatching(/^\d{16}$/) })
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

  return () => server.url
}
