/**
 * Conformance of RateStore: every case that a driver must pass.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { RateAsk, RateStore } from '../../../core/ports/rate-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { rateChangeCases } from './changes.conformance.ts'

export type RateCase = ConformanceCase<RateStore>

const bucket = (key: string, more: Partial<RateAsk> = {}): RateAsk => ({
  key,
  algorithm: 'bucket',
  count: 10,
  everyMs: 1_000,
  burst: 5,
  cost: 1,
  ...more,
})

/** Makes `count` concurrent requests, and returns how many were allowed. */
async function takeMany(store: RateStore, rule: RateAsk, count: number): Promise<number> {
  const results = await Promise.all(Array.from({ length: count }, () => store.take([rule])))
  return results.filter(({ allowed }) => allowed).length
}

/** Requests a whole window's quota until refused, because a window may end between any two requests. */
async function windowLeftMs(store: RateStore, whole: RateAsk): Promise<number> {
  for (let attempt = 1; ; attempt++) {
    const { allowed, limits } = await store.take([whole])
    if (!allowed) return limits[0]?.retryAfterMs ?? 0
    check(attempt < 3, 'three whole windows in a row were allowed')
  }
}

const invalidRules: readonly (readonly [string, Partial<RateAsk>])[] = [
  ['no cost below zero', { cost: -1 }],
  ['a cost that could never be met', { cost: 6 }],
  ['an empty key', { key: '' }],
  ['a key with a NUL character', { key: 'a\0' }],
  ['no time', { everyMs: 0 }],
  ['an unknown algorithm', { algorithm: 'guess' as never }],
]

const algorithms = ['bucket', 'fixed-window', 'sliding-window'] as const
const algorithmPairs = algorithms.flatMap((from) => algorithms.map((to) => [from, to] as const))
const monthMs = 2_592_000_000

const monthly = (key: string, algorithm: RateAsk['algorithm'], count: number): RateAsk =>
  bucket(key, { algorithm, count, burst: count, everyMs: monthMs })

export const rateStoreCases: readonly RateCase[] = [
  {
    name: 'a bucket gives its burst, and then again when it said it would',
    shows: ['RT-1', 'RT-4'],
    async run({ store, passMs, unique }) {
      const rule = bucket(unique('key'), { count: 1, everyMs: 400, burst: 3 })
      const first = await store.take([{ ...rule, cost: 2 }])
      checkEqual([first.allowed, first.limits], [true, [{ remaining: 1, retryAfterMs: 0 }]], 'two')
      checkEqual((await store.take([rule])).allowed, true, 'the third')
      const refused = await store.take([rule])
      const [left] = refused.limits
      checkEqual([refused.allowed, left?.remaining], [false, 0], 'the fourth')
      const retryAfterMs = left?.retryAfterMs ?? 0
      check(retryAfterMs > 0 && retryAfterMs <= 400, `it says when: ${retryAfterMs}`)
      await passMs(retryAfterMs)
      checkEqual((await store.take([rule])).allowed, true, 'the same question then')
    },
  },
  {
    name: 'many callers together never get more than the burst and what came since',
    shows: ['RT-1', 'RT-3'],
    async run({ store, another, passMs, runtime, unique }) {
      const rule = bucket(unique('key'), { count: 50, everyMs: 1_000, burst: 20 })
      const stores = [store, await another()]
      const beganMs = runtime.clock.monotonicMs()
      let got = 0
      for (let round = 0; round < 10; round += 1) {
        got += (await Promise.all(stores.map((one) => takeMany(one, rule, 30)))).reduce(
          (a, b) => a + b,
        )
        await passMs(50)
      }
      const tookMs = runtime.clock.monotonicMs() - beganMs
      check(got <= 20 + (50 * (tookMs + 1)) / 1_000, `${got} in ${tookMs} ms are not too many`)
      check(got >= 20 + Math.floor((50 * 400) / 1_000), `${got} in ${tookMs} ms are enough`)
    },
  },
  {
    name: 'several limits give all or nothing',
    shows: ['RT-4'],
    async run({ store, unique }) {
      const user = unique('user')
      const tenant = unique('tenant')
      const slow = { count: 1, everyMs: 600_000 }
      const rules = [bucket(user, { ...slow, burst: 5 }), bucket(tenant, { ...slow, burst: 2 })]
      checkEqual((await store.take(rules)).allowed, true, 'the first')
      checkEqual((await store.take(rules)).allowed, true, 'the second')
      const { allowed, limits } = await store.take(rules)
      checkEqual([allowed, limits.map(({ remaining }) => remaining)], [false, [3, 0]], 'the third')
      checkEqual(limits[0]?.retryAfterMs, 0, 'the user could')
      check((limits[1]?.retryAfterMs ?? 0) > 0, 'the tenant cannot')
      const peeked = await store.take([bucket(user, { ...slow, burst: 5, cost: 0 })])
      checkEqual(peeked, { allowed: true, limits: [{ remaining: 3, retryAfterMs: 0 }] }, 'a read')
    },
  },
  {
    name: 'a fixed window gives its count, and again in the next one',
    shows: ['RT-1'],
    async run({ store, passMs, unique }) {
      const rule = bucket(unique('key'), { algorithm: 'fixed-window', count: 3, everyMs: 2_000 })
      // From the beginning of a window on, so that this does not end in the next one.
      await passMs(await windowLeftMs(store, { ...rule, cost: 3 }))
      checkEqual(await takeMany(store, rule, 5), 3, 'in one window')
      const { limits } = await store.take([rule])
      await passMs(limits[0]?.retryAfterMs ?? 0)
      checkEqual(await takeMany(store, rule, 5), 3, 'in the next one')
    },
  },
  {
    name: 'a sliding window does not give twice its count around a border',
    shows: ['RT-1', 'RT-4'],
    async run({ store, passMs, unique }) {
      const rule = bucket(unique('key'), { algorithm: 'sliding-window', count: 10, everyMs: 2_000 })
      const boundary = {
        ...rule,
        key: unique('border'),
        algorithm: 'fixed-window',
        count: 1,
      } as const
      await passMs(Math.max(0, (await windowLeftMs(store, boundary)) - 300))
      const before = await takeMany(store, rule, 12)
      await passMs(500)
      const after = await takeMany(store, rule, 12)
      checkEqual(before, 10, 'before the border')
      check(after <= 4, `${after} just behind it`)
      // The window may have moved on far enough to allow another.
      let refused = await store.take([rule])
      for (let more = 0; refused.allowed && more < 10; more++) refused = await store.take([rule])
      await passMs(refused.limits[0]?.retryAfterMs ?? 0)
      checkEqual((await store.take([rule])).allowed, true, 'when it said it would')
    },
  },
  {
    name: 'another rule under the same key goes on from what was taken',
    shows: ['RT-7'],
    async run({ store, unique }) {
      const old = bucket(unique('key'), { count: 10, everyMs: 1_000_000, burst: 10 })
      await store.take([{ ...old, cost: 8 }])
      const { limits } = await store.take([{ ...old, everyMs: 2_000_000, burst: 20, cost: 0 }])
      checkEqual(limits[0]?.remaining, 12, 'what is left of the larger one')
    },
  },
  {
    name: 'a lowered limit is at worst used up, and its refusals leave the count of the old rule alone',
    shows: ['RT-7'],
    async run({ store, unique }) {
      for (const algorithm of algorithms) {
        const old = monthly(unique(algorithm), algorithm, 10_000)
        await store.take([{ ...old, cost: 5_000 }])
        const lowered = monthly(old.key, algorithm, 100)
        const { allowed, limits } = await store.take([lowered])
        const waitMs = limits[0]?.retryAfterMs ?? 0
        const waitMaxMs = monthMs / 100 + (algorithm === 'bucket' ? 0 : monthMs)
        check(!allowed && waitMs <= waitMaxMs, `${algorithm} waits ${waitMs} ms`)
        await store.take([{ ...lowered, cost: 0 }])
        checkEqual((await store.take([old])).limits[0]?.remaining, 4_999, `the old ${algorithm}`)
      }
    },
  },
  {
    name: 'after a change of algorithm, count, burst and period, a call passes when it was told to return',
    shows: ['RT-7'],
    async run({ store, passMs, unique }) {
      for (const [from, algorithm] of algorithmPairs) {
        const old = monthly(unique(from + algorithm), from, 1_000_000)
        await store.take([{ ...old, cost: 1_000_000 }])
        const rule = bucket(old.key, { algorithm, count: 2, burst: 1, everyMs: 200 })
        const { allowed, limits } = await store.take([rule])
        const waitMs = limits[0]?.retryAfterMs ?? 0
        check(waitMs <= 300, `${algorithm} after ${from} waits ${waitMs} ms`)
        await passMs(waitMs + 1)
        check(allowed || (await store.take([rule])).allowed, `${algorithm} after ${from} passes`)
      }
    },
  },
  {
    name: 'processes with different algorithms share one count',
    shows: ['RT-7'],
    async run({ store, unique }) {
      for (const pair of algorithmPairs) {
        const key = unique(pair.join())
        const results: boolean[] = []
        for (const algorithm of [...pair, ...pair, ...pair])
          results.push((await store.take([monthly(key, algorithm, 4)])).allowed)
        checkEqual(results, [true, true, true, true, false, false], pair.join(' beside '))
      }
    },
  },
  {
    name: 'what could never be answered is refused',
    shows: ['G-11'],
    async run({ store, unique }) {
      const key = unique('key')
      for (const [what, wrong] of invalidRules) {
        await checkRejects(store.take([bucket(key, wrong)]), InvalidArgumentError, what)
      }
      await checkRejects(store.take([]), InvalidArgumentError, 'no limits')
      const twice = store.take([bucket(key), bucket(key)])
      await checkRejects(twice, InvalidArgumentError, 'a key twice')
    },
  },
  ...rateChangeCases,
]
