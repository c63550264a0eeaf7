/**
 * Conformance of a `JobStore` that has `search` or `pauseFor`.
 */
import type { JobSearch, StoredJobFilter } from '../../../core/ports/jobs/job-search.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { endMove, idsOf, type JobFixture, jobCase, oddText } from './job-fixture.ts'

async function checkSearch({ store, name, add, addLeased, write }: JobFixture): Promise<void> {
  const search = store.search as JobSearch
  const tags = { [oddText]: oddText, plan: 'a' }
  await addLeased({ id: 'a', tags })
  await addLeased({ id: 'expired', tags })
  await add({ id: 'b', tags, group: 'g' }, { id: 'c', tags: { plan: 'a' } }, 'd')
  await write({ id: 'a', lease: 'L', tags: { plan: 'A' }, move: endMove(3_600_000) })
  await write({ id: 'expired', lease: 'L', move: endMove(0) })
  const all: StoredJobFilter = { statuses: ['waiting', 'completed'], fromMs: 0, toMs: neverMs }
  const filters: [Partial<StoredJobFilter>, string][] = [
    [{}, 'dcba'],
    [{ statuses: ['completed'] }, 'a'],
    [{ group: 'g' }, 'b'],
    [{ tags }, 'b'],
    [{ tags: { plan: 'a' } }, 'cb'],
    [{ toMs: 1 }, ''],
  ]
  for (const [conditions, ids] of filters) {
    const page = { ...all, ...conditions, isNewestFirst: true, limit: 9 }
    const found = (await search.byCreation(name, page)).map(({ id }) => id).join('')
    checkEqual([found, await search.count(name, page)], [ids, ids.length], JSON.stringify(page))
  }
  for (const isNewestFirst of [true, false]) {
    const page = { ...all, isNewestFirst, limit: 2 }
    const [, start] = await search.byCreation(name, page)
    const ids = (await search.byCreation(name, { ...page, start })).map(({ id }) => id)
    checkEqual(ids, isNewestFirst ? ['c', 'b'] : ['b', 'c'], 'the page from the second job')
  }
}

async function checkTimedPause({ store, name, add, take }: JobFixture): Promise<void> {
  await add('a')
  await store.pauseFor?.(name, 3_600_000)
  await store.pauseFor?.(name, 0)
  checkEqual(await take(1), [], 'taken during the pause')
  const survey = { after: '', groupsMax: 1, waitingMax: 1 }
  const { surveyed, nextInMs = 0 } = await store.exchange(name, { writes: [], survey })
  check(!surveyed && nextInMs > 0 && nextInMs <= 3_600_000, 'a survey gives only the time left')
  const { isPaused, pausedUntilMs } = await store.counts(name)
  check(isPaused && pausedUntilMs, 'counts has the end of the pause')
  await store.pause(name, false)
  checkEqual(idsOf(await take(1)), ['a'], 'taken after a resume')
}

export const searchCases: readonly ConformanceCase<JobStore>[] = [
  {
    ...jobCase('counts the jobs of a filter, and sorts them by creation', checkSearch),
    skip: (store) => (store.search ? undefined : 'the store has no search'),
  },
  {
    ...jobCase('leases nothing during the longest timed pause', checkTimedPause),
    skip: (store) => (store.pauseFor ? undefined : 'the store has no timed pauses'),
  },
]
