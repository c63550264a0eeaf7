import { inspect } from 'node:util'
import { expect, it } from 'vitest'
import { errorReport, errorText } from '../../../src/core/errors/describe-error.ts'
import { CorruptDataError } from '../../../src/core/errors/errors.ts'

function thrownBy(work) {
  try {
    work()
  } catch (error) {
    return error
  }
}

it.each([
  ['JSON.parse', () => JSON.parse('{"card": plover, "more": "to make it long"}'), 'not valid JSON'],
  ['JSON.parse of a short text', () => JSON.parse('plover'), 'not valid JSON'],
  ['BigInt', () => BigInt('plover'), 'to a BigInt'],
  ['Node', () => Buffer.alloc('plover'), 'Received type string'],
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
