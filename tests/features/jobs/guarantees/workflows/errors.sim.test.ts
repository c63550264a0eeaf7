/** What a workflow function sees of a step's error, and what its own errors do to the run. */

import { describe, expect } from 'vitest'
import { isRefusal, outcomeOf, refuse } from '../../../../../src/core/errors/errors.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

describe('the copy of an error', () => {
  async function copyOf(fixture, thrown) {
    let copy: Error
    await begun(fixture, async (flow) => {
      const work = () => Promise.reject(thrown)
      copy = await flow.step('a', work, { attemptsMax: 1 }).catch((error) => error)
    })
    return copy
  }

  for (const type of [Error, TypeError, RangeError, SyntaxError, ReferenceError, URIError]) {
    test(`keeps the class ${type.name} and the stack, and no other fields`, async (fixture) => {
      const copy = await copyOf(fixture, new type('down'))
      expect(copy.constructor).toEqual(type)
      expect(Object.keys(copy)).toEqual([])
      expect('cause' in copy).toBe(false)
      expect(copy.stack).toMatch(new RegExp(`^${type.name}: down\\n\\s*at `))
      expect(Object.getOwnPropertyDescriptor(copy, 'name')).toMatchObject({
        writable: true,
        configurable: true,
      })
    })
  }

  test('is an Error without frames if a string was thrown', async (fixture) => {
    const { name, message, stack } = await copyOf(fixture, 'down')
    expect(name).toBe('Error')
    expect(message).toBe('down')
    expect(stack).toBe('Error: down')
  })

  test('keeps the errors of an AggregateError, with their codes and causes', async (fixture) => {
    const inner = Object.assign(new RangeError('a', { cause: new URIError('b') }), { code: 'E_A' })
    const copy = await copyOf(fixture, new AggregateError([inner], 'all'))
    expect(copy.constructor).toEqual(AggregateError)
    expect(copy.message).toBe('all')
    expect(copy.errors).toMatchObject([
      { name: 'RangeError', message: 'a', code: 'E_A', cause: { name: 'URIError', message: 'b' } },
    ])
  })

  test("keeps a refusal's details", async (fixture) => {
    const copy = await copyOf(fixture, refuse('no', { why: [1] }))
    expect(isRefusal(copy)).toBe(true)
    expect(copy.outcome).toBe('not-applied')
    expect(copy.details).toEqual({ why: [1] })
  })

  test('is no refusal for a code that only ends like one', async (fixture) => {
    const copy = await copyOf(fixture, Object.assign(new Error('x'), { code: 'link-refused' }))
    expect(isRefusal(copy)).toBe(false)
    expect(copy.code).toBe('link-refused')
    expect(outcomeOf(copy)).toBe('unknown')
  })
})

for (const [thrown, status] of [
  [undefined, 'failed'],
  [new RangeError('x'), 'failed'],
  [new ReferenceError('x'), 'parked'],
]) {
  test(`a function that throws ${thrown} is ${status}`, async (fixture) => {
    const runs = await begun(fixture, () => Promise.reject(thrown))
    expect((await runs.find('r')).status).toBe(status)
  })
}
