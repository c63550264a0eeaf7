import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import {
  describeError,
  errorFields,
  errorMessage,
  errorReport,
  errorText,
} from '../../../src/core/errors/describe-error.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import { oddValues } from '../../failures/odd-values.ts'

const refused = (address: string) =>
  Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' })

it.each(Object.entries(oddValues))('describes %s as storable text', (_, make) => {
  for (const describe of [errorText, errorReport, errorMessage]) {
    const text = describe(make())
    expect(text).not.toBe('')
    expect(text.isWellFormed() && !/\0|hunter2/.test(text)).toBe(true)
  }
  expect(JSON.stringify(errorFields(make()))).toContain('"error"')
})

it('keeps the chain of causes and the members of an AggregateError', () => {
  const cause = new AggregateError([refused('::1:80'), refused('127.0.0.1:80')])
  const error = new TypeError('fetch failed', { cause })
  expect(errorText(error)).toBe(
    'TypeError: fetch failed; caused by: AggregateError [Error: connect ECONNREFUSED ::1:80; Error: connect ECONNREFUSED 127.0.0.1:80]',
  )
  expect(errorMessage(cause)).toBe('connect ECONNREFUSED ::1:80; connect ECONNREFUSED 127.0.0.1:80')
  expect(errorReport(error)).toMatch(/^TypeError: fetch failed\n +at .*describe-error\.test\.ts/)
})

it('keeps the code, and does not repeat a cause that the message quotes', () => {
  const cause = Object.assign(new Error('duplicate key'), { code: '23505' })
  expect(errorText(cause)).toBe('Error: duplicate key (23505)')
  expect(errorFields(new UnavailableError('insert failed: duplicate key', { cause }))).toEqual({
    error: 'UnavailableError: insert failed: duplicate key',
    errorCode: 'unavailable',
    errorOutcome: 'not-applied',
    errorStack: expect.stringContaining('Caused by: Error: duplicate key (23505)'),
  })
})

class Order {
  card = 'plover'
}

it.each([
  [{ status: 402, body: { card: 'plover' }, pin: 1234 }, '{ status: 402, body: …, pin: … }'],
  [
    { message: 'declined', code: 'card', name: ['plover'] },
    '{ message: "declined", code: "card", name: … }',
  ],
  [{ cause: 'plover' }, '{ cause: … }'],
  [new Order(), 'Order { card: … }'],
  [['plover'], 'Array(1)'],
  [new URL('http://shop.example/plover'), 'URL {}'],
  [new Response('plover', { status: 502 }), 'Response { status: 502 }'],
  [Object('plover'), 'String {}'],
  ['no such card', 'no such card'],
])('shows only the type, keys and listed fields of %o', (thrown, text) => {
  expect(errorText(thrown)).toBe(text)
  expect(errorText(new Error('failed', { cause: thrown }))).toBe(
    `Error: failed; caused by: ${text}`,
  )
})

it('knows an error of another realm', () => {
  const error = runInNewContext('new RangeError("far")')
  expect(describeError(error)).toMatchObject({ name: 'RangeError', message: 'far' })
})

it('is bounded, and a long chain keeps its root cause', () => {
  let error = new Error('root')
  for (let n = 0; n < 7; n++) error = new Error('x'.repeat(1_000_000), { cause: error })
  expect(errorText(error).length).toBeLessThanOrEqual(1_000)
  expect(errorReport(error).length).toBeLessThanOrEqual(4_000)
  expect(errorReport(error)).toContain('Caused by: Error: root')
  const endless = (): object => Object.defineProperty(new Error('e'), 'cause', { get: endless })
  expect(errorReport(endless()).match(/Caused by/g)).toHaveLength(8)
})
