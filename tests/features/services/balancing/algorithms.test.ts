import { describe, expect, it } from 'vitest'
import type { RandomSource } from '../../../../src/core/runtime/random.ts'
import {
  type Balancer,
  consistentHash,
  ipHash,
  leastActive,
  leastConnections,
  leastLoad,
  leastResponseTime,
  powerOfTwo,
  roundRobin,
  smoothWeighted,
  weightedRandom,
} from '../../../../src/features/services/balancing/balancer.ts'
import type { Choice, Picker } from '../../../../src/features/services/balancing/picker.ts'
import type { Endpoint } from '../../../../src/features/services/endpoint.ts'
import { networkOf } from '../../../../src/features/services/http/client-address.ts'
import { createDraws, seedKey } from '../../../../src/testing/simulator/seeded-random.ts'

const balancers: readonly Balancer[] = [
  powerOfTwo(),
  roundRobin(),
  smoothWeighted(),
  weightedRandom(),
  leastConnections(),
  leastActive(),
  leastResponseTime(),
  leastLoad(),
  consistentHash(),
  ipHash(),
  consistentHash({ loadMax: 1.25 }),
]

function endpoint(id: string, weight = 1, metadata: Endpoint['metadata'] = {}): Endpoint {
  return { id, address: `${id}:1`, weight, instance: id, metadata }
}
const named = (weights: readonly number[]): Endpoint[] =>
  weights.map((weight, index) => endpoint('abcdefghijkl'[index] ?? `e${index}`, weight))

interface Made {
  readonly picker: Picker
  pass(durationMs: number): void
}

/** @param fraction replaces chance. */
function made(balancer: Balancer, weights: readonly number[], fraction?: number): Made {
  const draws = createDraws(seedKey(7))
  let nowMs = 1_000
  const random: RandomSource = {
    fraction: () => fraction ?? draws.fraction(),
    bytes: () => new Uint8Array(),
    id: () => 'id',
  }
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs, bootId: 'boot' }
  const picker = balancer.picker({ random, clock })
  picker.update(named(weights))
  return {
    picker,
    pass(durationMs) {
      nowMs += durationMs
    },
  }
}

function pick(picker: Picker, exclude?: ReadonlySet<string>, key?: string): Choice {
  const choice = picker.pick(exclude, key)
  if (choice === undefined) throw new Error('nobody to choose')
  return choice
}

/** The ids of so many picks in a row, each finished at once. */
function row(picker: Picker, count: number, key?: string): string[] {
  return Array.from({ length: count }, () => {
    const choice = pick(picker, undefined, key)
    choice.finish('succeeded', 1)
    return choice.endpoint.id
  })
}

const shares = (ids: readonly string[]): Record<string, number> => {
  const counts: Record<string, number> = {}
  for (const id of ids) counts[id] = (counts[id] ?? 0) + 1 / ids.length
  return counts
}

describe.each(balancers.map((balancer) => [balancer.balancer, balancer] as const))(
  '%s',
  (_, one) => {
    it('LB-1, LB-5: only who is listed, with weight, and not tried before', () => {
      const { picker } = made(one, [1, 0, 2, 3])
      const all = row(picker, 300)
      expect(new Set(all)).toEqual(new Set(['a', 'c', 'd']))
      for (let call = 0; call < 50; call++) {
        expect(pick(picker, new Set(['a', 'c']), '10.0.0.1').endpoint.id).toBe('d')
      }
      expect(picker.pick(new Set(['a', 'c', 'd']))).toBeDefined()
      picker.update(named([1]))
      expect(new Set(row(picker, 20))).toEqual(new Set(['a']))
      picker.update(named([0]))
      expect(picker.pick()).toBeUndefined()
      picker.update([])
      expect(picker.pick(undefined, 'k')).toBeUndefined()
    })
  },
)

describe('smooth weighted', () => {
  it('SW-1: of weights 5, 1, 1 the order is that of nginx, again and again', () => {
    const { picker } = made(smoothWeighted(), [5, 1, 1], 0)
    for (let cycle = 0; cycle < 100; cycle++) expect(row(picker, 7).join('')).toBe('aabacaa')
  })

  it('SW-2: who fails gets less for a while, and then its share again', () => {
    const { picker } = made(smoothWeighted(), [10, 10])
    const before = Array.from({ length: 40 }, () => {
      const choice = pick(picker)
      choice.finish(choice.endpoint.id === 'a' ? 'failed' : 'succeeded', 1)
      return choice.endpoint.id
    })
    expect(shares(before).a).toBeLessThan(0.46)
    row(picker, 40)
    expect(shares(row(picker, 100)).a).toBeCloseTo(0.5, 1)
  })

  it('SW-3: clients that start together do not take turns together', () => {
    const firsts = Array.from({ length: 20 }, (_, index) => {
      const { picker } = made(smoothWeighted(), [1, 1, 1, 1], index / 20)
      return row(picker, 1)[0]
    })
    expect(new Set(firsts).size).toBe(4)
  })
})

it('WR-1: weighted random follows the weights (chi-square)', () => {
  const weights = [1, 2, 3, 4, 10]
  const counts = shares(row(made(weightedRandom(), weights).picker, 50_000))
  const chiSquare = weights.reduce((sum, weight, index) => {
    const expected = (50_000 * weight) / 20
    return sum + (50_000 * (counts['abcde'[index] ?? ''] ?? 0) - expected) ** 2 / expected
  }, 0)
  expect(chiSquare).toBeLessThan(23.5) // 4 degrees of freedom, p = 0.0001
})

describe('fewest calls', () => {
  it('LC-1: least connections counts calls for their weight, least active as they are', () => {
    for (const [balancer, expected] of [
      [leastConnections(), { a: 4, b: 8, c: 12 }],
      [leastActive(), { a: 8, b: 8, c: 8 }],
    ] as const) {
      const { picker } = made(balancer, [1, 2, 3])
      const counts: Record<string, number> = { a: 0, b: 0, c: 0 }
      for (let call = 0; call < 24; call++) {
        const { id } = pick(picker).endpoint
        counts[id] = (counts[id] ?? 0) + 1
      }
      expect(counts).toEqual(expected)
    }
  })

  it('LB-3: idle endpoints are drawn by weight', () => {
    const counts = shares(row(made(leastActive(), [1, 3]).picker, 4_000))
    expect(counts.b).toBeCloseTo(0.75, 1)
  })
})

describe('least response time', () => {
  /** `a` answers in `slowMs`, the others in 10 ms; one call at a time. */
  function shareOfFirst({ picker, pass }: Made, calls: number, slowMs: number): number {
    const ids = Array.from({ length: calls }, () => {
      const choice = pick(picker)
      const tookMs = choice.endpoint.id === 'a' ? slowMs : 10
      pass(10)
      choice.finish('succeeded', tookMs)
      return choice.endpoint.id
    })
    return shares(ids).a ?? 0
  }

  it('LT-1, LT-5: who is slow is left alone, tried now and then, and back when it is fast', () => {
    const one = made(leastResponseTime(), [1, 1, 1, 1])
    const slow = shareOfFirst(one, 10_000, 200)
    expect(slow).toBeGreaterThan(0)
    expect(slow).toBeLessThan(0.05)
    shareOfFirst(one, 6_000, 10)
    expect(shareOfFirst(one, 2_000, 10)).toBeGreaterThan(0.15)
  })

  it('LT-3: one that has never answered gets a probe, not a flood', () => {
    const { picker } = made(leastResponseTime(), [1, 1])
    picker.update(named([1, 1]).slice(1))
    row(picker, 10)
    picker.update(named([1, 1]))
    const ids = Array.from({ length: 20 }, () => pick(picker).endpoint.id)
    expect(ids.filter((id) => id === 'a')).toHaveLength(1)
  })

  it('LT-4: who fails fast is not taken for fast', () => {
    const { picker, pass } = made(leastResponseTime(), [1, 1, 1, 1])
    const ids = Array.from({ length: 2_000 }, () => {
      const choice = pick(picker)
      pass(5)
      choice.finish(
        choice.endpoint.id === 'a' ? 'failed' : 'succeeded',
        choice.endpoint.id === 'a' ? 0 : 10,
      )
      return choice.endpoint.id
    })
    expect(shares(ids).a ?? 0).toBeLessThan(0.05)
  })
})

it('least load goes by what servers report, and by calls that the report cannot know yet', () => {
  const { picker } = made(leastLoad(), [])
  picker.update([
    endpoint('a', 1, { load: '0.9', capacity: '10' }),
    endpoint('b', 1, { load: '0.2', capacity: '10' }),
  ])
  const ids = Array.from({ length: 8 }, () => pick(picker).endpoint.id)
  expect(ids.slice(0, 7).join('')).toBe('bbbbbbb')
  for (let call = 0; call < 20; call++) pick(picker)
  expect(pick(picker).endpoint).toBeDefined()
})

describe('keyed', () => {
  it('CH-2, CH-7: equal keys stay together; a restart moves none, a departure only its own', () => {
    const { picker } = made(consistentHash(), [1, 1, 1, 1])
    const keys = Array.from({ length: 400 }, (_, index) => `user-${index}`)
    const owners = (): string[] => keys.map((key) => row(picker, 1, key)[0]?.slice(0, 1) ?? '')
    const before = owners()
    expect(owners()).toEqual(before)
    expect(new Set(before).size).toBe(4)
    // Another incarnation of the same instance, listed in another order.
    picker.update(
      named([1, 1, 1, 1])
        .reverse()
        .map((one) => ({ ...one, id: `${one.id}@2` })),
    )
    expect(owners()).toEqual(before)
    picker.update(named([1, 1, 1]))
    const after = owners()
    for (const [index, owner] of before.entries())
      if (owner !== 'd') expect(after[index]).toBe(owner)
    picker.update(named([1, 1, 1, 1]))
    expect(owners()).toEqual(before)
  })

  it('CH-4: with a bound a popular key is shared out in order', () => {
    const { picker } = made(consistentHash({ loadMax: 1.25 }), [1, 1, 1, 1])
    const choices = Array.from({ length: 100 }, () => pick(picker, undefined, 'star'))
    const counts = Object.values(shares(choices.map((choice) => choice.endpoint.id)))
    expect(Math.max(...counts)).toBeLessThan(0.33)
    for (const choice of choices) choice.finish('succeeded', 1)
    expect(new Set(row(picker, 20, 'star')).size).toBe(1)
  })

  it('IH-1: of an IPv6 address the network counts, and IPv4 has one form', () => {
    expect(networkOf('2001:db8:0:1::5')).toBe('2001:db8:0:1')
    expect(networkOf('[2001:0DB8::1:0:0:0:9]')).toBe('2001:db8:0:1')
    expect(networkOf('2001:db8:0:1:ffff:1:2:3')).toBe('2001:db8:0:1')
    expect(networkOf('::1')).toBe('0:0:0:0')
    expect(networkOf('::ffff:10.0.0.1')).toBe('10.0.0.1')
    expect(networkOf('session-7')).toBe('session-7')
    const { picker } = made(ipHash(), [1, 1, 1, 1, 1, 1, 1, 1])
    expect(row(picker, 1, '2001:db8::1')).toEqual(row(picker, 1, '2001:db8::ffff'))
    expect(row(picker, 1, '10.0.0.1')).toEqual(row(picker, 1, '::ffff:10.0.0.1'))
  })
})
