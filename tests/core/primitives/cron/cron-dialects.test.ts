import { expect, it } from 'vitest'
import { describeAmbiguity } from '../../../../src/core/primitives/cron/cron-dialects.ts'
import { dueTimes } from '../../../../src/core/primitives/cron/due-times.ts'

const saturday = Date.parse('2025-03-01T00:00:30Z')
function next(cron, timeZone = 'UTC') {
  const times = dueTimes(cron, timeZone, saturday)
  const first = times.next(saturday)
  return [first, times.next(first)].map((atMs) => new Date(atMs).toISOString().slice(5, 16))
}

it.each([
  ['0 12 * * ? *', '03-01T12:00', '03-02T12:00'],
  ['cron(0 12 * * ? *)', '03-01T12:00', '03-02T12:00'],
  ['15 10 ? * 2 *', '03-03T10:15', '03-10T10:15'],
  ['0 18 ? * MON-FRI *', '03-03T18:00', '03-04T18:00'],
  ['15 10 ? * 6L 2025', '03-28T10:15', '04-25T10:15'],
  ['0/15 * * * ? *', '03-01T00:15', '03-01T00:30'],
  ['0 0 12 * * ?', '03-01T12:00', '03-02T12:00'],
  ['0 0 12 ? * MON', '03-03T12:00', '03-10T12:00'],
  ['0 0 12 1-7 * +MON', '03-03T12:00', '04-07T12:00'],
  ['0 12 2 * MON', '03-02T12:00', '03-03T12:00'],
  ['0 12 * * 1', '03-03T12:00', '03-10T12:00'],
])('%s is due at the times of its dialect', (cron, ...expected) => {
  expect(next(cron)).toEqual(expected)
  expect(describeAmbiguity(cron, 'UTC')).toBeUndefined()
})

it('refuses an abbreviation that would be another zone', () => {
  expect(() => next('0 9 * * *', 'BST')).toThrow('Europe/London')
})

it.each([
  ['0 0 12 ? * 2-6', 'UTC', 'Quartz'],
  ['0 0 12 1-7 * MON', 'UTC', 'Spring'],
  ['0 9 * * *', 'EST', 'America/New_York'],
])('%s in %s is ambiguous', (cron, timeZone, advice) => {
  expect(describeAmbiguity(cron, timeZone)).toContain(advice)
})

it.each([
  ['CRON_TZ=Europe/Berlin 0 3 * * *', 'option timeZone'],
  ['rate(5 minutes)', 'everyMs'],
  ['@every 5m', 'everyMs'],
])('says what to write in place of %s', (cron, advice) => {
  expect(() => next(cron)).toThrow(advice)
})
