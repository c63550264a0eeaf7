/**
 * Record cases for due times. A due record is leased to one taker, and becomes due again if that taker dies.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { StoredRecord } from '../../../core/ports/record-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import { creation, mustPut, type RecordCase, shortMs, withoutDue } from './record-fixture.ts'

export const dueCases: readonly RecordCase[] = [
  {
    name: 'four takers of 400 due records never get the same one, and together get all',
    shows: [],
    skip: withoutDue,
    async run({ store, another, passMs, unique }) {
      const space = unique('records')
      const keys = Array.from({ length: 400 }, (_, index) => `k${index}`)
      await Promise.all(keys.map((key) => mustPut(store, creation(space, key, { dueInMs: 0 }))))
      const takers = [store, await another(), await another(), await another()]
      const taken: StoredRecord[] = []
      const work = async (taker: typeof store) => {
        for (let misses = 0; misses < 3;) {
          const { records } = await taker.take(space, { limit: 7, holdMs: 60_000 })
          check(records.length <= 7, `${records.length} with a limit of 7`)
          taken.push(...records)
          check(taken.length <= 400, 'no record is taken twice')
          if (records.length > 0) continue
          misses += 1
          await passMs(5)
        }
      }
      await Promise.all(takers.map(work))
      checkEqual(new Set(taken.map(({ key }) => key)).size, 400, 'different records')
      checkEqual(taken.length, 400, 'records taken')
    },
  },
  {
    name: 'a taker that was paused past its time is refused by version, also for a heartbeat',
    shows: ['G-4'],
    skip: withoutDue,
    async run(fixture) {
      const { store, another, unique } = fixture
      const space = unique('records')
      const other = await another()
      const born = await mustPut(store, creation(space, 'k', { dueInMs: 0 }))
      const [old] = (await store.take(space, { limit: 1, holdMs: shortMs(store) })).records
      check(old !== undefined && old.version > born, 'a taken record has a new version')
      checkEqual(
        await store.put({ space, key: 'k', value: '1', expected: born }),
        undefined,
        'born',
      )
      const next = await eventually(fixture, 5_000, 'the record comes back', async () => {
        const { records } = await other.take(space, { limit: 1, holdMs: 60_000 })
        return records[0]
      })
      check(next.version > old.version, 'versions grow')
      const late = { space, key: 'k', expected: old.version }
      checkEqual(await store.put({ ...late, value: 'late' }), undefined, 'a late write')
      checkEqual(await store.put({ ...late, dueInMs: 0 }), undefined, 'a late heartbeat')
      const end = { space, key: 'k', value: 'done', dueInMs: 'never' } as const
      await mustPut(other, { ...end, expected: next.version })
      checkEqual(await other.take(space, { limit: 1, holdMs: 60_000 }), { records: [] }, 'the end')
    },
  },
  {
    name: 'a heartbeat moves the due time and keeps the value; take says when the next is due',
    shows: [],
    skip: withoutDue,
    async run(fixture) {
      const { store, passMs, unique } = fixture
      const space = unique('records')
      const options = { limit: 5, holdMs: 60_000 }
      const soonMs = shortMs(store)
      const value = JSON.stringify('v'.repeat(50_000))
      const first = await mustPut(store, creation(space, 'k', { value, dueInMs: soonMs }))
      const early = await store.take(space, options)
      const { nextInMs = -1 } = early
      check(nextInMs > 0 && nextInMs <= soonMs, `next in ${nextInMs} ms, due in ${soonMs}`)
      checkEqual(early.records, [], 'taken early')
      const alive = { space, key: 'k', expected: first, dueInMs: soonMs * 4 }
      const second = await mustPut(store, alive)
      check(second > first, 'the version grew')
      await passMs(soonMs * 2)
      checkEqual((await store.take(space, options)).records, [], 'taken from a living owner')
      const record = await eventually(fixture, 10_000, 'the record is due', async () => {
        return (await store.take(space, options)).records[0]
      })
      checkEqual(record.value, value, 'the value')
    },
  },
  {
    name: 'a write that says nothing of it leaves the due time where it was',
    shows: [],
    skip: withoutDue,
    async run(fixture) {
      const { store, unique } = fixture
      const space = unique('records')
      const first = await mustPut(store, creation(space, 'k', { dueInMs: shortMs(store) }))
      await mustPut(store, { space, key: 'k', value: '"second"', expected: first })
      const record = await eventually(fixture, 10_000, 'the record is due', async () => {
        return (await store.take(space, { limit: 1, holdMs: 60_000 })).records[0]
      })
      checkEqual(record.value, '"second"', 'the value')
    },
  },
  {
    name: 'take gives the earliest first, says 0 while more is due, and nothing when nothing will be',
    shows: ['QD-1'],
    skip: withoutDue,
    async run({ store, passMs, unique }) {
      const space = unique('records')
      const stepMs = Math.max(20, 2 * store.capabilities.dueStepMs)
      for (const [index, key] of ['c', 'a', 'b'].entries()) {
        await mustPut(store, creation(space, key, { dueInMs: index * stepMs }))
      }
      await mustPut(store, creation(space, 'never'))
      await passMs(4 * stepMs)
      const first = await store.take(space, { limit: 2, holdMs: 60_000 })
      const keys = first.records.map(({ key }) => key)
      checkEqual(keys.toSorted(), ['a', 'c'], 'the two earliest')
      checkEqual(first.nextInMs, 0, 'the third is due, too')
      const second = await store.take(space, { limit: 2, holdMs: 60_000 })
      checkEqual(second.records[0]?.key, 'b', 'the third')
      const next = second.nextInMs ?? -1
      check(next > 30_000 && next <= 60_000, `those taken come back in ${next} ms`)
      for (const { key, version } of [...first.records, ...second.records]) {
        await mustPut(store, { space, key, expected: version, dueInMs: 'never' })
      }
      checkEqual(await store.take(space, { limit: 2, holdMs: 60_000 }), { records: [] }, 'the end')
    },
  },
  {
    name: 'listDue gives the records of a prefix that have a due time, earliest first, and takes none',
    shows: [],
    skip: withoutDue,
    async run({ store, passMs, unique }) {
      if (store.listDue === undefined) return
      const space = unique('records')
      await mustPut(store, creation(space, 'a/later', { dueInMs: 3_600_000 }))
      const version = await mustPut(store, creation(space, 'a/now', { dueInMs: 0 }))
      await mustPut(store, creation(space, 'a/never'))
      await mustPut(store, creation(space, 'A/other', { dueInMs: 0 }))
      await mustPut(store, creation(space, 'ba/other', { dueInMs: 0 }))
      await passMs(20)
      const all = await store.listDue(space, { prefix: 'a/', limit: 10 })
      const found = all.map(({ key, dueInMs }) => `${key} ${Math.sign(dueInMs)}`)
      checkEqual(found, ['a/now -1', 'a/later 1'], 'the keys, and the signs of their due times')
      const first = await store.listDue(space, { prefix: 'a/', limit: 1 })
      checkEqual(
        first.map((record) => record.version),
        [version],
        'the earliest, unchanged',
      )
    },
  },
  {
    name: 'a store without due times refuses them by name',
    shows: [],
    skip: ({ capabilities }) => (capabilities.due ? 'capabilities.due is true' : undefined),
    async run({ store, unique }) {
      const space = unique('records')
      checkEqual(store.capabilities.dueStepMs, 0, 'dueStepMs')
      const take = store.take(space, { limit: 1, holdMs: 60_000 })
      await checkRejects(take, CapabilityMissingError, 'take')
      const put = store.put(creation(space, 'a', { dueInMs: 0 }))
      await checkRejects(put, CapabilityMissingError, 'dueInMs')
      checkEqual(await store.get(space, 'a'), undefined, 'the refused record')
    },
  },
]
