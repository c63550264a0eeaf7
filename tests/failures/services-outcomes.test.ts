/**
 * A function that has done something and then fails in an inner call never says that nothing happened.
 */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  configuration,
  counter,
  httpFence,
  lock,
  readWriteLock,
  semaphore,
} from '../../src/api/coordination.ts'
import { InvalidArgumentError, UnavailableError } from '../../src/api/ports.ts'
import { circuitBreaker, hedge, policy, retry, timeout } from '../../src/api/resilience.ts'
import { client, procedure, serve, service, streamOf } from '../../src/api/services.ts'
import * as internal from '../../src/core/errors/errors.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { toEndpointProblem } from '../../src/features/services/api-endpoints/exposed-procedure.ts'
import { decodeError, encodeError } from '../../src/features/services/rpc/error-codec.ts'
import { HoldfastError, refuse } from '../../src/index.ts'
import { withNode } from '../../src/testing/with-node.ts'

const bank = service('bank', {
  procedures: { pay: procedure(), list: procedure({ output: streamOf() }) },
})
const nobody = service('nobody', { procedures: { call: procedure() } })
const calling = { timeoutMs: 30_000 }
const failureOf = (call) =>
  call.then(
    () => expect.unreachable(),
    (error) => error,
  )
const ttl = { ttlMs: 10_000 }

const innerCalls = {
  'not-applied': (node) => client(node, nobody, calling).call(),
  invalid: (node) => counter(node, 'paid').add('', 1),
}

async function served(node, handlers, options = {}, clientOptions = {}) {
  serve(node, bank, { pay() {}, async *list() {}, ...handlers }, options)
  await node.start()
  return client(node, bank, { ...calling, ...clientOptions })
}

const wrappers = {
  'RPC handler': async (node, work) => (await served(node, { pay: work })).pay(),
  'RPC stream': async (node, work) => {
    const list = async function* () {
      yield await work()
    }
    for await (const _ of await (await served(node, { list })).list());
  },
  'server interceptor': async (node, work) =>
    (await served(node, {}, { interceptors: [work] })).pay(),
  'client interceptor': async (node, work) =>
    (await served(node, {}, {}, { interceptors: [work] })).pay(),
  'lock.run': (node, work) => lock(node, 'own', ttl).run('1', work),
  'semaphore.run': (node, work) => semaphore(node, 'own', { ...ttl, permits: 2 }).run('1', work),
  'write.run': (node, work) => readWriteLock(node, 'own', ttl).write.run('1', work),
  httpFence: (node, work) =>
    httpFence(node, 'own', ttl).handle('1', { headers: { 'fencing-token': '1' } }, work),
  retry: (node, work) => policy(node, 'own', [retry({ attemptsMax: 3 })]).run(work),
  timeout: (node, work) => policy(node, 'own', [timeout({ timeoutMs: 9_000 })]).run(work),
  hedge: (node, work) => policy(node, 'own', [hedge({ delayMs: 9_000 })]).run(work),
}

describe.each(Object.entries(wrappers))('%s', (_, run) => {
  it.each(Object.entries(innerCalls))(
    'is unknown after an inner call that is %s',
    (outcome, inner) =>
      withNode(async ({ node }) => {
        expect(await failureOf(inner(node))).toMatchObject({ outcome })
        let paid = 0
        const work = async () => {
          paid += 1
          await inner(node)
        }
        expect(await failureOf(run(node, work))).toMatchObject({ outcome: 'unknown' })
        expect(paid).toBe(1)
      })(),
  )

  it(
    'passes on a refusal',
    withNode(async ({ node }) => {
      const refused = await failureOf(run(node, () => Promise.reject(refuse('sold out'))))
      expect(refused).toMatchObject({ code: 'refused', outcome: 'not-applied' })
    }),
  )
})

it(
  'an escaped error keeps its class, code, details and stack, and the original is unchanged',
  withNode(async ({ node }) => {
    const lost = new internal.LeaseLostError('too late', { details: { token: '1' } })
    const error = await failureOf(lock(node, 'own', ttl).run('1', () => Promise.reject(lost)))
    expect(error).toBeInstanceOf(internal.LeaseLostError)
    const { code, message, details, stack } = lost
    expect(error).toMatchObject({ code, message, details, stack, outcome: 'unknown' })
    expect(lost.outcome).toBe('not-applied')
    const update = configuration(node, 'own', { initial: 1 }).update(() => {
      throw lost
    })
    expect(await failureOf(update)).toMatchObject({ code, outcome: 'unknown' })
  }),
)

it('the exported error classes match the errors that Holdfast throws', () => {
  class Declined extends HoldfastError {}
  const thrown = new internal.UnavailableError('down')
  expect(thrown).toBeInstanceOf(UnavailableError)
  expect(thrown.constructor).toBe(UnavailableError)
  expect(new UnavailableError('down').name).toBe('UnavailableError')
  expect(new Declined('declined', 'invalid', 'no')).toBeInstanceOf(Declined)
  expect(thrown).not.toBeInstanceOf(Declined)
})

describe('a policy', () => {
  it.each([
    [
      'an error that the work constructs',
      {},
      {},
      () => Promise.reject(new HoldfastError('down', 'not-applied', 'down')),
      3,
      'not-applied',
    ],
    ['a single call', {}, { singleCall: true }, innerCalls['not-applied'], 3, 'not-applied'],
    ['idempotent work', { idempotent: true }, {}, innerCalls['not-applied'], 3, 'unknown'],
    [
      'but no mistake of idempotent work',
      { idempotent: true },
      {},
      innerCalls.invalid,
      1,
      'unknown',
    ],
  ])('retries %s', (_, rule, options, inner, expected, outcome) =>
    withNode(async ({ node }) => {
      let attempts = 0
      const work = () => {
        attempts += 1
        return inner(node)
      }
      const run = policy(node, 'own', [retry({ attemptsMax: 3, ...rule })]).run(work, options)
      const { code } = await failureOf(inner(node))
      expect(await failureOf(run)).toMatchObject({ code, outcome })
      expect(attempts).toBe(expected)
    })(),
  )

  it(
    'neither counts nor hides the mistake of an inner call',
    withNode(async ({ node }) => {
      const breaker = policy(node, 'own', [
        circuitBreaker({ failureShareMax: 0, openMs: 9_000, callsMin: 1 }),
      ])
      for (const _ of [1, 2]) {
        const run = breaker.run(() => innerCalls.invalid(node), { fallback: () => 0n })
        expect(await failureOf(run)).toMatchObject({ code: 'invalid-argument' })
      }
    }),
  )

  const twice = { execute: (work, signal) => work({ signal }).catch(() => work({ signal })) }
  it.each([
    ['hedge', hedge({ delayMs: 10 })],
    ['retry', retry({ attemptsMax: 2, idempotent: true })],
    ['a foreign rule', twice],
  ])('with %s lets no later attempt hide an unknown one', (_, rule) =>
    withNode(async ({ node }) => {
      for (const later of [
        new UnavailableError('down'),
        new InvalidArgumentError('bad'),
        refuse('no'),
      ]) {
        const run = policy(node, 'own', [rule]).run(async ({ attempt }) => {
          await sleep(node.runtime.timers, 50)
          throw attempt === 1 ? new Error('reset') : later
        })
        expect(await failureOf(run)).toMatchObject({ outcome: 'unknown' })
      }
    })(),
  )

  it(
    'is unknown when its fallback fails halfway',
    withNode(async ({ node }) => {
      const run = policy(node, 'own', [timeout({ timeoutMs: 9_000 })]).run(
        () => Promise.reject(new UnavailableError('down')),
        { fallback: () => innerCalls.invalid(node) },
      )
      expect(await failureOf(run)).toMatchObject({ code: 'unavailable', outcome: 'unknown' })
    }),
  )
})

describe('a call', () => {
  const reads = service('reads', { procedures: { read: procedure({ idempotent: true }) } })

  it(
    'stays unknown when its retry waits for a server in vain',
    withNode(async ({ node, another }) => {
      const host = another()
      serve(host, reads, {
        read() {
          void host.stop({ drainMs: 0 })
          return new Promise(() => {})
        },
      })
      await host.start()
      const aborting = new AbortController()
      node.runtime.timers.schedule(700, () => aborting.abort())
      const call = client(node, reads, calling).read(undefined, { signal: aborting.signal })
      expect(await failureOf(call)).toMatchObject({ outcome: 'unknown', details: { attempts: 2 } })
    }),
  )

  it(
    'is not retried after a mistake of its handler, and is no 400 at a door',
    withNode(async ({ node }) => {
      let runs = 0
      serve(node, reads, { read: () => ++runs && innerCalls.invalid(node) })
      await node.start()
      const error = await failureOf(client(node, reads, calling).read())
      expect([runs, error.code, error.outcome]).toEqual([1, 'invalid-argument', 'unknown'])
      expect(toEndpointProblem(error).body).toMatchObject({ status: 500, outcome: 'unknown' })
    }),
  )

  it(
    'is invalid only if its handler has not run',
    withNode(async ({ node }) => {
      const typed = service('typed', {
        procedures: { echo: procedure({ input: z.number(), output: z.number().max(1) }) },
      })
      serve(node, typed, { echo: (given) => given })
      await node.start()
      const { echo } = client(node, typed, calling)
      expect(await failureOf(echo('1'))).toMatchObject({
        code: 'schema-mismatch',
        outcome: 'invalid',
      })
      expect(await failureOf(echo(2))).toMatchObject({
        code: 'schema-mismatch',
        outcome: 'unknown',
      })
      await echo(0, { id: 'one' })
      expect(await failureOf(echo(1, { id: 'one' }))).toMatchObject({
        code: 'id-reused',
        outcome: 'invalid',
      })
    }),
  )

  it(
    'is unknown when its interceptor repeats it and the repetition is refused',
    withNode(async ({ node }) => {
      const again = (call, next) => next(call).then(() => next({ ...call, input: 2 }))
      const pay = (given) => (given === 2 ? refuse('no') : 1)
      const calls = await served(node, { pay }, {}, { interceptors: [again] })
      expect(await failureOf(calls.pay(1))).toMatchObject({ outcome: 'unknown' })
    }),
  )

  it('keeps the unknown outcome of a refusal', () => {
    const late = new internal.HoldfastError('refused', 'unknown', 'no')
    expect(decodeError(encodeError(late, false))).toMatchObject({
      code: 'refused',
      outcome: 'unknown',
    })
  })
})

it.each([
  ['counter.add', 'add', (node) => counter(node, 'own').add('1', 1, { id: 'one' })],
  [
    'configuration.update',
    'put',
    (node) => configuration(node, 'own', { initial: 1 }).update(() => 2),
  ],
])('%s stays unknown when the store is unavailable after a lost answer', (_, method, call) =>
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const errors = [new internal.OutcomeUnknownError('lost'), new internal.UnavailableError('down')]
    const failing = { ...records, [method]: () => Promise.reject(errors.shift()) }
    const error = await failureOf(call({ ...node, port: async () => failing }))
    expect(error).toMatchObject({ message: 'down', outcome: 'unknown' })
  })(),
)
