import { describe, expect, it } from 'vitest'
import type { CallResult, Picker } from '../../../../src/features/services/balancing/picker.ts'
import { roundRobinPicker } from '../../../../src/features/services/balancing/round-robin.ts'
import type { Endpoint } from '../../../../src/features/services/endpoint.ts'
import {
  type HealthyPickerOptions,
  healthyPicker,
} from '../../../../src/features/services/health/healthy-picker.ts'

const named = (count: number): Endpoint[] =>
  Array.from({ length: count }, (_, index) => {
    const id = 'abcdefgh'[index] ?? ''
    return { id, address: `${id}:1`, weight: 1, instance: id, metadata: {} }
  })

function made(count: number) {
  let nowMs = 0
  const events: string[] = []
  const random = { fraction: () => 0, bytes: () => new Uint8Array(), id: () => 'id' }
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs, bootId: 'boot' }
  const picker: Picker = healthyPicker(roundRobinPicker(random), {
    // Without checks it needs no timers.
    runtime: { clock, random } as unknown as HealthyPickerOptions['runtime'],
    service: 's',
    observer: {
      event(name, { instance, failures, forMs } = {}) {
        if (name === 'endpointEjected') events.push(`${instance} ${failures} ${forMs}`)
      },
    },
  })
  picker.update(named(count))
  /** The ids chosen by so many calls, where those of `broken` fail. */
  const calls = (number: number, broken: string, exclude?: ReadonlySet<string>): string =>
    Array.from({ length: number }, () => {
      const choice = picker.pick(exclude)
      const id = choice?.endpoint.id ?? '-'
      const result: CallResult = broken.includes(id) ? 'failed' : 'succeeded'
      choice?.finish(result, 1)
      choice?.finish('failed', 1)
      return id
    }).join('')
  return {
    picker,
    events,
    calls,
    pass(durationMs: number) {
      nowMs += durationMs
    },
  }
}

describe('outlier ejection', () => {
  it('HC-2: five failures in a row, then none; each time longer, until it is well', () => {
    const { calls, pass, events } = made(4)
    expect(calls(20, 'a').split('a')).toHaveLength(6)
    expect(events).toEqual(['a 5 2000'])
    expect(calls(12, 'a')).not.toContain('a')
    for (const forMs of [2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]) {
      pass(forMs - 1)
      expect(calls(8, 'a')).not.toContain('a')
      pass(1)
      expect(calls(8, 'a').split('a')).toHaveLength(2)
    }
    pass(60_000)
    expect(calls(8, '').split('a')).toHaveLength(3)
    pass(60_001)
    calls(4, '')
    calls(20, 'a')
    expect(events.at(-1)).toBe('a 5 2000')
  })

  it('HC-2: failures between successes eject nobody', () => {
    const { calls, events } = made(2)
    for (let round = 0; round < 20; round++) {
      calls(8, 'a')
      calls(2, '')
    }
    expect(events).toEqual([])
  })

  it('HC-3, HC-4: never more than half, of one, two, three or eight', () => {
    for (const [count, limit] of [
      [1, 0],
      [2, 1],
      [3, 1],
      [4, 2],
      [8, 4],
    ] as const) {
      const { calls, events, picker } = made(count)
      calls(count * 20, 'abcdefgh')
      expect(events).toHaveLength(limit)
      expect(picker.pick()).toBeDefined()
    }
  })

  it('a call that has tried all others gets an ejected one, not one of those again', () => {
    const { calls } = made(2)
    calls(10, 'a')
    expect(calls(4, '')).toBe('bbbb')
    expect(calls(4, '', new Set(['b']))).toBe('aaaa')
    expect(calls(2, '', new Set(['a', 'b']))).toMatch(/^[ab]{2}$/)
  })

  it('who leaves the list is forgotten, and its place in the share is free', () => {
    const { calls, picker, events } = made(2)
    calls(10, 'a')
    picker.update(named(3).slice(1))
    calls(20, 'b')
    expect(events.map((line) => line[0])).toEqual(['a', 'b'])
  })
})
