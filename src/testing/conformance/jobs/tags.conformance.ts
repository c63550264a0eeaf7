/**
 * Conformance of a `JobStore` that has `output`: the tags of jobs, and listing by them.
 */
import type { JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, JobPage, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { JobTags, StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import {
  addInStatements,
  endMove,
  type JobFixture,
  oddText,
  optionalJobCase,
} from './job-fixture.ts'

const defaults = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const leased = { id: 'a', lease: 'L' } as const
const red = { colour: 'red' }
const blue = { colour: 'blue' }
const statuses: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
  'completed',
  'failed',
  'cancelled',
]

/** The status and id of every job that `list` finds by these tags. */
async function findByTags({ listIds }: JobFixture, tags: JobTags): Promise<readonly string[]> {
  const lists = statuses.map(async (status) =>
    (await listIds({ status, tags })).map((id) => `${status} ${id}`),
  )
  return (await Promise.all(lists)).flat()
}

/** What `add` and `addIn` have in common. */
async function checkAdding(
  fixture: JobFixture,
  add: (job: NewJob) => Promise<AddResult | undefined>,
): Promise<void> {
  const { get, take, write, passMs } = fixture
  const tagsOf = async (id: string) => (await get(id))?.tags
  await add({ ...defaults, id: 'a', tags: { ...red, [oddText]: oddText } })
  checkEqual((await add({ ...defaults, id: 'a', tags: blue }))?.outcome, 'exists', 'a repeat')
  checkEqual(
    [await tagsOf('a'), await findByTags(fixture, red), await findByTags(fixture, blue)],
    [{ ...red, [oddText]: oddText }, ['waiting a'], []],
    'the tags of the first job of an id',
  )
  for (const tags of [blue, undefined]) {
    await take(1)
    await write({ ...leased, move: endMove(20) })
    await passMs(60)
    await add({ ...defaults, id: 'a', tags })
    checkEqual(
      [await tagsOf('a'), await findByTags(fixture, red), await findByTags(fixture, blue)],
      [tags, [], tags ? ['waiting a'] : []],
      'the tags of a job that replaces an expired one',
    )
  }
  const debounced = { ...defaults, delayMs: 600_000, debounce: { key: 'k', delayMaxMs: 900_000 } }
  for (const [index, tags] of [red, blue, undefined, red, red].entries()) {
    await add({ ...debounced, id: `d${index}`, tags })
    checkEqual(
      [await tagsOf('d0'), await findByTags(fixture, red), await findByTags(fixture, blue)],
      [tags, tags === red ? ['delayed d0'] : [], tags === blue ? ['delayed d0'] : []],
      `the tags of a debounced job after call ${index}`,
    )
  }
}

const storingCases: readonly ConformanceCase<JobStore>[] = [
  optionalJobCase('returns the tags of a job wherever it returns the job', async (fixture) => {
    const { store, name, add, get, take } = fixture
    const tags = Object.fromEntries([
      ...[oddText, '0', '1', '__proto__', 'a.b', '$[0]'].map((key) => [key, key]),
      ['n'.repeat(50), 'v'.repeat(200)],
      ['語'.repeat(50), '語'.repeat(200)],
    ])
    const id = '語'.repeat(200)
    await add({ id, tags }, 'plain')
    checkEqual([(await get(id))?.tags, (await get('plain'))?.tags], [tags, undefined], 'get')
    const page = {
      status: 'waiting',
      fromMs: 0,
      toMs: 9e15,
      isNewestFirst: true,
      limit: 1,
    } as const
    const filters = [
      undefined,
      tags,
      ...Object.entries(tags).map((one) => Object.fromEntries([one])),
    ]
    for (const filter of filters) {
      const { jobs } = await store.list(name, { ...page, tags: filter, limit: 9 })
      const listed = jobs.find((job) => job.id === id)
      checkEqual([listed?.tags, jobs.length], [tags, filter ? 1 : 2], 'list')
    }
    const taken = await take(2)
    checkEqual([taken[0]?.tags, taken[1]?.tags], [tags, undefined], 'take')
  }),
  optionalJobCase('stores the tags of new, replacing and debounced jobs', (fixture) =>
    checkAdding(fixture, async (job) => (await fixture.add(job))[0]),
  ),
  {
    ...optionalJobCase('stores tags through addIn as through add', (fixture) =>
      checkAdding(fixture, (job) => addInStatements(fixture, job)),
    ),
    skip: (store) =>
      store.output && store.addIn ? undefined : 'the store has no tags or no addIn',
  },
  optionalJobCase('replaces all tags with a write that applies', async (fixture) => {
    const { store, name, addLeased, get, write } = fixture
    await addLeased({ id: 'a', entry: { value: '', key: 'k' } })
    const first = { ...leased, receipt: 'L.1', tags: { ...red, size: 'L' } }
    await write(first)
    await write({ ...leased, progress: 'half' })
    const outcomes: string[] = []
    const lost = { ...leased, tags: blue }
    const repeats = [{ receipt: 'L.1' }, { entries: [{ value: '', key: 'k' }] }]
    for (const change of [...repeats, { lease: 'M' }, { seen: 0 }])
      outcomes.push((await write({ ...lost, ...change })).outcome)
    checkEqual(
      [
        outcomes,
        (await get('a'))?.tags,
        await findByTags(fixture, red),
        await findByTags(fixture, blue),
      ],
      [['repeated', 'repeated', 'refused', 'behind'], first.tags, ['running a'], []],
      'after writes that do not apply',
    )
    await write({ ...leased, tags: { size: 'L', shape: 'round' } })
    checkEqual(
      [await findByTags(fixture, red), await findByTags(fixture, { size: 'L', shape: 'round' })],
      [[], ['running a']],
      'after a write that keeps one tag',
    )
    await write({ ...leased, tags: {} })
    checkEqual(
      [(await get('a'))?.tags, await findByTags(fixture, { size: 'L' })],
      [undefined, []],
      'after a write without any',
    )
    const writes = [
      { ...leased, tags: blue },
      { ...leased, tags: red },
      { ...leased, tags: blue, move: endMove() },
    ]
    await store.exchange(name, { writes })
    checkEqual(
      [(await get('a'))?.tags, await findByTags(fixture, red), await findByTags(fixture, blue)],
      [blue, [], ['completed a']],
      'after several writes in one call',
    )
  }),
  optionalJobCase('finds a job by its tags in every status', async (fixture) => {
    const { add, get, take, maintain, write, passMs } = fixture
    async function expectIn(status: StoredStatus, after: string): Promise<void> {
      checkEqual(
        [await findByTags(fixture, red), (await get('a'))?.tags],
        [[`${status} a`], red],
        after,
      )
    }
    async function expectAfter(change: JobWrite, status: StoredStatus): Promise<void> {
      await write(change)
      await expectIn(status, `after ${JSON.stringify(change)}`)
    }
    await add({ id: 'a', tags: red, delayMs: 600_000 })
    await expectIn('delayed', 'when it is added')
    await expectAfter({ id: 'a', from: ['delayed'], move: { to: 'promote' } }, 'waiting')
    await take(1, { ttlMs: 20 })
    await expectIn('running', 'when it is taken')
    await passMs(60)
    await maintain()
    await expectIn('waiting', 'when its lease has expired')
    await take(1)
    await expectAfter({ ...leased, move: { to: 'release', inMs: 20 } }, 'delayed')
    await passMs(60)
    await maintain()
    await expectIn('waiting', 'when it is due')
    await take(1)
    await expectAfter({ ...leased, move: { to: 'release', inMs: 0, requeue: true } }, 'waiting')
    await take(1, { pins: true })
    await expectAfter({ ...leased, clears: true, status: 'compensating' }, 'compensating')
    await expectAfter({ ...leased, status: 'parked', move: { to: 'release', inMs: 0 } }, 'parked')
    for (const status of ['failed', 'cancelled'] as const) {
      await expectAfter({ id: 'a', move: { to: 'end', inMs: 60_000, status, result: '' } }, status)
      await expectAfter({ id: 'a', move: { to: 'retry' } }, 'waiting')
    }
    await expectAfter({ id: 'a', move: endMove() }, 'completed')
  }),
  optionalJobCase('deletes the tags with their job', async (fixture) => {
    const { addLeased, get, maintain, write, passMs } = fixture
    for (const id of ['deleted', 'swept', 'replaced']) {
      await addLeased({ id, tags: red })
      await write({ id, lease: 'L', move: endMove(id === 'deleted' ? 60_000 : 20) })
      if (id === 'deleted') await write({ id, move: { to: 'delete' } })
      else await passMs(60)
      if (id === 'swept') await maintain()
      checkEqual(await findByTags(fixture, red), [], `the job that is ${id}`)
      await addLeased({ id })
      await write({ id, lease: 'L', move: endMove() })
      checkEqual(
        [(await get(id))?.tags, await findByTags(fixture, red)],
        [undefined, []],
        `the successor of the job that was ${id}`,
      )
    }
  }),
]

const listingCases: readonly ConformanceCase<JobStore>[] = [
  optionalJobCase('matches all tags of a filter, by their bytes', async (fixture) => {
    const { store, unique, add, listIds } = fixture
    const other = unique('jobs')
    await store.declare(other, 'job')
    await store.add(other, [{ ...defaults, id: 'other', tags: { k: 'a' } }])
    const distinct: readonly JobTags[] = [
      ...['a', 'A', 'a ', 'ä', 'ab', '%', '_', '1', '1.0', 'a:b', 'a=b'].map((k) => ({ k })),
      { K: 'a' },
      { 'k ': 'a' },
      { ka: 'b' },
      { 'k:a': 'b' },
      { 'k=a': 'b' },
      { a: 'k' },
    ]
    await add(...distinct.map((tags, id) => ({ id: `${id}`, tags })), 'plain')
    for (const [id, tags] of distinct.entries())
      checkEqual(await listIds({ status: 'waiting', tags }), [`${id}`], JSON.stringify(tags))
    await add(
      { id: 'x', tags: { ...red, size: 'L' } },
      { id: 'y', tags: { ...red, size: 'S', shape: 'round' } },
      { id: 'z', tags: { ...blue, size: 'S' } },
    )
    for (const [tags, ids] of [
      [red, 'x,y'],
      [{ size: 'S', ...red }, 'y'],
      [{ ...blue, size: 'L' }, ''],
      [{ ...red, weight: '1' }, ''],
      [{ colour: 'S' }, ''],
    ] as const)
      checkEqual(`${await listIds({ status: 'waiting', tags })}`, ids, JSON.stringify(tags))
  }),
  optionalJobCase('lists by tags with group and time, in both directions', async (fixture) => {
    const { add, get, take, write, listIds, passMs } = fixture
    // UTF-16 has the last two in the other order.
    const ids = ['B', 'a', 'b', 'ä', '\uffee', '😀']
    await add(
      ...ids.toReversed().map((id) => ({ id, tags: red, group: id === 'b' ? 'g' : '' })),
      ...Array.from({ length: 20 }, (_, id) => ({ id: `other ${id}`, tags: blue })),
    )
    await passMs(20)
    await add({ id: 'A', tags: red, group: 'g' })
    const changedAtMs = Number((await get('A'))?.changedAtMs)
    async function expectList(page: Partial<JobPage>, expected: readonly string[]): Promise<void> {
      for (const limit of [1, 2, 1_000]) {
        const query = { status: 'waiting', tags: red, limit, ...page } as const
        const newest = await listIds({ ...query, isNewestFirst: true })
        const claim = JSON.stringify(query)
        checkEqual([await listIds(query), newest.toReversed()], [expected, expected], claim)
      }
    }
    await expectList({}, [...ids, 'A'])
    await expectList({ group: 'g' }, ['b', 'A'])
    await expectList({ group: 'none' }, [])
    await expectList({ fromMs: changedAtMs, toMs: changedAtMs }, ['A'])
    await expectList({ toMs: changedAtMs - 1 }, ids)
    await expectList({ fromMs: changedAtMs + 1 }, [])
    await take(1, { after: 'g' })
    await passMs(20)
    await write({ id: '😀', lease: 'L', move: { to: 'release', inMs: 0 } })
    await expectList({}, [...ids.slice(0, -1), 'A', '😀'])
  }),
  optionalJobCase('lists rare and common tags among thousands of jobs', async (fixture) => {
    const { add, listIds, passMs } = fixture
    const all = Array.from({ length: 3_000 }, (_, index) => ({
      // Later jobs have lower ids.
      id: `${9 - Math.floor(index / 1_000)}-${1_000 + (index % 1_000)}`,
      group: `${index % 7}`,
      tags: {
        half: index < 1_500 ? 'first' : 'second',
        parity: `${index % 2}`,
        customer: `${index % 500}`,
      },
    }))
    for (let from = 0; from < all.length; from += 200) {
      await add(...all.slice(from, from + 200))
      await passMs(5)
    }
    const filters: readonly (Partial<JobPage> & { readonly tags: JobTags })[] = [
      { tags: { customer: '7' }, limit: 4 },
      { tags: { customer: '7', parity: '0' } },
      { tags: { half: 'second', customer: '8' } },
      { tags: { half: 'first' }, limit: 700 },
      { tags: { half: 'second', parity: '1' }, group: '3', limit: 50 },
    ]
    for (const filter of filters) {
      const wanted = Object.entries(filter.tags)
      const expected = all
        .filter(({ group }) => group === (filter.group ?? group))
        .filter(({ tags }) => wanted.every(([key, value]) => (tags as JobTags)[key] === value))
        .map(({ id }) => id)
      for (const isNewestFirst of [false, true]) {
        const ids = await listIds({ status: 'waiting', isNewestFirst, ...filter })
        const claim = JSON.stringify({ isNewestFirst, ...filter })
        checkEqual(isNewestFirst ? ids.toReversed() : ids, expected, claim)
      }
    }
  }),
]

export const tagCases: readonly ConformanceCase<JobStore>[] = [...storingCases, ...listingCases]
