/**
 * Conformance of a `JobStore` that has `admin`: absolute due times, `reschedule`, and what a job tells of its earlier attempts.
 */
import type { JobMove, JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { adminJobCase, endMove, idsOf, oddText } from './job-fixture.ts'

type Change = Omit<Extract<JobMove, { to: 'reschedule' }>, 'to'>

const reschedule = (id: string, change: Change): JobWrite => ({
  id,
  from: ['delayed', 'waiting'],
  move: { to: 'reschedule', ...change },
})
const farMs = 4_000_000_000_123

const rescheduleCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('reschedules a job between delayed and waiting', async (fixture) => {
    const { store, name, add, get, take, write, listIds, passMs } = fixture
    const tags = { colour: 'red' }
    await add({ id: 'a', tags, priority: 3, group: 'g' })
    const first = await get('a')
    check(first, 'the job exists')
    const places = async () => [
      ...(await listIds({ status: 'delayed' })).map(() => 'delayed'),
      ...(await listIds({ status: 'delayed', tags })).map(() => 'delayed by tag'),
      ...(await listIds({ status: 'waiting' })).map(() => 'waiting'),
      ...(await listIds({ status: 'waiting', tags })).map(() => 'waiting by tag'),
    ]
    await passMs(20)
    checkEqual(
      await write(reschedule('a', { atMs: farMs })),
      { outcome: 'applied', state: 'delayed', status: 'delayed', entries: 0 },
      'to a time in the future',
    )
    const changedAtMs = Number((await get('a'))?.changedAtMs)
    check(changedAtMs > first.changedAtMs, 'the status has changed')
    checkEqual(
      [await get('a'), await places(), await take(1), (await store.counts(name)).ready],
      [
        { ...first, state: 'delayed', status: 'delayed', changedAtMs, dueAtMs: farMs },
        ['delayed', 'delayed by tag'],
        [],
        0,
      ],
      'the delayed job',
    )
    for (const change of [{ inMs: 0 }, { atMs: 1_000 }]) {
      await write(reschedule('a', { inMs: 600_000 }))
      const inMs = Number((await get('a'))?.dueAtMs) - changedAtMs
      check(inMs >= 600_000 && inMs < 660_000, `due in ${inMs} ms`)
      await write(reschedule('a', change))
      const job = await get('a')
      checkEqual(
        [job?.state, await places(), Number(job?.dueAtMs) >= changedAtMs],
        ['waiting', ['waiting', 'waiting by tag'], true],
        `after ${JSON.stringify(change)}`,
      )
    }
    await write(reschedule('a', { inMs: 30 }))
    await passMs(70)
    checkEqual(idsOf(await take(5)), ['a'], 'taken when it is due')
  }),
  adminJobCase('reschedules only what is given', async ({ add, get, write, passMs }) => {
    await add('waiting', { id: 'delayed', delayMs: 600_000 })
    await passMs(20)
    for (const id of ['waiting', 'delayed']) {
      let expected = await get(id)
      for (const change of [{}, { priority: 7 }, { input: oddText, meta: '{"v":2}' }]) {
        expected = expected && { ...expected, ...change }
        const { outcome } = await write(reschedule(id, change))
        checkEqual([outcome, await get(id)], ['applied', expected], `the ${id} job`)
      }
      await write(reschedule(id, { input: '', meta: '', priority: 0 }))
      checkEqual(await get(id), { ...expected, input: '', meta: '', priority: 0 }, 'empty values')
    }
  }),
  adminJobCase('keeps the number of a rescheduled job', async ({ add, take, write }) => {
    await add('a', { id: 'b', delayMs: 600_000 }, 'c', { id: 'd', priority: 5 }, 'e')
    await add({ id: 'f', priority: 1_000 }, { id: 'g', delayMs: 600_000 }, 'h')
    await write(reschedule('e', { priority: 5 }))
    await write(reschedule('c', { priority: 5 }))
    await write(reschedule('f', { priority: 0 }))
    await write(reschedule('g', { priority: 1_000 }))
    await write(reschedule('a', { inMs: 600_000 }))
    for (const id of ['g', 'b', 'a']) await write(reschedule(id, { inMs: 0 }))
    checkEqual(idsOf(await take(9)).join(''), 'gcdeabfh', 'the order')
  }),
  adminJobCase('refuses to reschedule a job that runs, sleeps or has ended', async (fixture) => {
    const { addLeased, get, write } = fixture
    await addLeased({ id: 'running' })
    await addLeased({ id: 'asleep' }, true)
    await write({ id: 'asleep', lease: 'L', move: { to: 'release', inMs: 600_000 } })
    await addLeased({ id: 'ended' })
    await write({ id: 'ended', lease: 'L', move: endMove() })
    const change = { inMs: 0, priority: 9, input: 'new', meta: 'new' }
    for (const id of ['running', 'asleep', 'ended']) {
      const before = await get(id)
      const { outcome } = await write(reschedule(id, change))
      checkEqual([outcome, await get(id)], ['refused', before], `the ${id} job`)
    }
    checkEqual(await write(reschedule('none', change)), { outcome: 'absent' }, 'no job')
  }),
  adminJobCase('keeps a debounce key until the job is rescheduled to now', async (fixture) => {
    const { add, write } = fixture
    const debounced = { delayMs: 600_000, debounce: { key: 'k', delayMaxMs: 900_000 } }
    const begin = async (id: string) => (await add({ ...debounced, id }))[0]
    await begin('a')
    await write(reschedule('a', { inMs: 700_000, priority: 1 }))
    checkEqual(await begin('b'), { outcome: 'debounced', id: 'a' }, 'while it stays delayed')
    await write(reschedule('a', { inMs: 0 }))
    await write(reschedule('a', { inMs: 700_000 }))
    checkEqual(await begin('b'), { outcome: 'added' }, 'once it has been waiting')
    await write(reschedule('a', { inMs: 0 }))
    checkEqual(await begin('c'), { outcome: 'debounced', id: 'b' }, 'the next job keeps the key')
  }),
  adminJobCase('gives hints of a rescheduled job, or asks to poll', async (fixture) => {
    const { name, another, add, write, passMs } = fixture
    const other = await another()
    await other.declare(name, 'job')
    await add({ id: 'a', delayMs: 600_000 })
    const heard = new Set<string>()
    const stops = (['ready', 'changed'] as const).map((hint) =>
      other.watch(name, hint, () => heard.add(hint)),
    )
    await passMs(300)
    heard.clear()
    for (let round = 0; round < 50 && heard.size < 2 && other.pollMs > 1_000; round += 1) {
      await write(reschedule('a', { inMs: 500_000 }))
      await passMs(100)
    }
    for (const stop of stops) stop()
    check(heard.size === 2 || other.pollMs <= 1_000, `heard only ${[...heard]}`)
  }),
]

export const schedulingCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('adds a job that is due at a given time', async ({ add, get, take }) => {
    await add(
      { id: 'future', dueAtMs: farMs, delayMs: 0 },
      { id: 'past', dueAtMs: 1_000, delayMs: 600_000 },
      { id: 'zero', dueAtMs: 0, delayMs: 600_000 },
    )
    const future = await get('future')
    const past = await get('past')
    checkEqual(
      [future?.state, future?.status, future?.dueAtMs],
      ['delayed', 'delayed', farMs],
      'a time in the future',
    )
    checkEqual(
      [past?.state, past?.status, past?.dueAtMs],
      ['waiting', 'waiting', past?.createdAtMs],
      'a time that has passed',
    )
    checkEqual(idsOf(await take(5)), ['past', 'zero'], 'taken')
  }),
  ...rescheduleCases,
  adminJobCase('tells since when a leased job was ready', async (fixture) => {
    const { add, get, take, write, passMs } = fixture
    await add('a', { id: 'b', delayMs: 20 })
    const due = [(await get('a'))?.dueAtMs, (await get('b'))?.dueAtMs]
    await passMs(60)
    checkEqual(
      (await take(2)).map(({ readyAtMs }) => readyAtMs),
      due,
      'a waiting and a delayed job',
    )
    await write({ id: 'a', lease: 'L', move: { to: 'release', inMs: 20 } })
    const released = await get('a')
    await passMs(60)
    checkEqual((await take(1))[0]?.readyAtMs, released?.dueAtMs, 'a second attempt')
    checkEqual((await get('a'))?.readyAtMs, undefined, 'a job that is only read')
  }),
  adminJobCase('returns the last receipt, or the lease that has expired', async (fixture) => {
    const { add, get, take, maintain, write, passMs } = fixture
    await add('a')
    checkEqual((await take(1))[0]?.receipt, undefined, 'a new job')
    await write({ id: 'a', lease: 'L', receipt: 'L.1', move: { to: 'release', inMs: 0 } })
    checkEqual((await get('a'))?.receipt, 'L.1', 'after a write')
    checkEqual((await take(1, { lease: 'M', ttlMs: 20 }))[0]?.receipt, 'L.1', 'in the next take')
    await passMs(60)
    await maintain()
    const job = await get('a')
    checkEqual([job?.receipt, job?.lease], ['M', undefined], 'after the lease has expired')
    checkEqual((await take(1, { lease: 'N', ttlMs: 20 }))[0]?.receipt, 'M', 'in the next take')
    await passMs(60)
    checkEqual((await take(1, { lease: 'O' }))[0]?.receipt, 'N', 'in the call that ends the lease')
    await write({ id: 'a', lease: 'O', receipt: 'O.1', move: { to: 'release', inMs: 20 } })
    await passMs(60)
    checkEqual((await take(1))[0]?.receipt, 'O.1', 'after a delay')
  }),
  adminJobCase('stores any signed 32-bit attempt', async ({ addLeased, get, take, write }) => {
    await addLeased({ id: 'a' })
    for (const attempt of [-1, -2_147_483_648, -1_000_000_007, 2_147_483_646]) {
      await write({ id: 'a', lease: 'L', attempt, move: { to: 'release', inMs: 0 } })
      checkEqual(
        [(await get('a'))?.attempt, (await take(1))[0]?.attempt, (await get('a'))?.attempt],
        [attempt, attempt + 1, attempt + 1],
        `from ${attempt}`,
      )
    }
  }),
]
