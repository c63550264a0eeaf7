/**
 * Conformance of a `JobStore`: taking jobs in a fair order, limits, reads and notifications.
 */

import type { Share, SurveyResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { adminCases } from './admin.conformance.ts'
import { batchCases } from './batches.conformance.ts'
import { historyCases } from './history.conformance.ts'
import { endMove, idsOf, jobCase } from './job-fixture.ts'
import { keepsLaterCases, outputCases } from './output.conformance.ts'
import { schedulingCases } from './scheduling.conformance.ts'
import { searchCases } from './search.conformance.ts'
import { tagCases } from './tags.conformance.ts'
import { uniqueCases } from './unique.conformance.ts'
import { addCases, writeCases } from './writes.conformance.ts'

const grouped = (...ids: string[]) => ids.map((id) => ({ id, group: id.slice(0, -1) }))

const takeCases: readonly ConformanceCase<JobStore>[] = [
  jobCase('takes by priority, then in the order added', async ({ add, take }) => {
    await add('z', { id: 'y', priority: 1_000 }, 'x')
    await add({ id: 'w', priority: 1 }, { id: 'v', priority: 1_000 })
    checkEqual(
      [idsOf(await take(3)), idsOf(await take(9))],
      [
        ['y', 'v', 'w'],
        ['z', 'x'],
      ],
      'the order',
    )
  }),
  jobCase('takes groups round-robin, in the order of their bytes', async ({ add, take }) => {
    await add(...grouped('a1', 'a2', 'a3', 'a4', 'a5', '1', '2', 'B1', 'B2', 'ä1'))
    checkEqual(idsOf(await take(2, { after: 'B' })), ['a1', 'ä1'], 'after a group')
    checkEqual(idsOf(await take(1, { after: 'ä' })), ['1'], 'from the first group at the end')
    checkEqual(idsOf(await take(5, { after: '' })), ['B1', 'a2', '2', 'B2', 'a3'], 'equal parts')
    checkEqual(idsOf(await take(5, { after: 'a' })), ['a4', 'a5'], 'the same group again')
  }),
  jobCase('gives each job to one of several workers', async ({ store, name, add, another }) => {
    await add(...Array.from({ length: 200 }, (_, id) => ({ id: `${id}`, group: `${id % 3}` })))
    const ids: string[] = []
    await Promise.all(
      [store, await another(), await another()].map(async (one, worker) => {
        await one.declare(name, 'job')
        for (let round = 0; ids.length < 200 && round < 500; round += 1) {
          const take = {
            lease: `${worker}.${round}`,
            ttlMs: 60_000,
            pins: false,
            after: '',
            limit: 7,
          }
          ids.push(...idsOf((await one.exchange(name, { writes: [], take })).taken))
        }
      }),
    )
    checkEqual([ids.length, new Set(ids).size], [200, 200], 'taken')
  }),
  jobCase(
    'takes a delayed job when it is due, and says when that is',
    async ({ add, get, take, maintain, write, passMs }) => {
      checkEqual((await maintain()).nextInMs, undefined, 'nothing is due')
      await add({ id: 'late', delayMs: 3_153_600_000_000 }, { id: 'a', delayMs: 1_500 })
      const { nextInMs = -1 } = await maintain()
      check(nextInMs >= 0 && nextInMs <= 1_500, `due in ${nextInMs} ms`)
      await passMs(nextInMs + 30)
      const [job] = await take(5)
      check(
        job?.id === 'a' && Number(job.startedAtMs) >= job.createdAtMs + 1_500,
        'taken after its delay',
      )
      await write({ id: 'a', lease: 'L', move: { to: 'release', inMs: 60_000 } })
      checkEqual(
        [await take(5), (await get('a'))?.status, (await get('a'))?.startedAtMs],
        [[], 'delayed', job.startedAtMs],
        'released',
      )
    },
  ),
  jobCase('takes nothing while the name is paused', async ({ store, name, add, take }) => {
    await add('a')
    await store.pause(name, true)
    const { surveyed: groupCounts } = await store.exchange(name, {
      writes: [],
      survey: { after: '', groupsMax: 5, waitingMax: 5 },
    })
    checkEqual(
      [await take(1), groupCounts, (await store.counts(name)).isPaused],
      [[], undefined, true],
      'paused',
    )
    await store.pause(name, false)
    checkEqual(idsOf(await take(1)), ['a'], 'resumed')
  }),
  jobCase(
    'takes shares only through the gate of the last survey',
    async ({ store, name, add, maintain, passMs }) => {
      await add(...grouped('a1', 'a2', 'a3', 'a4', 'b1', 'b2', '1'))
      const countsRequest = { after: 'a', groupsMax: 5, waitingMax: 3 }
      const pass = (limiterVersion: number, lease: string, shares: Share[], rate: string) =>
        store.exchange(name, {
          writes: [],
          survey: countsRequest,
          take: {
            lease,
            ttlMs: 60_000,
            pins: false,
            gate: limiterVersion,
            shares,
            rate,
            rateMs: 1_000,
          },
        })
      const shown = ({ groups }: SurveyResult) =>
        groups.map(({ group, waiting, running, rate }) => [group, waiting, running, rate])
      const first = (await store.exchange(name, { writes: [], survey: countsRequest }))
        .surveyed as SurveyResult
      checkEqual(
        shown(first),
        [
          ['b', 2, 0, undefined],
          ['', 1, 0, undefined],
          ['a', 3, 0, undefined],
        ],
        'the groups',
      )
      const passed = await pass(
        first.gate,
        'L',
        [
          { group: 'b', count: 1, rate: 'of b' },
          { group: 'a', count: 2 },
        ],
        'whole',
      )
      const late = await pass(first.gate, 'M', [{ group: 'b', count: 1, rate: 'late' }], 'late')
      checkEqual([idsOf(passed.taken), late.taken], [['b1', 'a1', 'a2'], []], 'taken')
      const next = late.surveyed as SurveyResult
      checkEqual(
        [next.running, next.rate, next.gate === passed.surveyed?.gate],
        [3, 'whole', true],
        'the name',
      )
      checkEqual(
        shown(next),
        [
          ['b', 1, 1, 'of b'],
          ['', 1, 0, undefined],
          ['a', 2, 2, undefined],
        ],
        'the groups then',
      )
      await passMs(1_050)
      await maintain()
      checkEqual(
        (await store.exchange(name, { writes: [], survey: countsRequest })).surveyed?.groups[0]
          ?.rate,
        undefined,
        'an expired rate',
      )
    },
  ),
]

const readCases: readonly ConformanceCase<JobStore>[] = [
  jobCase(
    'lists by status, group and time, in both directions',
    async ({ add, get, take, listIds, passMs }) => {
      await add(...grouped('b1', 'a2', 'B1', 'a1'), { id: 'later', delayMs: 60_000 })
      await passMs(20)
      await add(...grouped('a0'))
      const changedAtMs = Number((await get('a0'))?.changedAtMs)
      const status = 'waiting'
      checkEqual(await listIds({ status }), ['B1', 'a1', 'a2', 'b1', 'a0'], 'oldest first')
      checkEqual(
        await listIds({ status, isNewestFirst: true }),
        ['a0', 'b1', 'a2', 'a1', 'B1'],
        'newest first',
      )
      checkEqual(await listIds({ status, group: 'a', limit: 1 }), ['a1', 'a2', 'a0'], 'one group')
      for (const isNewestFirst of [false, true]) {
        checkEqual(
          await listIds({ status, isNewestFirst, fromMs: changedAtMs, toMs: changedAtMs }),
          ['a0'],
          'one moment',
        )
        checkEqual(
          (await listIds({ status, isNewestFirst, toMs: changedAtMs - 1 })).length,
          4,
          'before it',
        )
      }
      await take(1)
      checkEqual(
        [await listIds({ status: 'running' }), await listIds({ status: 'delayed' })],
        [['B1'], ['later']],
        'other statuses',
      )
    },
  ),
  jobCase(
    'counts statuses, and the jobs that need a worker',
    async ({ store, name, add, addLeased, take, maintain, write, passMs }) => {
      await addLeased({ id: 'asleep' }, true)
      await write({ id: 'asleep', lease: 'L', move: { to: 'release', inMs: neverMs } })
      await addLeased({ id: 'done' })
      await write({ id: 'done', lease: 'L', move: endMove(100) })
      await addLeased({ id: 'held' })
      await add('crashed')
      await take(1, { ttlMs: 50 })
      await add('waiting', { id: 'due', delayMs: 50 }, { id: 'delayed', delayMs: 60_000 })
      await passMs(150)
      const { ready, oldestMs, leased, statuses } = await store.counts(name)
      checkEqual(
        [ready, leased, statuses.running, statuses.delayed, statuses.waiting],
        [3, 1, 3, 2, 1],
        'before they are tended',
      )
      check(oldestMs >= 140 && oldestMs < 60_000, `the oldest has waited ${oldestMs} ms`)
      await maintain()
      const after = await store.counts(name)
      checkEqual(
        [after.ready, after.statuses.waiting, after.statuses.completed ?? 0],
        [3, 3, 0],
        'after it',
      )
    },
  ),
  jobCase(
    'gives hints to other clients, or asks them to poll',
    async ({ name, another, add, take, write, passMs }) => {
      const other = await another()
      await other.declare(name, 'job')
      const received = new Set<string>()
      const stops = (['ready', 'interrupted', 'changed'] as const).map((hint) =>
        other.watch(name, hint, () => received.add(hint)),
      )
      await passMs(300)
      received.clear()
      for (let round = 0; round < 50 && received.size < 3 && other.pollMs > 1_000; round += 1) {
        await add(`${round}`)
        await take(1)
        await write({ id: `${round}`, move: endMove() })
        await passMs(100)
      }
      for (const stop of stops) stop()
      check(received.size === 3 || other.pollMs <= 1_000, `heard only ${[...received]}`)
    },
  ),
]

export const jobStoreCases: readonly ConformanceCase<JobStore>[] = [
  ...addCases,
  ...writeCases,
  ...batchCases,
  ...takeCases,
  ...readCases,
  ...keepsLaterCases,
  ...outputCases,
  ...tagCases,
  ...uniqueCases,
  ...schedulingCases,
  ...adminCases,
  ...historyCases,
  ...searchCases,
]
