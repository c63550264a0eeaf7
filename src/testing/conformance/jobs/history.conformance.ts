/**
 * Conformance of the history in `JobAdmin`.
 */
import type { JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import {
  type BucketWidthMs,
  bucketKeptMs,
  bucketWidthsMs,
  type HistoryBucket,
  minuteMs,
  quarterHourMs,
} from '../../../core/ports/jobs/job-history.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { adminJobCase, type JobFixture, oddText } from './job-fixture.ts'

const bucket = (
  name: string,
  widthMs: BucketWidthMs,
  startMs: number,
  times = 1,
  waitMaxMs = 7,
): HistoryBucket => ({
  name,
  widthMs,
  startMs,
  started: times,
  completed: 2 * times,
  failed: 3 * times,
  cancelled: 4 * times,
  failedAttempts: 5 * times,
  waitSumMs: 1_234_567_890_123 * times,
  waitMaxMs,
})

/** The start of the present quarter of an hour, by the store's clock. */
async function readStoreTime({ add, get }: JobFixture): Promise<number> {
  await add('clock')
  const nowMs = (await get('clock'))?.createdAtMs as number
  return nowMs - (nowMs % quarterHourMs)
}

const sorted = (buckets: readonly HistoryBucket[]): HistoryBucket[] =>
  buckets.toSorted((one, other) => one.startMs - other.startMs || (one.name < other.name ? -1 : 1))

export const historyCases: readonly ConformanceCase<JobStore>[] = [
  adminJobCase('adds to the history of each name, width and time', async (fixture, admin) => {
    const { name } = fixture
    const nowMs = await readStoreTime(fixture)
    const beforeMs = nowMs - minuteMs
    const others = [`${name}A`, `${name}a`, `${name}a `, name + oddText]
    const ofOthers = others.map((other) => bucket(other, minuteMs, nowMs))
    await admin.addHistory([
      bucket(name, minuteMs, nowMs, 1, 10),
      bucket(name, minuteMs, beforeMs, 1, 10),
      bucket(name, quarterHourMs, nowMs, 4),
      ...ofOthers,
    ])
    const other = (await fixture.another()).admin as JobAdmin
    await other.addHistory([
      bucket(name, minuteMs, nowMs, 2, 9),
      bucket(name, minuteMs, beforeMs, 0, 11),
    ])
    const before = bucket(name, minuteMs, beforeMs, 1, 11)
    const now = bucket(name, minuteMs, nowMs, 3, 10)
    const range = { widthMs: minuteMs, fromMs: beforeMs, toMs: nowMs } as const
    const read = async (changes: object) => sorted(await admin.history({ ...range, ...changes }))
    checkEqual(await read({ name }), [before, now], 'sums, and the greater maximum')
    checkEqual(await read({ name, fromMs: nowMs }), [now], 'from a time')
    checkEqual(await read({ name, toMs: beforeMs }), [before], 'up to a time')
    checkEqual(
      await read({ name, widthMs: quarterHourMs, fromMs: nowMs }),
      [bucket(name, quarterHourMs, nowMs, 4)],
      'the other width',
    )
    checkEqual(
      (await read({})).filter((one) => one.name.startsWith(name)),
      sorted([before, now, ...ofOthers]),
      'all names',
    )
  }),

  adminJobCase('deletes old history in passing', async (fixture, admin) => {
    const { name } = fixture
    const nowMs = await readStoreTime(fixture)
    for (const widthMs of bucketWidthsMs) {
      const fromMs = nowMs - bucketKeptMs(widthMs) - quarterHourMs
      const kept = bucket(name, widthMs, fromMs + 4 * quarterHourMs)
      await admin.addHistory([bucket(name, widthMs, fromMs), kept])
      await admin.addHistory([bucket(`${name}.other`, widthMs, nowMs)])
      checkEqual(
        await admin.history({ name, widthMs, fromMs, toMs: nowMs }),
        [kept],
        'what is kept',
      )
    }
  }),

  adminJobCase('adds history from many callers in any order', async (fixture, admin) => {
    const nowMs = await readStoreTime(fixture)
    const oldMs = nowMs - bucketKeptMs(minuteMs) - quarterHourMs
    const names = Array.from({ length: 20 }, (_, index) => `${fixture.name}.${index}`)
    const at = (startMs: number, times = 1) =>
      names.map((name) => bucket(name, minuteMs, startMs, times))
    const buckets = [...at(nowMs), ...at(oldMs)]
    const admins = [admin, (await fixture.another()).admin as JobAdmin]
    const callers = [...admins, ...admins, ...admins].map(async (caller, index) => {
      for (let round = 0; round < 5; round += 1)
        await caller.addHistory(index % 2 === 0 ? buckets : buckets.toReversed())
    })
    await Promise.all(callers)
    const stored = await admin.history({ widthMs: minuteMs, fromMs: nowMs, toMs: nowMs })
    const own = stored.filter(({ name }) => names.includes(name))
    checkEqual(sorted(own), sorted(at(nowMs, 30)), 'every call counts once')
  }),
]
