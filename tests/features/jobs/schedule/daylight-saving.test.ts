import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { dueTimes } from '../../../../src/core/primitives/cron/due-times.ts'

const [minute, hour] = [60_000, 3_600_000]
/** A day with a transition: whole hours, half an hour, two hours, at midnight, and at a quarter to the hour. */
const days = {
  'Europe/Berlin': ['2031-03-30', '2031-10-26'],
  'America/St_Johns': ['2031-03-09', '2031-11-02'],
  'Australia/Lord_Howe': ['2023-09-30', '2024-04-06'],
  'America/Santiago': ['2024-09-08', '2024-04-07'],
  'America/Havana': ['2024-03-10', '2024-11-03'],
  'America/Nuuk': ['2024-03-31', '2024-10-27'],
  'Antarctica/Troll': ['2024-03-31', '2024-10-27'],
  'Pacific/Chatham': ['2024-09-28', '2024-04-06'],
}
const range = (from, to, step = 1) =>
  Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, n) => from + n * step)

/** What the local clock shows at each quarter of an hour. */
const nights = Object.entries(days).flatMap(([timeZone, dates]) =>
  dates.map((date) => {
    const format = new Intl.DateTimeFormat('sv', {
      timeZone,
      dateStyle: 'short',
      timeStyle: 'short',
    })
    const ticks = range(
      Date.parse(date) - 20 * hour,
      Date.parse(date) + 36 * hour,
      15 * minute,
    ).map((atMs) => ({ atMs, localMs: Date.parse(`${format.format(atMs).replace(' ', 'T')}Z`) }))
    return { timeZone, ticks }
  }),
)

function oracle(ticks, { minutes, hours, weekdays }) {
  const matches = (localMs) => {
    const local = new Date(localMs)
    return (
      minutes.values.includes(local.getUTCMinutes()) &&
      hours.values.includes(local.getUTCHours()) &&
      weekdays.values.includes(local.getUTCDay())
    )
  }
  const isInterval = minutes.text.includes('/') || hours.values.length === 24
  let latestMs = ticks[0].localMs
  return ticks
    .slice(1)
    .filter(({ localMs }) => {
      const firstSeen = range(latestMs + 15 * minute, localMs, 15 * minute)
      latestMs = Math.max(latestMs, localMs)
      return isInterval ? matches(localMs) : firstSeen.some(matches)
    })
    .map(({ atMs }) => atMs)
}

const list = (from) =>
  fc.subarray(from, { minLength: 1 }).map((values) => ({ text: values.join(), values }))
const steps = (to, sizes) =>
  fc.constantFrom(...sizes).map((step) => ({ text: `*/${step}`, values: range(0, to, step) }))
const lines = fc.record({
  minutes: fc.oneof(list([0, 15, 30, 45]), list([0, 30]), steps(59, [15, 30])),
  hours: fc.oneof(
    fc.constantFrom('*', '0-23').map((text) => ({ text, values: range(0, 23) })),
    list([0, 1, 2, 3, 14, 23]),
    steps(23, [1, 2, 3, 6]),
    fc
      .tuple(fc.nat(3), fc.integer({ min: 4, max: 23 }), fc.integer({ min: 1, max: 3 }))
      .map(([from, to, step]) => ({
        text: `${from}-${to}/${step}`,
        values: range(from, to, step),
      })),
  ),
  weekdays: fc.oneof(fc.constant({ text: '*', values: range(0, 6) }), list([0, 1, 6])),
})

it('every night of the table has a transition', () => {
  for (const { ticks } of nights) {
    expect(new Set(ticks.map(({ atMs, localMs }) => localMs - atMs)).size).toBe(2)
  }
})

it('due times across daylight saving equal those of a clock that is watched', async () => {
  const property = fc.property(
    fc.nat(nights.length - 1),
    lines,
    fc.nat(40 * hour),
    (night, line, laterMs) => {
      const { timeZone, ticks } = nights[night]
      const [fromMs, untilMs] = [ticks[0].atMs, ticks.at(-1).atMs]
      const cron = `${line.minutes.text} ${line.hours.text} * * ${line.weekdays.text}`
      const times = dueTimes(cron, timeZone, fromMs)
      const found = []
      for (let atMs = times.next(fromMs); atMs <= untilMs; atMs = times.next(atMs)) found.push(atMs)
      const expected = oracle(ticks, line)
      expect(found, `${cron} in ${timeZone}`).toEqual(expected)
      const midMs = fromMs + laterMs
      expect(times.last(fromMs, midMs)).toBe(expected.findLast((atMs) => atMs <= midMs))
      const after = expected.find((atMs) => atMs > midMs)
      if (after !== undefined) expect(times.next(midMs)).toBe(after)
    },
  )
  await fc.assert(property, { seed: 25, numRuns: 200 })
})

it('a transition months ahead counts as one tomorrow does', () => {
  const next = (cron) => new Date(dueTimes(cron, 'Europe/Berlin', 0).next(Date.parse('2031-01-01')))
  expect(next('30 2,14 30 3 *').toISOString()).toBe('2031-03-30T01:00:00.000Z')
  expect(next('30 2,14 26 10 *').toISOString()).toBe('2031-10-26T00:30:00.000Z')
})
