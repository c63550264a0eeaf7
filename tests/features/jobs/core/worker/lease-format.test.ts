import { expect, it } from 'vitest'
import {
  createLeaseNamer,
  decodeTakenAttempt,
  encodeAttempt,
  formatReceipt,
  hasLostLease,
  newWorkerId,
  parseProcessName,
  parseWorkerId,
  readJobAttemptsMax,
} from '../../../../../src/features/jobs/core/worker/lease-format.ts'

it('names the worker and the process in a short ASCII lease', () => {
  const runtime = {
    random: { id: () => 'w'.repeat(32) },
    identity: { process: `${'x'.repeat(99)}ä@b.c:d/e-1` },
  }
  const lease = createLeaseNamer(runtime, newWorkerId(runtime))()
  const [worker, process] = ['w'.repeat(16), `${'x'.repeat(53)}__b.c:d/e-1`]
  expect([lease, parseWorkerId(lease), parseProcessName(lease)]).toEqual([
    `${worker}.0@${process}`,
    worker,
    process,
  ])
  expect(parseProcessName(undefined)).toBeUndefined()
})

it.each([
  [undefined, false],
  ['w.0', false],
  ['w.0@host', true],
  ['1w.0@host1:80', true],
  [formatReceipt('w.0@host', 1), false],
  [formatReceipt('w.0@host', 12), false],
])('the receipt %s shows a lost lease: %s', (receipt, isLost) => {
  expect(hasLostLease({ receipt })).toBe(isLost)
})

it.each([
  ['{}', undefined],
  ['{"version":2}', undefined],
  ['{"attemptsMax":25}', 25],
  ['{"attemptsMax" : 3, broken', 3],
])('reads the limit of %s as %s', (meta, attemptsMax) => {
  expect(readJobAttemptsMax({ meta })).toBe(attemptsMax)
})

it.each([
  [encodeAttempt(1, 3) + 1, 3, 2],
  [encodeAttempt(2, 3) + 2, 3, 3],
  [encodeAttempt(3, 3) + 1, 3, 4],
  [encodeAttempt(0, 3), 3, 0],
  [5, 3, 3],
  [5, undefined, 5],
])(
  'a take of the stored count %i with the limit %s is attempt %i',
  (stored, attemptsMax, attempt) => {
    expect(decodeTakenAttempt(stored, attemptsMax)).toBe(attempt)
  },
)
