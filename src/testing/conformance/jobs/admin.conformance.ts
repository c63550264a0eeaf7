/**
 * Conformance of `JobAdmin`: announcements, leases and retention.
 */
import type { JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import { type JobMove, maintenanceBatchMax } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import type { EndStatus } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { adminJobCase, endMove, idsOf, type JobFixture, oddText } from './job-fixture.ts'

const status = 'completed'
const tags = { colour: 'red' }

/** Adds jobs and ends them in the order of their ids. */
async function addEnded(
  { store, name, add }: JobFixture,
  ids: readonly string[],
  as: EndStatus = status,
): Promise<void> {
  const move: JobMove = { to: 'end', inMs: 600_000, status: as, result: 'done' }
  for (let from = 0; from < ids.length; from += 200) {
    const some = ids.slice(from, from + 200)
    await add(...some)
    await store.exchange(name, { writes: some.map((id) => ({ id, move })) })
  }
}

async function trimAll(admin: JobAdmin, name: string, keep: number): Promise<void> {
  for (let round = 0; await admin.trim(name, status, keep); round += 1)
    check(round < 3, 'trim comes to an end')
}

const workerCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('keeps an announcement until it expires or is deleted', async (fixture, admin) => {
    const { name, another, passMs } = fixture
    const other = (await another()).admin as JobAdmin
    const announce = (id: string, text: string, ttlMs: number) =>
      admin.announce(`${name}.${id}`, name + text, ttlMs)
    const own = async () =>
      (await other.announcements()).filter(({ value }) => value.startsWith(name))
    const texts = async () => (await own()).map(({ value }) => value.slice(name.length)).sort()
    const long = '語'.repeat(200_000 - name.length)
    await announce('a', oddText, 600_000)
    await announce('A', long, 600_000)
    await announce('short', 'short', 20)
    await announce('never', 'never', 0)
    await passMs(300)
    checkEqual(await texts(), [oddText, long], 'those that have not expired')
    await announce('a', 'again', 600_000)
    const ages = (await own()).sort((one, two) => one.value.length - two.value.length)
    const [fresh = -1, old = -1] = ages.map(({ ageMs }) => ageMs)
    check(fresh >= 0 && old >= fresh + 250 && old < 60_000, `the ages are ${fresh} and ${old} ms`)
    await announce('A', '', 0)
    checkEqual(await texts(), ['again'], 'replaced and deleted')
    await announce('a', 'brief', 20)
    await passMs(60)
    checkEqual(await texts(), [], 'the last time to live counts')
  }),
  adminJobCase('lists the leases that have not expired', async (fixture, admin) => {
    const { name, add, addLeased, take, write, passMs } = fixture
    checkEqual(await admin.leases(name, true), [], 'without jobs')
    await addLeased({ id: 'asleep' }, true)
    await write({ id: 'asleep', lease: 'L', move: { to: 'release', inMs: 600_000 } })
    await addLeased({ id: 'a' })
    await write({ id: 'a', lease: 'L', progress: oddText, attempt: 4, status: 'compensating' })
    await add('b', 'crashed', 'waiting')
    await take(1, { lease: 'M' })
    await take(1, { ttlMs: 20 })
    await passMs(60)
    for (const withProgress of [false, true]) {
      const leases = await admin.leases(name, withProgress)
      checkEqual(
        leases.map(({ id, lease, attempt, progress }) => [id, lease, attempt, progress]).sort(),
        [
          ['a', 'L', 4, withProgress ? oddText : undefined],
          ['b', 'M', 1, undefined],
        ],
        withProgress ? 'with progress' : 'without progress',
      )
    }
  }),
]

const trimCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('trims a status to its newest jobs', async (fixture, admin) => {
    const { store, name, add, get, maintain, write, listIds, passMs } = fixture
    await add({ id: 'child', hasParent: true }, { id: 'z', tags, entry: { value: 'v' } }, 'open')
    await write({ id: 'child', move: endMove() })
    await write({ id: 'z', move: endMove() })
    await addEnded(fixture, ['failure'], 'failed')
    await passMs(20)
    await addEnded(fixture, ['B', 'a', 'b', 'ä'])
    await trimAll(admin, name, 6)
    checkEqual((await listIds({ status })).length, 6, 'at the limit')
    await trimAll(admin, name, 3)
    checkEqual(await listIds({ status }), ['child', 'a', 'b', 'ä'], 'above the limit')
    checkEqual(
      [await get('z'), await store.journal(name, 'z', 0, 9), await listIds({ status, tags })],
      [undefined, [], []],
      'a trimmed job',
    )
    await trimAll(admin, name, 0)
    await maintain()
    const { statuses } = await store.counts(name)
    checkEqual([statuses.completed, statuses.failed, statuses.waiting], [1, 1, 1], 'what is left')
    checkEqual((await get('child'))?.state, 'reporting', 'a job whose parent may not know')
    checkEqual(await add('z'), [{ outcome: 'added' }], 'the id of a trimmed job')
  }),
  adminJobCase(
    'trims in bounded steps, also while expired jobs are kept',
    async (fixture, admin) => {
      const { store, name, listIds } = fixture
      const ids = Array.from({ length: maintenanceBatchMax + 12 }, (_, at) => `${10_000 + at}`)
      await addEnded(fixture, ids)
      await admin.keepExpired(name)
      check(await admin.trim(name, status, 2), 'more is left')
      check((await listIds({ status, limit: 1_000 })).length >= 12, 'one call is bounded')
      await trimAll(admin, name, 2)
      checkEqual(await listIds({ status, limit: 1_000 }), ids.slice(-2), 'the newest')
      checkEqual((await store.get(name, ids.slice(0, 5), true)).length, 5, 'trimmed jobs are kept')
    },
  ),
  adminJobCase('does not count expired jobs among the newest', async (fixture, admin) => {
    const { name, add, write, listIds, passMs } = fixture
    await addEnded(fixture, ['a', 'b', 'c'])
    await admin.keepExpired(name)
    await add('d')
    await write({ id: 'd', move: endMove(0) })
    await passMs(20)
    await trimAll(admin, name, 2)
    checkEqual(await listIds({ status }), ['b', 'c'], 'the newest')
  }),
]

const expiredCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('keeps an expired job for the reads that ask for it', async (fixture, admin) => {
    const { store, name, add, addLeased, get, maintain, write, listIds, passMs } = fixture
    await admin.keepExpired(name)
    await addLeased({ id: 'a', tags, entry: { value: 'v' } })
    await write({ id: 'a', lease: 'L', output: ['v'], move: endMove(0) })
    for (const when of ['before maintenance', 'after it', 'after more of it']) {
      await passMs(20)
      const [job] = await store.get(name, ['a', 'none'], true)
      checkEqual(
        [job?.state, job?.status, job?.input, job?.result, job?.tags],
        ['ended', status, 'of a', 'done', tags],
        `the job ${when}`,
      )
      checkEqual(await listIds({ status, includesExpired: true }), ['a'], `the list ${when}`)
      checkEqual(
        [
          [await get('a'), await write({ id: 'a', move: { to: 'retry' } })],
          [await listIds({ status }), await listIds({ status, tags })],
          [await store.journal(name, 'a', 0, 9), await fixture.output('a')],
        ],
        [
          [undefined, { outcome: 'absent' }],
          [[], []],
          [[], []],
        ],
        `other calls ${when}`,
      )
      const { nextInMs = Infinity } = await maintain()
      check(nextInMs > 1_000, `a kept job asks for maintenance in ${nextInMs} ms`)
      checkEqual((await store.counts(name)).statuses.completed ?? 0, 0, 'the count')
    }
    checkEqual(await add({ id: 'a', input: 'new' }), [{ outcome: 'added' }], 'its id is free')
    await maintain()
    checkEqual(
      [
        (await store.get(name, ['a'], true)).map(({ input, entries }) => [input, entries]),
        await listIds({ status, includesExpired: true }),
        await fixture.output('a'),
      ],
      [[['new', 0]], [], []],
      'the job in its place',
    )
  }),
  adminJobCase('lists expired and retained jobs in one order', async (fixture, admin) => {
    const { name, add, get, maintain, write, listIds, passMs } = fixture
    await admin.keepExpired(name)
    const ids = ['g', 'f', 'e', 'd', 'c', 'b', 'a']
    await add(...ids.map((id, at) => ({ id, group: `${at % 2}` })))
    for (const id of ids) {
      await write({ id, move: endMove('gecb'.includes(id) ? 0 : 600_000) })
      await passMs(5)
    }
    await maintain()
    const page = { status, includesExpired: true } as const
    checkEqual(await listIds(page), ids, 'oldest first')
    checkEqual(await listIds({ ...page, isNewestFirst: true }), [...ids].reverse(), 'newest first')
    checkEqual(await listIds({ ...page, group: '1' }), ['f', 'd', 'b'], 'one group')
    const fromMs = Number((await get('d'))?.changedAtMs)
    checkEqual(await listIds({ ...page, fromMs, limit: 1 }), ['d', 'c', 'b', 'a'], 'from a time')
    checkEqual(await listIds({ status }), ['f', 'd', 'a'], 'without expired jobs')
  }),
  adminJobCase('keeps no expired job of another name', async (fixture, admin) => {
    const { store, name, unique, add, maintain, write, listIds, passMs } = fixture
    const other = unique('jobs')
    await store.declare(other, 'job')
    await admin.keepExpired(other)
    await add('a')
    await write({ id: 'a', move: endMove(0) })
    await passMs(20)
    await maintain()
    checkEqual(
      [idsOf(await store.get(name, ['a'], true)), await listIds({ status, includesExpired: true })],
      [[], []],
      'after maintenance',
    )
  }),
]

export const adminCases: readonly ConformanceCase<JobStore>[] = [
  ...workerCases,
  ...trimCases,
  ...expiredCases,
]
