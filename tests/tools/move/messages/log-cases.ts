/** Logs with groups at every kind of place, and the features that store positions. */
import { setTimeout } from 'node:timers/promises'
import { aggregation, sum, tumbling } from 'holdfast/compute'
import { topic } from 'holdfast/messaging'
import { expect, test } from 'vitest'
import type { LogPage, LogStore } from '../../../../src/core/ports/log-store.ts'
import { move, newNamespace, range, type Server, type Side, sideOf, until } from './sides.ts'

const name = `ev{e}nts:'"\\*🙂`
const entryOf = (id: string) => ({ id, key: 'k', body: `"\\${id}🙂`, headers: { a: `'ä${id}` } })
const idsOf = ({ entries }: LogPage) => entries.map(({ id }) => id).join()

/** Reads a page of each partition as the group, and commits the `covers` first entries of each. */
async function visit(store: LogStore, group: string, covers = 0, begin?: 'newest' | Date) {
  const pages: LogPage[] = []
  const member = store.join(
    name,
    group,
    { ttlMs: 30_000, ...(begin && { begin }) },
    async (part) => {
      const page = await part.read({ limit: 100 })
      const last = page.entries.slice(0, covers).at(-1)
      if (last) await part.commit(last.position)
      pages.push(page)
      await new Promise((resolve) => part.revoked.addEventListener('abort', resolve))
    },
  )
  await until(() => pages.length === 3)
  await member.leave()
  return { ids: pages.map(idsOf).join(''), missed: pages.some(({ missed }) => missed) }
}

/** Entries 3 to 7 are retained, all in one of three partitions. */
async function fill({ node, newNode }: Side) {
  const store = await node.port('logs')
  await store.declare(name, { partitions: 3, retainMs: 3_600_000 })
  await visit(store, 'joined-when-empty', 0, 'newest')
  const positions: string[] = []
  for (const at of range(8)) {
    positions.push(await store.append(name, entryOf(`${at}`)))
    await setTimeout(2)
  }
  const covered = { behind: 1, start: 3, middle: 5, 'the end': 8 }
  for (const [group, covers] of Object.entries(covered)) await visit(store, group, covers)
  await visit(store, 'newest', 0, 'newest')
  await store.declare(name, { lengthMax: 5 })
  // A node's first use removes what is over.
  await visit(await newNode().port('logs'), 'no checkpoint')
  const read = (partition: number) => store.read(name, partition, 'oldest', { limit: 100 })
  const partition = (await Promise.all(range(3).map(read))).findIndex(idsOf)
  await until(async () => idsOf(await read(partition)) === '3,4,5,6,7')
  await store.declare(name, { lengthMax: 50 })
  return { partition, positions, entries: (await read(partition)).entries }
}

export function logCases(from: Server, to: Server, records: Server): void {
  test('a group that held its unread entries still holds them', async () => {
    const [source, target] = [await sideOf(from), await sideOf(to)]
    const logs = await source.node.port('logs')
    await logs.declare(name, { partitions: 1 })
    for (const [group, keepUnread] of Object.entries({ holder: true, other: false })) {
      let isJoined = false
      const member = logs.join(name, group, { ttlMs: 30_000, keepUnread }, async ({ revoked }) => {
        isJoined = true
        await new Promise((resolve) => revoked.addEventListener('abort', resolve))
      })
      await until(() => isJoined)
      await member.leave()
    }
    await logs.append(name, entryOf('unread'))
    await move(source, target)

    const moved = await target.node.port('logs')
    const behind = new Set()
    moved.onBacklog(name, ({ group }) => void behind.add(group))
    await moved.declare(name, { retainMs: 1_000 })
    await setTimeout(1_100)
    await until(async () => (await moved.append(name, entryOf('later'))) && behind.size > 0)
    expect([...behind]).toEqual(['holder'])
    expect(idsOf(await moved.read(name, 0, 'oldest', { limit: 1 }))).toBe('unread')
  })

  test('each group goes on where it was, and stored positions are never misread', async () => {
    const [source, target] = [await sideOf(from), await sideOf(to)]
    const { partition, positions, entries } = await fill(source)
    await move(source, target)

    const store = await target.node.port('logs')
    const read = (after: string) => store.read(name, partition, after, { limit: 100 })
    const shape = { partitions: 3, retainMs: 3_600_000, lengthMax: 50 }
    expect(await store.declare(name, {})).toEqual(shape)
    const content = ({ position: _, formerPositions: __, ...entry }) => entry
    expect((await read('oldest')).entries.map(content)).toEqual(entries.map(content))
    expect(await store.stats(name, 'middle')).toMatchObject({ waiting: 3, members: 0 })
    const time = new Date(entries[3].appendedAtMs)
    expect(idsOf(await read(await store.at(name, partition, time)))).toBe('6,7')

    const appended = await store.append(name, entryOf('8'))
    const all = '3,4,5,6,7,8'
    const expected = {
      'joined-when-empty': {
        ids: all,
        missed: (await visitAsOf(source, 'joined-when-empty')).missed,
      },
      behind: { ids: all, missed: true },
      start: { ids: all, missed: false },
      middle: { ids: '5,6,7,8', missed: false },
      'the end': { ids: '8', missed: false },
      newest: { ids: '8', missed: false },
    }
    for (const [group, page] of Object.entries(expected)) {
      expect({ group, ...(await visit(store, group, 100, 'newest')) }).toEqual({ group, ...page })
      expect(await store.stats(name, group)).toMatchObject({ waiting: 0 })
    }
    expect(await visit(store, 'no checkpoint', 0, time)).toEqual({ ids: '6,7,8', missed: false })

    if (appended.length === positions[4].length)
      expect(idsOf(await read(positions[4]))).toBe('5,6,7,8')
    else await expect(read(positions[4])).rejects.toMatchObject({ code: 'invalid-argument' })
    const translated = async (at: number) =>
      read(await store.translate(name, partition, positions[at]))
    expect((await Promise.all([0, 3, 4, 7].map(translated))).map(idsOf)).toEqual([
      all,
      '4,5,6,7,8',
      '5,6,7,8',
      '8',
    ])
    expect((await translated(0)).missed).toBe(true)

    // Back on the first engine, its positions mean what they did.
    const back = await sideOf(from)
    await move(target, back)
    const again = await back.node.port('logs')
    await again.append(name, entryOf('9'))
    const page = await again.read(name, partition, positions[4], { limit: 100 })
    expect({ ids: idsOf(page), missed: page.missed }).toEqual({ ids: '5,6,7,8,9', missed: false })
    expect(await visit(again, 'middle')).toEqual({ ids: '9', missed: false })

    await store.declare(name, { lengthMax: 2 })
    await visit(await target.newNode().port('logs'), 'sweeper')
    await until(async () => idsOf(await read('oldest')) === '7,8')
  })

  test('a partition whose entries are all removed keeps its groups and its count', async () => {
    const [source, target] = [await sideOf(from), await sideOf(to)]
    const old = await source.node.port('logs')
    await old.declare(name, { partitions: 3 })
    const [first] = await Promise.all(['0', '1'].map((id) => old.append(name, entryOf(id))))
    await visit(old, 'behind', 1)
    await visit(old, 'the end', 2)
    await old.declare(name, { retainMs: 1_000 })
    await setTimeout(1_100)
    await visit(await source.newNode().port('logs'), 'sweeper')
    await until(async () => (await old.stats(name, 'behind')).waiting === 0)
    await old.declare(name, { retainMs: 3_600_000 })
    await move(source, target)

    const store = await target.node.port('logs')
    const position = await store.append(name, entryOf('2'))
    expect(await visit(store, 'behind')).toEqual({ ids: '2', missed: true })
    expect(await visit(store, 'the end')).toEqual({ ids: '2', missed: false })
    expect(position.length !== first.length || position > first).toBe(true)
  })

  test('an encrypted aggregation and a failing subscriber go on', async () => {
    const namespace = newNamespace()
    const [source, kept] = [await sideOf(from, namespace), await sideOf(records, namespace)]
    const target = await sideOf(to, namespace)
    const attempts: string[] = []
    const results: unknown[] = []
    async function serve({ driver }: Side, isFailing: boolean) {
      const node = kept.newNode({
        logs: driver,
        queues: driver,
        secrets: ['s3cr3t-0123456789'.repeat(3)],
      })
      const sales = topic<{ at: number; cents: number }>(node, 'sales', { partitions: 2 })
      const revenue = aggregation(node, 'revenue', {
        from: sales,
        at: ({ at }) => new Date(at),
        value: ({ cents }) => cents,
        summary: sum(),
        window: tumbling({ sizeMs: 60_000 }),
        lateMaxMs: 0,
        quietMs: Infinity,
      })
      revenue.group('board').consume(({ value }) => void results.push(value), { concurrency: 1 })
      sales.group('mail', { followers: 'continue' }).consume(
        ({ cents }, { attempt, headers }) => {
          attempts.push(`${cents}/${attempt}/${Object.keys(headers)}`)
          if (isFailing && cents === 20) throw new Error('not yet')
        },
        { concurrency: 1, backoff: { baseMs: 60_000, capMs: 60_000, jitter: 'none' } },
      )
      const send = (id: string, at: number, cents: number) =>
        sales.send({ at, cents }, { id, key: 'k' })
      const counted = async () => (await node.publications.read())['aggregations/revenue']?.counted
      return { node, send, counted }
    }

    const before = await serve(source, true)
    await before.send('a', 0, 20)
    await before.send('b', 1, 300)
    await before.node.start()
    await until(async () => (await before.counted()) === 2 && attempts.length === 1)
    await before.node.stop()
    const idle = await serve(source, true)
    await idle.send('c', 2, 4_000)
    await idle.node.stop()
    expect((await move(source, target)).join()).not.toContain('cents')

    const after = await serve(target, false)
    await after.send('b', 1, 300)
    await after.send('d', 120_000, 1)
    await after.node.start()
    // The subscriber's backoff moves too.
    await until(() => results.length === 1 && attempts.length === 5, 80_000)
    expect(results).toEqual([4_320])
    expect(attempts).toEqual(['20/1/', '20/2/', '300/1/', '4000/1/', '1/1/'])
  })
}

const visitAsOf = async ({ node }: Side, group: string) => visit(await node.port('logs'), group)
