import { expect, it } from 'vitest'
import { InvalidArgumentError } from '../../../src/core/errors/errors.ts'
import {
  requireBigint,
  requireInteger,
  requireLength,
  requireNumber,
  requireOneOf,
  requireText,
} from '../../../src/core/options/arguments.ts'

/** What callers without types send, by accident or on purpose. */
const hostile: readonly unknown[] = [
  null,
  undefined,
  Number.NaN,
  1e300,
  -1,
  {},
  [],
  Object.create(null),
  Symbol('x'),
  () => 1,
  '',
  '  ',
  '\ud83d',
  'x'.repeat(10_000_000),
  2n ** 100_000n,
  true,
]

function errorOf(check: () => void): unknown {
  try {
    check()
    return undefined
  } catch (error) {
    return error
  }
}

it('G-10: whatever comes in, the answer is a short InvalidArgumentError that names the option', () => {
  const checks: Readonly<Record<string, (value: never) => void>> = {
    requireInteger: (value) => requireInteger('option', value, 1, 10),
    requireNumber: (value) => requireNumber('option', value, 0, 10),
    requireBigint: (value) => requireBigint('option', value, 1n),
    requireText: (value) => requireText('option', value, 10),
    requireOneOf: (value) => requireOneOf('option', value, ['a', 'b']),
  }
  for (const [name, check] of Object.entries(checks)) {
    for (const value of hostile) {
      const error = errorOf(() => check(value as never))
      expect(error, `${name}(${typeof value})`).toBeInstanceOf(InvalidArgumentError)
      const { message, outcome } = error as InvalidArgumentError
      expect(outcome).toBe('invalid')
      expect(message).toMatch(/^option (is|has) .+; expected /)
      expect(message.length).toBeLessThan(200)
    }
  }
})

it('the message has the value and the expectation', () => {
  const messages = [
    () => requireInteger('ttlMs', 0.5, 1, 10),
    () => requireOneOf('overflow', '__proto__', ['reject', 'drop-oldest']),
    () => requireLength('holder', 'x'.repeat(300), 200),
    () => requireBigint('token', -5n, 0n),
  ].map((check) => String(errorOf(check)))
  expect(messages).toEqual([
    expect.stringContaining('ttlMs is 0.5; expected a whole number from 1 to 10'),
    expect.stringContaining('overflow is "__proto__"; expected "reject" or "drop-oldest"'),
    expect.stringContaining('holder is 300 characters long; expected at most 200 characters'),
    expect.stringContaining('token is -5n; expected a bigint from 0 to 2^63 - 1'),
  ])
})

it('what is within the limits passes, up to their ends', () => {
  requireInteger('n', 1, 1, 10)
  requireInteger('n', 10, 1, 10)
  requireNumber('n', Number.POSITIVE_INFINITY, 0, Number.POSITIVE_INFINITY)
  requireBigint('n', 2n ** 63n - 1n, 0n)
  requireText('n', '🔒'.repeat(5), 10)
  requireLength('n', '', 0)
  requireOneOf('n', 'a', ['a'])
})
