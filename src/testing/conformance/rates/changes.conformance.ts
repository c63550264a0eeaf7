/**
 * Conformance of the optional methods of RateStore. A driver without one passes its cases.
 */
import {
  type HitPenalty,
  type RateAsk,
  type RateStore,
  rateDurationMaxMs,
} from '../../../core/ports/rate-store.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'

const hourMs = 3_600_000
const hours = (durationMs = 0): number => Math.round(durationMs / hourMs)
const rules = (key: string): RateAsk[] =>
  (['bucket', 'fixed-window', 'sliding-window'] as const).map((algorithm) => {
    return { key: key + algorithm, algorithm, count: 5, everyMs: 720 * hourMs, cost: 1 }
  })
const remaining = async (store: RateStore, rule: RateAsk): Promise<number | undefined> =>
  (await store.take([{ ...rule, cost: 0 }])).limits[0]?.remaining

export const rateChangeCases: readonly ConformanceCase<RateStore>[] = [
  {
    name: 'no refund is lost, and none exceeds the capacity',
    shows: ['RT-3'],
    async run({ store, passMs, unique }) {
      if (!store.change) return
      for (const rule of rules(unique('key'))) {
        const refund = (cost: number) => store.change?.({ ...rule, kind: 'refund', cost })
        await refund(1)
        await store.take([{ ...rule, cost: 4 }])
        await passMs(5)
        await store.take([rule])
        const [, , left] = await Promise.all([refund(1), refund(3), remaining(store, rule)])
        checkEqual(left, 4, `${rule.algorithm} after four refunds`)
        await refund(5)
        await store.take([rule])
        checkEqual(await remaining(store, rule), 4, `${rule.algorithm} after too many`)
      }
    },
  },
  {
    name: 'a block denies the whole request, outlasts refunds, and ends by time or reset',
    shows: ['RT-3', 'RT-4'],
    async run({ store, passMs, unique }) {
      if (!store.change) return
      for (const rule of rules(unique('"é😀\\'))) {
        const { key } = rule
        const other = { ...rule, key: `${key} ` }
        await store.take([{ ...rule, cost: 3, everyMs: 700 * hourMs }])
        await store.take([rule])
        await store.change({ kind: 'block', key, forMs: hourMs })
        await store.change({ kind: 'block', key, forMs: 1 })
        await store.change({ kind: 'block', key: other.key, forMs: 1 })
        await store.change({ ...rule, kind: 'refund' })
        await passMs(20)
        const [free, { allowed, limits }] = await Promise.all([
          store.take([other]),
          store.take([other, rule]),
        ])
        checkEqual(
          [free.allowed, allowed, limits[1]?.remaining, hours(limits[1]?.retryAfterMs)],
          [true, false, 0, 1],
          'blocked',
        )
        checkEqual(await remaining(store, other), 4, 'the other limit')
        await store.change({ kind: 'reset', key })
        checkEqual(await remaining(store, rule), 5, 'after the reset')
      }
    },
  },
  {
    name: 'a counter counts in the order of the calls, from its first hit until it expires',
    shows: ['RT-3'],
    async run({ store, passMs, unique }) {
      if (!store.count) return
      const key = unique('key')
      const kinds = ['undo', 'hit', 'undo', 'undo', 'hit', 'hit', 'read', 'clear', 'read'] as const
      const counts = await Promise.all(
        kinds.map((kind, index) => store.count?.({ kind, key, windowMs: index * hourMs })),
      )
      checkEqual(
        counts.map((count) => count?.hits),
        [0, 1, 0, 0, 1, 2, 2, 0, 0],
        'hits',
      )
      checkEqual(
        counts.map((count) => hours(count?.ttlMs)),
        [0, 1, 1, 1, 1, 1, 1, 0, 0],
        'TTLs',
      )
      for (const windowMs of [0, 1, rateDurationMaxMs]) {
        checkEqual(
          await store.count({ kind: 'hit', key, windowMs }),
          { hits: 1, ttlMs: windowMs },
          'a new window',
        )
        await passMs(20)
      }
    },
  },
  {
    name: 'a hit above the limit restarts, doubles or freezes its counter',
    shows: ['RT-3'],
    async run({ store, passMs, unique }) {
      if (!store.count) return
      const key = unique('key')
      const hit = (kind: HitPenalty['kind'], forMs: number, limit = 1) =>
        store.count?.({
          kind: 'hit',
          key: key + kind + limit,
          windowMs: hourMs,
          penalty: { kind, limit, forMs },
        })
      const expected = {
        restart: '1:1:0 2:3:0 3:4:0',
        double: '1:1:0 2:3:0 3:8:0',
        freeze: '1:1:0 2:3:1 2:3:1',
      }
      for (const kind of ['restart', 'double', 'freeze'] as const) {
        const counts = await Promise.all([2, 3, 4].map((times) => hit(kind, times * hourMs)))
        const shown = counts.map(
          (count) => `${count?.hits}:${hours(count?.ttlMs)}:${hours(count?.windowLeftMs)}`,
        )
        checkEqual(shown.join(' '), expected[kind], kind)
      }
      const many = await Promise.all(Array.from({ length: 70 }, () => hit('double', hourMs)))
      checkEqual(many.at(-1)?.ttlMs, rateDurationMaxMs, 'the longest penalty')
      await hit('freeze', 1, 0)
      await passMs(20)
      check(hours((await hit('freeze', 2 * hourMs, 0))?.ttlMs) === 2, 'a frozen counter expires')
    },
  },
]
