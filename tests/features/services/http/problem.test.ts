import { expect, test } from 'vitest'
import * as errors from '../../../../src/core/errors/errors.ts'
import { problemOf } from '../../../../src/features/services/http/problem.ts'

const words = 'db-7.internal'
const options = { cause: new Error('hidden'), details: { table: 'hidden' } }

test.each([
  [new errors.InvalidArgumentError(words, options), 400, 'invalid', true],
  [new errors.SchemaMismatchError(words, options), 400, 'invalid', true],
  [new errors.KeyReusedError(words, options), 422, 'invalid', true],
  [new errors.Refusal(words, options), 409, 'not-applied', true],
  [new errors.LimitExceededError(words, options), 429, 'not-applied', false],
  [new errors.UnavailableError(words, options), 503, 'not-applied', false],
  [new errors.DeadlineExceededError('not-applied', words), 503, 'not-applied', false],
  [new errors.DeadlineExceededError('unknown', words), 504, 'unknown', false],
  [new errors.CorruptDataError(words, options), 500, 'invalid', false],
  [new TypeError(words), 500, 'unknown', false],
  [words, 500, 'unknown', false],
])('%s is %i and %s; its words are shown: %s', (error, status, outcome, shown) => {
  const problem = problemOf(error)
  expect(problem).toMatchObject({ status, body: { status, outcome } })
  expect(JSON.stringify(problem).includes(words)).toBe(shown)
  expect(JSON.stringify(problem)).not.toContain('hidden')
})

test.each([
  [2_001, '3'],
  [0, '1'],
  [Number.POSITIVE_INFINITY, '1'],
  [undefined, '1'],
])('a wait of %s ms is Retry-After: %s', (retryAfterMs, seconds) => {
  const error = new errors.LimitExceededError('full', { details: { retryAfterMs } })
  expect(problemOf(error).headers['retry-after']).toBe(seconds)
})
