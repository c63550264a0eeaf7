/** The types of `Temporal` have no fields of their own, so a comparison by fields would find all their values equal. */
import { expect, it, onTestFinished } from 'vitest'
import { lossless } from '../../../src/api/codecs.ts'
import { cache } from '../../../src/api/data.ts'
import { job, workflow } from '../../../src/api/jobs.ts'
import { testNode } from '../../../src/api/testing.ts'
import { isSameValue } from '../../../src/core/values/same-value.ts'
import { createSerializer } from '../../../src/core/values/serializer.ts'

const values = [
  Temporal.Duration.from('-P1Y2M3DT4H5M6.000000007S'),
  Temporal.Instant.from('2030-01-02T03:04:05.123456789Z'),
  Temporal.PlainDate.from('2030-01-02[u-ca=hebrew]'),
  Temporal.PlainDateTime.from('2030-01-02T03:04:05'),
  Temporal.PlainMonthDay.from('02-29'),
  Temporal.PlainTime.from('03:04:05.006'),
  Temporal.PlainYearMonth.from('2030-01'),
  // The second of the two times at which the clocks show 02:30.
  Temporal.ZonedDateTime.from('2030-10-27T02:30+01:00[Europe/Berlin]'),
]
const shown = (list) => Array.from(list, (value) => `${value.constructor.name} ${value}`)

it.each([
  ['the default encoding', undefined],
  ['the lossless codec', lossless],
])('%s keeps every type of Temporal', (_, codec) => {
  const serializer = createSerializer('the payload', codec)
  const copy = (value) => serializer.parse(serializer.stringify(value))
  expect(shown(values.map(copy))).toEqual(shown(values))
  expect(shown(copy(new Set(values)))).toEqual(shown(values))
  expect(shown(copy(values.map((at) => ({ at }))).map(({ at }) => at))).toEqual(shown(values))
})

it('caches, jobs and the steps of workflows keep them', async () => {
  const node = await testNode()
  onTestFinished(() => node.stop())
  const days = cache(node, 'days', { freshMs: 60_000 })
  const echo = job(node, 'echo')
  echo.consume((input) => input)
  const replayed = workflow(node, 'replayed', {}, (input, flow) => flow.step('echo', () => input))
  await node.start()
  await days.set('all', values)
  expect(shown(await days.get('all'))).toEqual(shown(values))
  expect(shown((await echo.run(values)).result)).toEqual(shown(values))
  expect(shown((await replayed.run(values, { id: 'one' })).result)).toEqual(shown(values))
})

it('two of them are the same only if they have the same value', () => {
  const day = (text) => ({ at: Temporal.PlainDate.from(text) })
  expect(isSameValue(day('2030-01-02'), day('2030-01-02'))).toBe(true)
  expect(isSameValue(day('2030-01-02'), day('2030-01-03'))).toBe(false)
})
