/**
 * Conformance of a `JobStore` that has `batch`: calls for several names, and the optional fields of an exchange. A store without
 * `batch` may ignore those fields, so it passes these cases.
 */
import {
  type Exchange,
  maintenanceBatchMax,
  takeLengthMax,
} from '../../../core/ports/jobs/job-exchange.ts'
import type {
  BatchExchangeResult,
  JobBatchStore,
  JobStore,
} from '../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { endMove, idsOf, type JobFixture, jobCase, oddText } from './job-fixture.ts'

const terms = { lease: 'L', ttlMs: 60_000, pins: false, after: '' }
const defaults = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }

const batchCase = (
  name: string,
  run: (fixture: JobFixture, batch: JobBatchStore) => Promise<void>,
): ConformanceCase<JobStore> =>
  jobCase(name, async (fixture) => fixture.store.batch && run(fixture, fixture.store.batch))

async function exchangeAll(
  batch: JobBatchStore,
  requests: readonly (readonly [name: string, exchange: Partial<Exchange>])[],
): Promise<readonly BatchExchangeResult[]> {
  const results = await batch.exchange(
    requests.map(([name, exchange]) => ({ name, exchange: { writes: [], ...exchange } })),
  )
  for (const result of results) if (result instanceof Error) throw result
  return results as readonly BatchExchangeResult[]
}

export const batchCases: readonly ConformanceCase<JobStore>[] = [
  batchCase('keeps the names of one call apart', async ({ store, name, unique }, batch) => {
    const other = unique('jobs')
    const paused = unique('jobs')
    for (const one of [other, paused]) await store.declare(one, 'job')
    await store.pause(paused, true)
    const job = (of: string, id: string) => ({ name: of, job: { ...defaults, id, input: of } })
    await batch.add([job(other, 'b')])
    checkEqual(
      await batch.add([job(name, 'b'), job(other, 'b'), job(paused, 'b'), job(name, 'a')]),
      [
        { outcome: 'added' },
        { outcome: 'exists', input: other, meta: '{}' },
        { outcome: 'added' },
        { outcome: 'added' },
      ],
      'the results of adding',
    )
    const take = { ...terms, limit: 5 }
    const taken = await exchangeAll(batch, [
      [paused, { take }],
      [other, { take: { ...take, lease: 'M', ttlMs: 30_000 }, tends: true }],
      [name, { take }],
    ])
    checkEqual(
      taken.map((one) => one.taken.map(({ id, input, lease }) => [id, input, lease])),
      [
        [],
        [['b', other, 'M']],
        [
          ['b', name, 'L'],
          ['a', name, 'L'],
        ],
      ],
      'the jobs of each name',
    )
    const end = (id: string) => ({ id, lease: 'L', move: endMove() })
    const countsRequest = { after: '', groupsMax: 5, waitingMax: 5 }
    const [ofOther, ofName] = await exchangeAll(batch, [
      [other, { writes: [end('b'), end('a')], tends: true, survey: countsRequest }],
      [name, { writes: [end('b'), end('a')], survey: countsRequest }],
    ])
    checkEqual(
      [ofOther, ofName].map((one) => [
        one?.written.map(({ outcome }) => outcome),
        one?.surveyed?.running,
      ]),
      [
        [['refused', 'absent'], 1],
        [['applied', 'applied'], 0],
      ],
      'the writes and surveys of each name',
    )
    check((ofOther?.nextInMs ?? Number.NaN) <= 30_000, 'the next due time is that of its name')
  }),
  batchCase('stops a take at its limit in bytes', async ({ name, add }, batch) => {
    const input = 'x'.repeat(takeLengthMax / 4)
    for (const id of 'abcde') await add({ id, input })
    const take = async () =>
      (await exchangeAll(batch, [[name, { take: { ...terms, limit: 9 } }]]))[0]
    const first = await take()
    const second = await take()
    checkEqual(
      [first, second].map((one) => [idsOf(one?.taken ?? []), one?.isTruncated === true]),
      [
        [['a', 'b', 'c', 'd'], true],
        [['e'], false],
      ],
      'the takes',
    )
  }),
  batchCase('spends no rate on a take that gets no bytes', async (fixture, batch) => {
    const { store, name, unique, add } = fixture
    const limited = unique('jobs')
    await store.declare(limited, 'job')
    await store.add(limited, [{ ...defaults, id: 'a' }])
    for (const id of 'abcde') await add({ id, input: 'x'.repeat(takeLengthMax / 4) })
    const take = { ...terms, gate: 0, rate: 'r', shares: [{ group: '', count: 1 }], rateMs: 1 }
    const countsRequest = { after: '', groupsMax: 1, waitingMax: 1 }
    const shares = [{ group: '', count: 5 }]
    const [, result] = await exchangeAll(batch, [
      [name, { take: { ...take, shares } }],
      [limited, { take, survey: countsRequest }],
    ])
    checkEqual(result?.surveyed?.gate, result?.taken.length, 'the gate moves only with a job')
  }),
  batchCase('does not count an attempt beyond countedAttemptsMax', async (fixture, batch) => {
    const { name, add, get, write } = fixture
    await add('a')
    const attempts: (number | undefined)[][] = []
    for (let round = 0; round < 3; round += 1) {
      const take = { ...terms, limit: 1, countedAttemptsMax: 1 }
      const [result] = await exchangeAll(batch, [[name, { take }]])
      attempts.push([result?.taken[0]?.attempt, (await get('a'))?.attempt])
      await write({ id: 'a', lease: 'L', move: { to: 'release', inMs: 0 } })
    }
    checkEqual(attempts.map(String), ['1,1', '2,1', '2,1'], 'as taken, and as stored')
  }),
  batchCase('requeues a job behind those of its priority, with its journal', async (fixture) => {
    const { store, name, add, addLeased, write, take } = fixture
    await addLeased({ id: 'a', priority: 1 })
    await add({ id: 'b', priority: 1 }, 'c')
    const entries = [{ value: 'one', key: 'k' }]
    await write({ id: 'a', lease: 'L', entries, move: { to: 'release', inMs: 0, requeue: true } })
    await add({ id: 'd', priority: 1 })
    checkEqual(idsOf(await take(9)), ['b', 'a', 'd', 'c'], 'the order')
    checkEqual(await store.journal(name, 'a', 0, 9), entries, 'the journal')
    checkEqual((await write({ id: 'a', entries })).outcome, 'repeated', 'a repeated key')
  }),
  batchCase('answers a probe as it answers a renewal', async ({ addLeased, write }) => {
    await addLeased({ id: 'a' })
    await write({ id: 'a', entries: [{ value: 'signal' }] })
    const probe = (id: string, lease: string) =>
      write({ id, lease, move: { to: 'renew', inMs: 60_000, isProbe: true } })
    const running = { state: 'running', status: 'running', entries: 1 }
    checkEqual(
      [await probe('a', 'L'), await probe('a', 'M'), await probe('b', 'L')],
      [
        { outcome: 'applied', ...running },
        { outcome: 'refused', ...running },
        { outcome: 'absent' },
      ],
      'the results',
    )
  }),
  batchCase('stores only the rate of an empty share', async ({ name, add }, batch) => {
    await add('a')
    const shares = [{ group: '', count: 0, rate: 'r' }]
    const take = { ...terms, gate: 0, shares, rateMs: 60_000 }
    const countsRequest = { after: '', groupsMax: 5, waitingMax: 5 }
    const [result] = await exchangeAll(batch, [[name, { take, survey: countsRequest }]])
    checkEqual(
      [result?.taken, result?.surveyed?.gate, result?.surveyed?.groups],
      [[], 1, [{ group: '', waiting: 1, running: 0, rate: 'r' }]],
      'the take and the survey',
    )
  }),
  batchCase('starts a job eagerly only if a take would lease it next', async (fixture, batch) => {
    const { store, name, get, take } = fixture
    if (batch.addAndTake === undefined) return
    async function start(id: string, more = {}, lease = {}): Promise<StoredJob | undefined> {
      const job = { ...defaults, id, input: oddText, group: 'g', priority: 3, ...more }
      const result = await batch.addAndTake?.({ name, job }, { ...terms, ...lease })
      return (result as { taken?: StoredJob }).taken
    }
    const eager = await start('a')
    check(eager, 'an idle name leases the job')
    checkEqual({ ...eager, readyAtMs: 0 }, { ...(await get('a')), readyAtMs: 0 }, 'the leased job')
    checkEqual(await start('a'), undefined, 'an id that exists')
    const uncounted = await start('b', {}, { countedAttemptsMax: 0 })
    checkEqual([uncounted?.attempt, (await get('b'))?.attempt], [1, 0], 'an uncounted attempt')
    checkEqual(await start('c', { delayMs: 600_000 }), undefined, 'a delayed job')
    await store.pause(name, true)
    checkEqual(await start('d'), undefined, 'a job of a paused name')
    await store.pause(name, false)
    checkEqual(await start('e'), undefined, 'a job behind another')
    checkEqual(idsOf(await take(5)), ['d', 'e'], 'the jobs that were left waiting')
    await store.pauseFor?.(name, 600_000)
    if (store.pauseFor) checkEqual(await start('f'), undefined, 'a job in a timed pause')
  }),
  batchCase('says when due jobs are left', async ({ add, maintain, passMs }) => {
    await add(
      ...Array.from({ length: maintenanceBatchMax }, (_, id) => ({ id: `${id}`, delayMs: 1 })),
    )
    await add({ id: 'last', delayMs: 1 }, { id: 'later', delayMs: 600_000 })
    await passMs(20)
    const left = [await maintain(), await maintain()].map(({ hasMoreDue }) => hasMoreDue === true)
    checkEqual(left, [true, false], 'hasMoreDue')
  }),
]
