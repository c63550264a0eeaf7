import { describe, expect, it } from 'vitest'
import { InvalidArgumentError } from '../../../../src/core/errors/errors.ts'
import { type DueTimes, dueTimes } from '../../../../src/core/primitives/cron/due-times.ts'
import { nextDue } from '../../../../src/core/primitives/cron/next-due.ts'

const at = (text: string): number => Date.parse(text)
const listed = (times: DueTimes, from: string, count: number): string[] => {
  const found: string[] = []
  for (let ms = at(from); found.length < count;) {
    ms = times.next(ms) ?? Number.NaN
    found.push(new Date(ms).toISOString().slice(5, 16))
  }
  return found
}
const berlin = (cron: string): DueTimes => dueTimes(cron, 'Europe/Berlin', at('2026-01-01'))

describe('due times', () => {
  it('JS-4: a time that is skipped comes after the gap, one that comes twice counts once', () => {
    const nightly = berlin('30 2 * * *')
    // On 29 March two o'clock is followed by three.
    const spring = ['03-28T01:30', '03-29T01:00', '03-30T00:30']
    expect(listed(nightly, '2026-03-27T12:00:00Z', 3)).toEqual(spring)
    const autumn = ['10-24T00:30', '10-25T00:30', '10-26T01:30']
    expect(listed(nightly, '2026-10-23T12:00:00Z', 3)).toEqual(autumn)
  })

  it('JS-4: an interval goes on evenly through both', () => {
    const often = berlin('*/30 * * * *')
    for (const from of ['2026-03-28T23:45:00Z', '2026-10-24T22:45:00Z']) {
      let ms = often.next(at(from)) ?? 0
      for (let step = 0; step < 12; step += 1) {
        const next = often.next(ms) ?? 0
        expect(next - ms).toBe(1_800_000)
        ms = next
      }
    }
  })

  it('JS-4: leap days, last days and weekdays', () => {
    expect(berlin('0 12 29 2 *').next(at('2026-03-01'))).toBe(at('2028-02-29T11:00:00Z'))
    expect(listed(berlin('0 12 L * *'), '2026-01-31T12:00:00Z', 2)).toEqual([
      '02-28T11:00',
      '03-31T10:00',
    ])
  })

  it('JS-3: the last of a long time is found without going through all', () => {
    const everySecond = berlin('* * * * * *')
    const [from, until] = [at('2026-01-01'), at('2027-01-01T00:00:00.500Z')]
    expect(everySecond.last(from, until)).toBe(at('2027-01-01'))
    const nightly = berlin('0 3 * * *')
    expect(nightly.last(from, at('2026-06-10T00:59:59Z'))).toBe(at('2026-06-09T01:00:00Z'))
    expect(nightly.last(at('2026-06-09T01:00:00Z'), at('2026-06-10T00:59:59Z'))).toBeUndefined()
  })

  it('JS-3: what was missed is skipped, made up for once, or all of it', () => {
    const hourly = dueTimes('0 * * * *', 'UTC', 0)
    const [through, now] = [at('2026-05-01T10:00:00Z'), at('2026-05-01T15:20:00Z')]
    const due = (text: string) => ({ dueMs: at(`2026-05-01T${text}:00:00Z`) })
    expect(nextDue(hourly, 'all', through, now)).toEqual(due('11'))
    expect(nextDue(hourly, 'once', through, now)).toEqual(due('15'))
    expect(nextDue(hourly, 'skip', through, now)).toEqual({ atMs: due('16').dueMs })
    expect(nextDue(hourly, 'skip', through, due('15').dueMs + 59_000)).toEqual(due('15'))
  })

  it('what is no line, no time zone or never comes is refused', () => {
    for (const [cron, timeZone] of [
      ['x', 'UTC'],
      ['* * *', 'UTC'],
      ['99 * * * *', 'UTC'],
      ['0 0 31 2 *', 'UTC'],
      ['2027-01-01T00:00:00', 'UTC'],
      ['0 3 * * *', 'Mars/Olympus'],
    ] as const) {
      expect(() => dueTimes(cron, timeZone, 0)).toThrow(InvalidArgumentError)
    }
  })
})

it('due times do not read the real clock, so they work in a bundled simulation', () => {
  const RealDate = Date
  const reads = []
  globalThis.Date = new Proxy(RealDate, {
    construct(target, parameters) {
      if (parameters.length === 0) reads.push(new Error().stack)
      return new target(...parameters)
    },
  })
  try {
    listed(berlin('30 2,14 * * *'), '2026-03-27T12:00:00Z', 3)
  } finally {
    globalThis.Date = RealDate
  }
  expect(reads).toEqual([])
})
