/** What every engine's collection of jobs must do, as a source and as a target. */
import { expect, test } from 'vitest'
import { neverMs } from '../../../../src/core/ports/jobs/stored-job.ts'
import {
  callsOn,
  debounce,
  end,
  fillLarge,
  fillStates,
  hourMs,
  odd,
  oddIds,
  statuses,
  tags,
  texts,
} from './sample.ts'
import { contentsOf, copy, pagesOf, type Side } from './sides.ts'

type NewSide = () => Promise<Side>

async function readsOf({ store }: Side) {
  const reads = [await store.names()]
  for (const name of ['mail', 'order']) {
    const { oldestMs: _, ready: __, ...counts } = await store.counts(name)
    const present = Object.entries(counts.statuses).filter(([, count]) => count > 0)
    reads.push({ ...counts, statuses: Object.fromEntries(present) })
    for (const status of statuses) {
      const page = { status, fromMs: 0, toMs: neverMs, isNewestFirst: false, limit: 100 }
      const { jobs } = await store.list(name, page)
      reads.push(jobs, (await store.list(name, { ...page, tags })).jobs)
      for (const { id } of jobs)
        reads.push(await store.journal(name, id, 0, 100), await store.output(name, id, 0, 100))
    }
  }
  return reads
}

async function expectMailToGoOn({ store }: Side): Promise<void> {
  const { add, write, take } = callsOn(store, 'mail')
  const get = async (id: string) => (await store.get('mail', [id]))[0]
  const repeat = (id: string, key: string, until: string) => ({
    id,
    delayMs: hourMs,
    unique: { key, until },
  })
  expect(await store.counts('mail')).toMatchObject({ ready: 6, leased: 2 })
  expect(
    await add(
      repeat('new1', 'running', 'ended'),
      repeat('new2', 'twice', 'ended'),
      repeat('new3', odd, 'started'),
      repeat('new4', 'failed', 'ended'),
      { id: 'new5', delayMs: 3 * hourMs, debounce },
      { id: 'completed' },
      { id: 'expired', delayMs: hourMs },
      { id: 'later', group: 'a' },
    ),
  ).toEqual([
    { outcome: 'joined', id: 'running' },
    { outcome: 'joined', id: 'holder' },
    { outcome: 'joined', id: 'a9' },
    { outcome: 'added' },
    { outcome: 'debounced', id: 'debounced' },
    { outcome: 'exists', input: 'of completed', meta: '{}' },
    { outcome: 'added' },
    { outcome: 'added' },
  ])
  const debounced = await get('debounced')
  expect([debounced.input, debounced.dueAtMs - debounced.createdAtMs]).toEqual([
    'of new5',
    debounce.delayMaxMs,
  ])
  expect(await store.journal('mail', 'expired', 0, 9)).toEqual([])
  expect(await take(20)).toEqual(['urgent', 'b9', 'a9', 'b1', 'a1', 'requeued', 'later'])
  expect(
    await write(
      { id: 'running', lease: 'L', receipt: 'r1', progress: 'again' },
      { id: 'running', lease: 'other', move: end() },
      { id: 'requeued', entries: [{ value: 'again', key: 'k' }] },
      { id: 'b1', lease: 'L', move: end() },
      { id: 'reporting', move: { to: 'reported' } },
      { id: 'failed', move: { to: 'retry' } },
      { id: 'cancelled', move: { to: 'delete' } },
    ),
  ).toEqual(['repeated', 'refused', 'repeated', 'applied', 'applied', 'applied', 'applied'])
  expect((await get('b1')).state).toBe('reporting')
  const reported = await get('reporting')
  expect(Math.round((reported.dueAtMs - reported.changedAtMs) / hourMs)).toBe(5)
  expect(await take(20)).toEqual(['failed'])
  await add({ id: 'cancelled' })
  expect(await store.output('mail', 'cancelled', 0, 9)).toEqual([])
}

async function expectOrderToGoOn({ store }: Side): Promise<void> {
  const { write, take } = callsOn(store, 'order')
  expect(await take(9)).toEqual([])
  await store.pause('order', false)
  expect(
    await write(
      { id: 'asleep', entries: [{ value: 'again', key: `step:${odd}` }] },
      { id: 'asleep', seen: 4, entries: [{ value: 'paid', key: 'new' }], move: { to: 'wake' } },
    ),
  ).toEqual(['repeated', 'applied'])
  expect(await take(9, true)).toEqual(['asleep', 'woken'])
  await write({
    id: 'asleep',
    lease: 'L',
    output: ['three'],
    move: { to: 'release', inMs: hourMs },
  })
  expect(await store.get('order', ['asleep'])).toMatchObject([
    { state: 'delayed', status: 'running', attempt: 2 },
  ])
  expect(await store.output('order', 'asleep', 0, 9)).toEqual(['one', odd, 'three'])
  expect(await store.journal('order', 'asleep', 3, 9)).toEqual([
    { value: 'null', key: '1' },
    { value: 'paid', key: 'new' },
  ])
}

/** The order and the limits that a writer relies on. */
async function expectWellFormedPages(side: Side, name: string): Promise<void> {
  const positions = new Map<string, number>()
  const sequences = new Set<number>()
  const faults: string[] = []
  let sequenceMax: number | undefined
  for await (const items of pagesOf(side, name)) {
    if (sequenceMax === undefined) expect(items.map(({ type }) => type)).toEqual(['name'])
    expect(items.length).toBeLessThanOrEqual(2_100)
    expect(JSON.stringify(items).length).toBeLessThan(9_000_000)
    for (const item of items) {
      if (item.type === 'name') sequenceMax = item.local.sequenceMax
      else if (item.type === 'job') {
        const { sequence } = item.local
        if (!(sequence >= 0 && sequence <= sequenceMax) || sequences.has(sequence))
          faults.push(`sequence of ${item.id}`)
        sequences.add(sequence)
        positions.set(`entry ${item.id}`, 0).set(`output ${item.id}`, 0)
      } else {
        const key = `${item.type} ${item.id}`
        if (positions.get(key) !== item.position - 1) faults.push(`${key} ${item.position}`)
        positions.set(key, item.position)
      }
    }
  }
  expect(faults).toEqual([])
}

export function stateCase(newSource: NewSide, newTarget: NewSide): void {
  test('jobs and runs in every state arrive whole, and go on as they would have', async () => {
    const [source, target] = [await newSource(), await newTarget()]
    await fillStates(source.store)
    await source.store.pauseFor('empty', hourMs)
    expect(await target.jobs.names()).toEqual([])
    const contents = await contentsOf(source)
    expect(Object.keys(contents).filter((key) => key.includes('expired'))).toEqual([])
    expect(Object.keys(contents).filter((key) => key.startsWith('mail job'))).toHaveLength(
      16 + oddIds.length,
    )
    expect(contents).toMatchObject({
      'empty name': { kind: 'job', isPaused: false },
      'order name': { kind: 'workflow', isPaused: true },
      'mail job running': { lease: 'L', receipt: 'r1', attempt: -3, uniqueKey: 'running', tags },
      'mail job reporting': { hasParent: true, retainMs: 5 * hourMs },
      'mail job debounced': { debounce: { key: odd } },
      'mail output failed 1': { expiresAtMs: contents['mail job failed'].dueAtMs },
      'order job asleep': { isPinned: true, dueAtMs: neverMs },
    })
    expect(contents['mail job replaced']).not.toHaveProperty('uniqueKey')

    await copy(source, target)
    expect(await contentsOf(target)).toEqual(contents)
    expect(await contentsOf(source)).toEqual(contents)
    expect(await target.store.names()).toEqual(await source.store.names())
    await source.store.exchange('mail', { writes: [], tends: true })
    expect(await readsOf(target)).toEqual(await readsOf(source))
    for (const side of [source, target]) {
      await expectMailToGoOn(side)
      await expectOrderToGoOn(side)
    }
  })
}

export function engineCases(newSide: NewSide): void {
  test('many jobs, large values and long journals arrive in bounded pages, while another namespace works', async () => {
    const [source, target, neighbour] = [await newSide(), await newSide(), await newSide()]
    await fillLarge(source.store)
    await neighbour.store.declare('large', 'job')
    const added: string[] = []
    await copy(source, target, () => {
      const id = `x${added.length}`
      added.push(id)
      return callsOn(neighbour.store, 'large').add({ id, entry: { value: id, key: '0:0' } })
    })
    const contents = await contentsOf(source)
    expect(Object.keys(contents)).toHaveLength(1 + (1 + 5_000) + (1 + 12) + 12 + (2_400 + 800))
    expect(await contentsOf(target)).toEqual(contents)
    for (const side of [source, target]) await expectWellFormedPages(side, 'large')

    const { add, take } = callsOn(target.store, 'large')
    await add({ id: 'later' })
    expect([...(await take(1_000)), ...(await take(1_000)), ...(await take(1_000))]).toEqual([
      ...['z', 'y', 'x'].flatMap((batch) => texts(800, batch)),
      'later',
    ])
    expect(await callsOn(neighbour.store, 'large').take(1_000)).toEqual(added)
    for (const id of added)
      expect(await neighbour.store.journal('large', id, 0, 9)).toEqual([{ value: id, key: '0:0' }])
  })

  test('an expired job in the target does not keep its id from a job that is moved', async () => {
    const [source, target] = [await newSide(), await newSide()]
    for (const { store } of [source, target]) await store.declare('mail', 'job')
    await callsOn(target.store, 'mail').run({ id: 'a', tags }, [
      { entries: [{ value: 'old' }], output: ['old'], move: end('failed', 0) },
    ])
    await callsOn(source.store, 'mail').add({ id: 'a', entry: { value: 'new' } })
    await copy(source, target)
    expect(await contentsOf(target)).toEqual(await contentsOf(source))
    expect(await callsOn(target.store, 'mail').take(9)).toEqual(['a'])
  })
}
