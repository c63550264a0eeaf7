/**
 * Conformance of a `JobStore` that has `admin`: unique keys.
 */
import type { AddResult, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import { checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { addInStatements, adminJobCase, endMove, type JobFixture, oddText } from './job-fixture.ts'

type Until = NonNullable<NewJob['unique']>['until']
type AddOne = (job: NewJob) => Promise<AddResult | undefined>

const defaults = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const keyed = (id: string, until: Until = 'ended', key = 'k'): NewJob => ({
  ...defaults,
  id,
  input: `of ${id}`,
  unique: { key, until },
})
const added = { outcome: 'added' } as const
const joined = (id: string): AddResult => ({ outcome: 'joined', id })

async function checkUntilEnded(fixture: JobFixture, add: AddOne): Promise<void> {
  const { get, take, write } = fixture
  const repeat = { ...keyed('b'), priority: 9, group: 'other', tags: { colour: 'red' } }
  checkEqual(await add({ ...keyed('a'), delayMs: 600_000 }), added, 'the first job')
  const first = await get('a')
  checkEqual(await add(repeat), joined('a'), 'while it is delayed')
  checkEqual([await get('a'), await get('b')], [first, undefined], 'the jobs after a repeat')
  await write({ id: 'a', from: ['delayed'], move: { to: 'promote' } })
  checkEqual(await add(repeat), joined('a'), 'while it waits')
  await take(1)
  checkEqual(await add(repeat), joined('a'), 'while it runs')
  await write({ id: 'a', lease: 'L', move: { to: 'release', inMs: 600_000 } })
  checkEqual(await add(repeat), joined('a'), 'between its attempts')
  await write({ id: 'a', move: endMove() })
  checkEqual([await add(repeat), await add(keyed('c'))], [added, joined('b')], 'after its end')
}

async function checkUntilStarted(fixture: JobFixture, add: AddOne): Promise<void> {
  const { take, write } = fixture
  const begin = (id: string) => add(keyed(id, 'started'))
  await add({ ...keyed('a', 'started'), delayMs: 600_000 })
  checkEqual(await begin('b'), joined('a'), 'while it is delayed')
  await write({ id: 'a', from: ['delayed'], move: { to: 'promote' } })
  checkEqual(await begin('b'), joined('a'), 'while it waits')
  await take(1)
  checkEqual(await add(keyed('b', 'ended')), joined('a'), 'the repeat decides `until`')
  checkEqual([await begin('b'), await begin('c')], [added, joined('b')], 'while it runs')
  await write({ id: 'a', lease: 'L', move: endMove() })
  await write({ id: 'a', move: { to: 'delete' } })
  checkEqual(await begin('c'), joined('b'), 'after the earlier job was deleted')
  await take(1)
  await write({ id: 'b', lease: 'L', attempt: 0, move: { to: 'release', inMs: 0 } })
  checkEqual(await begin('c'), added, 'while it waits for a second lease')
  await write({ id: 'c', move: endMove() })
  checkEqual(await begin('d'), added, 'after it has ended without a lease')
}

async function checkWithIds(fixture: JobFixture, add: AddOne): Promise<void> {
  const { write, passMs } = fixture
  const exists = (id: string) => ({ outcome: 'exists', input: `of ${id}`, meta: '{}' })
  await fixture.add('plain')
  checkEqual(await add(keyed('plain')), exists('plain'), 'a free key with an id that is taken')
  checkEqual(await add(keyed('a')), added, 'the key is still free')
  checkEqual(
    [await add(keyed('a')), await add(keyed('plain'))],
    [joined('a'), joined('a')],
    'the key is checked before the id',
  )
  await write({ id: 'a', move: endMove() })
  checkEqual(await add(keyed('a')), exists('a'), 'the id of the job that has ended')
  await write({ id: 'a', move: { to: 'retry' } })
  checkEqual(await add(keyed('b')), joined('a'), 'a refused job has not taken the key')
  await write({ id: 'a', move: endMove(20) })
  await passMs(60)
  checkEqual(
    [await add(keyed('a')), await add(keyed('b'))],
    [added, joined('a')],
    'the same id and key in place of an expired job',
  )
  await write({ id: 'a', move: endMove(20) })
  await passMs(60)
  await add(keyed('a', 'ended', 'other'))
  checkEqual(await add(keyed('b')), added, 'the id now has another key')
  await write({ id: 'b', move: endMove(20) })
  await passMs(60)
  await add({ ...defaults, id: 'b' })
  checkEqual(await add(keyed('c')), added, 'the id now has no key')
}

const checks = [
  ['joins the job of a unique key until it has ended', checkUntilEnded],
  ['joins the job of a unique key until it has started', checkUntilStarted],
  ['checks a unique key before the id', checkWithIds],
] as const

export const uniqueCases: readonly ConformanceCase<JobStore>[] = [
  ...checks.flatMap(([name, run]): ConformanceCase<JobStore>[] => [
    adminJobCase(name, (fixture) => run(fixture, async (job) => (await fixture.add(job))[0])),
    {
      ...adminJobCase(`${name}, through addIn`, (fixture) =>
        run(fixture, (job) => addInStatements(fixture, job)),
      ),
      skip: (store) =>
        store.admin && store.addIn ? undefined : 'the store has no admin or no addIn',
    },
  ]),
  adminJobCase('frees a unique key while its job is reporting', async ({ add, write }) => {
    await add({ ...keyed('a'), hasParent: true })
    await write({ id: 'a', move: endMove() })
    checkEqual(await add(keyed('b')), [added], 'the next job')
  }),
  adminJobCase('keeps a unique key with the last job that was added', async (fixture) => {
    const { add, take, maintain, write, passMs } = fixture
    await add(keyed('a'))
    await take(1)
    await write({ id: 'a', lease: 'L', move: endMove() })
    await write({ id: 'a', move: { to: 'retry' } })
    checkEqual(await add(keyed('b')), [joined('a')], 'after a retry')
    checkEqual(await add(keyed('b', 'started')), [added], 'a retried job has started')
    await write({ id: 'b', move: endMove() })
    checkEqual(await add(keyed('c')), [added], 'beside an earlier job that has not ended')
    const retried = await write({ id: 'b', move: { to: 'retry' } })
    checkEqual(
      [retried.outcome, await add(keyed('d'))],
      ['applied', [joined('c')]],
      'after the retry of an earlier job',
    )
    await write({ id: 'a', move: endMove(20) })
    await passMs(60)
    await maintain()
    checkEqual(await add(keyed('d')), [joined('c')], 'after an earlier job has expired')
    await write({ id: 'c', move: endMove() })
    await write({ id: 'c', move: { to: 'delete' } })
    checkEqual(await add(keyed('d')), [added], 'after the last job was deleted')
  }),
  adminJobCase('keeps unique keys apart by their bytes and by name', async (fixture) => {
    const { store, unique, add } = fixture
    const keys = ['k', 'K', 'k ', oddText, '語'.repeat(200)]
    const jobs = (prefix: string) => keys.map((key, at) => keyed(prefix + at, 'ended', key))
    const debounced = { id: 'd', delayMs: 600_000, debounce: { key: 'k', delayMaxMs: 900_000 } }
    checkEqual(await add(debounced, ...jobs('a')), Array(6).fill(added), 'different keys')
    checkEqual(
      await add('plain', ...jobs('b'), keyed('new', 'started', 'new'), { ...debounced, id: 'e' }),
      [added, ...keys.map((_, at) => joined(`a${at}`)), added, { outcome: 'debounced', id: 'd' }],
      'repeats among other jobs',
    )
    const other = unique('jobs')
    await store.declare(other, 'job')
    checkEqual(await store.add(other, [keyed('b0')]), [added], 'another name')
  }),
  adminJobCase('adds one of several concurrent jobs with a unique key', async (fixture) => {
    const { store, name, another, write, listIds } = fixture
    const stores = [store, await another(), await another()]
    for (const one of stores) await one.declare(name, 'job')
    for (let round = 0; round < 6; round += 1) {
      const until = round % 2 === 0 ? 'ended' : 'started'
      const results = await Promise.all(
        stores.map(async (one, at) => (await one.add(name, [keyed(`${round}.${at}`, until)]))[0]),
      )
      const winner = results.findIndex((result) => result?.outcome === 'added')
      const id = `${round}.${winner}`
      checkEqual(
        [results, await listIds({ status: 'waiting' })],
        [stores.map((_, at) => (at === winner ? added : joined(id))), [id]],
        `round ${round}`,
      )
      await write({ id, move: endMove() })
    }
  }),
]
