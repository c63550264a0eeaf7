import { inspect } from 'node:util'
import { type } from 'arktype'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { errorReport, errorText } from '../../../src/core/errors/describe-error.ts'
import { CorruptDataError } from '../../../src/core/errors/errors.ts'

function thrownBy(work) {
  try {
    work()
  } catch (error) {
    return error
  }
}

const text = JSON.stringify({ note: "it's\n", card: 'plover' }, null, 1)
const order = { card: 'plover' }
const quoting = { error: ({ input }) => `${input} is no card` }

it.each([
  ['JSON.parse', () => JSON.parse('{"card": plover, "more": "to make it long"}'), 'not valid JSON'],
  ['JSON.parse of a short text', () => JSON.parse('plover'), 'not valid JSON'],
  ['BigInt', () => BigInt('plover'), 'to a BigInt'],
  ['Node', () => Buffer.alloc('plover'), 'Received type string'],
  ['an assignment', () => Object.assign(text, { 0: 1 }), 'read only property'],
  [
    'a new property',
    () => {
      text.seen = true
    },
    "Cannot create property 'seen' on string",
  ],
  ['the operator in', () => 'card' in text, "to search for 'card' in"],
  ['a list of entries', () => new Map([text]), 'is not an entry object'],
  ['valibot', () => v.parse(v.object({ card: v.number() }), order), 'card: expected number'],
  ['zod', () => z.object({ card: z.number(quoting) }).parse(order), 'card: expected number'],
  [
    'arktype',
    () => type({ card: ['number', '@', { message: ({ data }) => data }] }).assert(order),
    'card: expected',
  ],
  [
    'a wrapper that repeats the message of a schema',
    () => {
      const cause = thrownBy(() => v.parse(v.pipe(v.string(), v.email()), 'plover'))
      throw new Error(`bad address: ${cause.message}`, { cause })
    },
    'bad address: fails the rule email',
  ],
])('the report of an error of %s has no input', (_, work, rest) => {
  const report = errorReport(thrownBy(work))
  expect(report).not.toContain('plover')
  expect(report).toContain(rest)
})

it('a failed query of Drizzle keeps its statement, but not its parameters', () => {
  expect(errorText(new Error('Failed query: insert into a values ($1)\nparams: plover'))).toBe(
    'Error: Failed query: insert into a values ($1)\nparams: ***',
  )
})

it('a cause prints without the input, and code can still read it', () => {
  for (const work of [() => JSON.parse('plover'), () => new URL('plover')]) {
    const error = new CorruptDataError('it cannot be read', { cause: thrownBy(work) })
    expect(inspect(error)).not.toContain('plover')
  }
  const { cause } = new CorruptDataError('no URL', { cause: thrownBy(() => new URL('plover')) })
  expect(cause.input).toBe('plover')
  expect(inspect(cause)).toContain('ERR_INVALID_URL')
})

it("leaves the properties of the application's own error", () => {
  const cause = Object.assign(new Error('declined'), { orderId: 7 })
  expect(inspect(new CorruptDataError('failed', { cause }))).toContain('orderId: 7')
})
