/**
 * What a saga concludes from the way in which a step, a pivot or a compensation ends.
 */
import { describe, expect, it } from 'vitest'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import {
  InvalidArgumentError,
  refuse,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import { withUnknownOutcome } from '../../../../src/core/errors/inner-outcome.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const retry = { attemptsMax: 2, parkAfter: 3, baseMs: 1, capMs: 1 }
const settle = (node) => sleep(node.runtime.timers, 5_000)
const thrower = (error) => () => Promise.reject(error)
const failures = {
  'not-applied': thrower(new UnavailableError('the journal is down')),
  invalid: thrower(new InvalidArgumentError('the journal refuses the line')),
  'a refusal in doubt': () => withUnknownOutcome(refuse('no cover')),
}

/** Debits, and then ends as `then` says. */
function debit(then) {
  const debited = new Set()
  const run = (_, context) => {
    debited.add(context.id)
    return then(context)
  }
  return { debited, run, compensate: (_, { id }) => void debited.delete(id) }
}

describe.each(Object.entries(failures))('a step that fails halfway with %s', (_, fail) => {
  const places = {
    'in sequence': (_node, made, step) => made.step('debit', step),
    'in a branch': (_node, made, step) => made.parallel({ debit: step, other: { run() {} } }),
    'in a nested saga': (node, made, step) =>
      made.step('inner', { saga: saga(node, 'inner', { version: 1 }).step('debit', step) }),
  }
  it.each(Object.entries(places))('is compensated %s', (_, place) =>
    withNode(async ({ node }) => {
      const { debited, ...step } = debit(fail)
      const made = place(node, saga(node, 'transfer', { version: 1 }), { ...step, retry })
      expect([(await made.run(1)).status, debited.size]).toEqual(['rolled-back', 0])
    })(),
  )

  it(
    'is cancelled in TCC',
    withNode(async ({ node }) => {
      const { debited, run, compensate } = debit(fail)
      const made = tcc(node, 'transfer', { version: 1 }).step('debit', {
        try: run,
        confirm() {},
        cancel: compensate,
      })
      expect([(await made.run(1)).status, debited.size]).toEqual(['rolled-back', 0])
    }),
  )

  it(
    'parks the saga if it is the pivot',
    withNode(async ({ node }) => {
      const { debited, ...first } = debit(() => {})
      const made = saga(node, 'order', { version: 1 })
        .step('stock', first)
        .step('pay', { run: fail, pivot: true, retry })
      await made.begin(1, { id: '1' })
      await settle(node)
      expect([(await made.find('1')).status, debited.size]).toEqual(['parked', 1])
      expect(await made.cancel('1', 'too late')).toBe(false)
    }),
  )
})

describe('a pivot that refuses after an attempt with an unknown outcome', () => {
  function order(node, options = {}) {
    const { debited, ...first } = debit(() => {})
    const run = (_, { attempt }) =>
      attempt === 1 ? Promise.reject(new Error('reset')) : refuse('declined')
    const made = saga(node, 'order', { version: 1 })
      .step('stock', first)
      .step('pay', { run, pivot: true, ...options })
    return { made, debited }
  }

  it(
    'parks the saga, until an operator rolls it back',
    withNode(async ({ node }) => {
      const { made, debited } = order(node)
      await made.begin(1, { id: '1' })
      expect(await made.rollBack('1', 'too early')).toBe(false)
      await settle(node)
      expect(await made.find('1')).toMatchObject({
        status: 'parked',
        reason: expect.stringContaining('earlier attempt'),
      })
      expect(debited.size).toBe(1)
      expect(await made.rollBack('1', 'the bank has no charge')).toBe(true)
      expect(await made.wait('1')).toEqual({
        status: 'rolled-back',
        reason: 'the bank has no charge',
      })
      expect(debited.size).toBe(0)
    }),
  )

  it(
    'rolls back with refusalIsFinal',
    withNode(async ({ node }) => {
      const { made } = order(node, { refusalIsFinal: true })
      expect(await made.run(1)).toEqual({ status: 'rolled-back', reason: 'declined' })
    }),
  )
})

it(
  'rollBack leaves a saga alone that is parked after its pivot',
  withNode(async ({ node }) => {
    const made = saga(node, 'order', { version: 1 })
      .step('pay', { run() {}, pivot: true })
      .step('ship', { run: () => refuse('no van') })
    await made.begin(1, { id: '1' })
    await settle(node)
    expect([await made.rollBack('1', 'no'), (await made.find('1')).status]).toEqual([
      false,
      'parked',
    ])
  }),
)

it.each([
  ['returns', () => refuse('the card is closed')],
  ['resolves to', async () => refuse('the card is closed')],
  ['throws', thrower(refuse('the card is closed'))],
])('a compensation that %s a refusal has failed', (_, compensate) =>
  withNode(async ({ node }) => {
    const inner = saga(node, 'inner', { version: 1 }).step('charge', { run() {}, compensate })
    const made = saga(node, 'order', { version: 1 })
      .step('pay', { saga: inner })
      .step('stock', { run: () => refuse('sold out') })
    await made.begin(1, { id: '1' })
    await settle(node)
    expect(await made.find('1')).toMatchObject({ status: 'parked', reason: 'the card is closed' })
  })(),
)

it(
  'keeps the causes and the stack of a failure',
  withNode(async ({ node }) => {
    const run = thrower(new TypeError('fetch failed', { cause: new Error('ECONNREFUSED') }))
    const made = saga(node, 'order', { version: 1 }).step('pay', { run, attemptsMax: 1 })
    const { reason } = await made.run(1, { id: '1' })
    expect(reason).toBe('step "pay" failed: fetch failed; caused by: Error: ECONNREFUSED')
    expect((await made.find('1')).steps[0].errorStack).toContain('outcomes.test.ts')
  }),
)

it(
  'compensates a step that 0.2 recorded as failed without doubt',
  withNode(async ({ node }) => {
    const error = { code: 'unavailable', message: 'down', outcome: 'not-applied' }
    const state = {
      format: 1,
      saga: 'transfer',
      version: 1,
      input: 1,
      startedAtMs: 0,
      direction: 'forward',
      steps: [{ name: 'debit', status: 'waiting', attempts: 1, failures: 1, error }],
    }
    const value = JSON.stringify({
      format: 2,
      status: 'open',
      epoch: 1,
      stamp: 'a',
      requests: [],
      state,
    })
    const records = await node.port('records')
    await records.put({
      space: 'decision',
      key: 'saga/transfer/1',
      expected: 'absent',
      value,
      dueInMs: 0,
    })
    const undone = []
    const made = saga(node, 'transfer', { version: 1 }).step('debit', {
      run: () => refuse('no cover'),
      compensate: (input) => undone.push(input),
    })
    await node.start()
    expect([(await made.wait('1')).status, undone]).toEqual(['rolled-back', [1]])
  }),
)
