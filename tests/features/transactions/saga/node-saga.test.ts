/**
 * Sagas as a user writes them, over a node.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { Observer } from '../../../../src/core/observability/observer.ts'
import { findTransactions } from '../../../../src/features/transactions/find-transactions/find-transactions.ts'
import { type Saga, saga } from '../../../../src/features/transactions/saga/saga.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const run = (): void => {}

type Event = Readonly<Record<string, unknown>>

/** Observes a node: `told.sagaStepFailed` has the fields of each such event. */
function listening(): { observe: Partial<Observer>[]; told: Record<string, Event[]> } {
  const told: Record<string, Event[]> = {}
  const event = (name: string, fields: Event = {}): void => {
    told[name] = [...(told[name] ?? []), fields]
  }
  return { observe: [{ event }], told }
}

describe('saga', () => {
  it(
    'commits with the results of its steps, also before the node starts',
    withNode(async ({ node }) => {
      const trip = saga<{ user: number }>(node, 'trip', { version: 1 })
        .step('flight', { run: ({ user }) => ({ seat: user + 1 }), compensate: run })
        .step('pay', { run: (_, { results }) => results.flight.seat * 100, pivot: true })
      const end = await trip.run({ user: 2 }, { id: 't1' })
      expect(end).toEqual({ status: 'committed', results: { flight: { seat: 3 }, pay: 300 } })
      await node.start()
      expect(await trip.run({ user: 2 }, { id: 't1' })).toEqual(end)
      expect(await trip.find('t1')).toMatchObject({
        name: 'trip',
        status: 'ended',
        steps: [{ name: 'flight', status: 'done', attempts: 1 }, { name: 'pay' }],
        end: { status: 'committed' },
      })
      expect(await trip.find('t2')).toBeUndefined()
    }),
  )

  it('SG-2: a last step that throws, without a way back, turns the saga back', () => {
    const { observe, told } = listening()
    return withNode(
      async ({ node }) => {
        const undone: unknown[] = []
        const trip = saga(node, 'trip', { version: 1 })
          .step('flight', {
            run: () => 'seat 3',
            compensate: (_, { id, result }) => undone.push([id, result]),
          })
          .step('hotel', { run, compensate: (_, { id }) => undone.push(id) })
          .step('pay', {
            run: () => {
              throw new Error('card refused')
            },
            attemptsMax: 2,
          })
        await node.start()
        const end = await trip.run({}, { id: 't1' })
        expect(end).toEqual({ status: 'rolled-back', reason: 'step "pay" failed: card refused' })
        expect(undone).toEqual([
          expect.stringContaining('trip/t1/hotel~'),
          [expect.stringContaining('trip/t1/flight~'), 'seat 3'],
        ])
        const facts = { saga: 'trip', id: 't1', step: 'pay', error: 'card refused', attemptsMax: 2 }
        expect(told.sagaStepFailed).toMatchObject([
          { ...facts, ending: 'failed', attempt: 1, retryMs: expect.any(Number) },
          { ...facts, ending: 'failed', attempt: 2, next: 'undo what was done' },
        ])
      },
      { observe },
    )()
  })

  it(
    'SG-3: a pivot that refuses turns the saga back, with the words of the refusal',
    withNode(async ({ node }) => {
      const trip = saga(node, 'trip', { version: 1 })
        .step('flight', { run, compensate: run })
        .step('pay', { run: () => refuse('card declined'), pivot: true })
        .step('thank', { run })
      await node.start()
      expect(await trip.run({})).toEqual({ status: 'rolled-back', reason: 'card declined' })
    }),
  )

  it(
    'SG-4: one that cannot go on after its pivot is parked, and the node tells it',
    withNode(async ({ node }) => {
      const parked: unknown[] = []
      node.on('transactionParked', (event) => parked.push(event))
      const trip = saga(node, 'trip', { version: 1 })
        .step('pay', { run, pivot: true })
        .step('thank', { run: () => refuse('no stamps') })
      await node.start()
      await trip.begin({}, { id: 't1' })
      while ((await trip.find('t1'))?.status !== 'parked') await sleep(node.runtime.timers, 50)
      expect(parked).toEqual([{ name: 'trip', id: 't1', step: 'thank' }])
      expect(await trip.cancel('t1', 'too late')).toBe(false)
    }),
  )

  it(
    'SG-4: an operator tries a parked step again, or takes it for settled',
    withNode(async ({ node, another }) => {
      let isClosed = true
      const trip = saga(node, 'trip', { version: 1 })
        .step('pay', { run, pivot: true })
        .step('thank', { run: () => (isClosed ? refuse('no stamps') : 'sent') })
        .step('end', { run: () => 'over' })
      await node.start()
      const parked = async (id: string) => {
        while ((await trip.find(id))?.status !== 'parked') await sleep(node.runtime.timers, 50)
      }
      await trip.begin({}, { id: 't1' })
      await trip.begin({}, { id: 't2' })
      await Promise.all([parked('t1'), parked('t2')])
      expect((await trip.find('t1'))?.steps[1]).toMatchObject({
        error: 'no stamps',
        startedAtMs: expect.any(Number),
        endedAtMs: expect.any(Number),
      })
      expect(await trip.skip('t1', 'end')).toBe(false)
      expect(await trip.skip('t1')).toBe(true)
      const results = { pay: null, thank: null, end: 'over' }
      expect(await trip.wait('t1')).toEqual({ status: 'committed', results })
      // From another process, that runs no sagas.
      const operator = another()
      const there = saga(operator, 'trip', { version: 1 }).step('none', { run })
      isClosed = false
      const requestedMs = node.runtime.clock.monotonicMs()
      expect(await there.retry('t2')).toBe(true)
      expect(await trip.wait('t2')).toMatchObject({ results: { thank: 'sent' } })
      expect(node.runtime.clock.monotonicMs() - requestedMs).toBeLessThan(2_000)
      expect(await there.retry('t2')).toBe(false)
      await operator.stop()
    }),
  )

  it(
    'G-5: cancelled before it begins, it never does',
    withNode(async ({ node }) => {
      let ran = false
      const trip = saga(node, 'trip', { version: 1 }).step('a', {
        run: () => {
          ran = true
        },
      })
      await node.start()
      expect(await trip.cancel('t1', 'changed my mind')).toBe(true)
      expect(await trip.cancel('t1', 'again')).toBe(false)
      expect(await trip.run({}, { id: 't1' })).toEqual({
        status: 'rolled-back',
        reason: 'changed my mind',
      })
      expect(ran).toBe(false)
    }),
  )
})

describe('a definition', () => {
  it(
    'is complete at the start, or at its first run, and made once',
    withNode(async ({ node }) => {
      const early = saga(node, 'early', { version: 1 }).step('a', { run })
      const late = saga(node, 'late', { version: 1 }).step('a', { run })
      await early.run({})
      expect(() => early.step('b', { run })).toThrow(/add all steps first/)
      late.step('b', { run })
      await node.start()
      expect(() => late.step('c', { run })).toThrow(/add all steps first/)
      expect(() => saga(node, 'late', { version: 1 })).toThrow(/defined already/)
      const afterwards = saga(node, 'afterwards', { version: 1 }).step('a', { run: () => 1 })
      expect(await afterwards.run({})).toEqual({ status: 'committed', results: { a: 1 } })
    }),
  )

  it(
    'SG-7: versions stand side by side, and new instances begin on the highest',
    withNode(async ({ node }) => {
      const version = (number: number): Saga<unknown, { readonly a: number }> =>
        saga(node, 'trip', { version: number }).step('a', { run: () => number })
      const newest = version(2)
      const old = version(1)
      await node.start()
      for (const trip of [newest, old]) {
        expect(await trip.run({})).toEqual({ status: 'committed', results: { a: 2 } })
      }
    }),
  )

  it(
    'G-9: what the types forbid is refused by name, and never a TypeError',
    withNode(async ({ node }) => {
      const odd = [null, undefined, Number.NaN, -1, 1e300, '', '__proto__', '\ud800', {}] as never[]
      const refused = { code: 'invalid-argument' }
      for (const value of odd) {
        if (value !== ('__proto__' as never)) {
          expect(() => saga(node, value, { version: 1 })).toThrow(expect.objectContaining(refused))
        }
        // The options and their version have defaults.
        if (value === undefined) continue
        if (value !== odd.at(-1))
          expect(() => saga(node, 'odd', value)).toThrow(expect.objectContaining(refused))
        expect(() => saga(node, 'odd', { version: value })).toThrow(
          expect.objectContaining(refused),
        )
      }
      const trip = saga(node, 'trip', { version: 1 })
      for (const value of odd) {
        expect(() => trip.step('a', value)).toThrow(expect.objectContaining(refused))
        expect(() => trip.step('a', { run: value })).toThrow(expect.objectContaining(refused))
      }
      trip.step('a', { run })
      await expect(trip.begin({}, { id: '' })).rejects.toMatchObject(refused)
      await expect(trip.begin('x'.repeat(10_000_000))).rejects.toMatchObject(refused)
      await expect(trip.begin(Symbol())).rejects.toMatchObject(refused)
    }),
  )
})

describe('stopping the node', () => {
  const order = (log: string[], name: string, node: Parameters<typeof saga>[0], stepMs: number) => {
    const step = {
      run: async (_: unknown, { id, signal }: { id: string; signal: AbortSignal }) => {
        log.push(`${name} ${id}`)
        await sleep(node.runtime.timers, stepMs, { signal })
        log.push(`${name} done`)
      },
      compensate: run,
    }
    return saga(node, 'order', { version: 1, ttlMs: 60_000 }).step('a', step).step('b', step)
  }

  it(
    'lets the running step end within drainMs, and another process goes on',
    withNode(async ({ node, another }) => {
      const log: string[] = []
      const leaving = another()
      const first = order(log, 'first', leaving, 3_000)
      await leaving.start()
      const reported = first.run({}, { id: '1' }).catch((error: unknown) => error)
      await sleep(node.runtime.timers, 500)
      const second = order(log, 'second', node, 10)
      await node.start()
      await leaving.stop({ drainMs: 5_000 })
      expect(await reported).toMatchObject({ code: 'outcome-unknown', details: { id: '1' } })
      expect((await second.wait('1')).status).toBe('committed')
      expect(log.map((line) => line.split('~')[0])).toEqual([
        'first order/1/a',
        'first done',
        'second order/1/b',
        'second done',
      ])
    }),
  )

  it(
    'and then aborts it: the step is repeated under the same id',
    withNode(async ({ node, another }) => {
      const log: string[] = []
      const leaving = another()
      const first = order(log, 'first', leaving, 30_000)
      await leaving.start()
      await first.begin({}, { id: '1' })
      await sleep(node.runtime.timers, 500)
      const second = order(log, 'second', node, 10)
      await node.start()
      const startMs = node.runtime.clock.monotonicMs()
      await leaving.stop({ drainMs: 1_000 })
      expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(1_500)
      expect((await second.wait('1')).status).toBe('committed')
      expect(log[0]).toContain('first order/1/a~')
      expect(log[1]).toBe(log[0].replace('first', 'second'))
    }),
  )
})

describe('many sagas on one node', () => {
  it(
    'G-11: each has room of its own, and a long row before one does not hide what is due of another',
    withNode(async ({ node, another }) => {
      let now = 0
      let peak = 0
      const slow = saga(node, 'slow', { version: 1, concurrency: 1 }).step('a', {
        run: async () => {
          now += 1
          peak = Math.max(peak, now)
          await sleep(node.runtime.timers, 1_000)
          now -= 1
        },
      })
      const quickOn = (own: typeof node) => {
        const step = { run: () => sleep(own.runtime.timers, 200) }
        return saga(own, 'quick', { version: 1 }).step('a', step).step('b', step)
      }
      const quick = quickOn(node)
      await node.start()
      const ids = Array.from({ length: 100 }, (_, index) => `${index}`)
      await Promise.all(ids.map((id) => slow.begin({}, { id })))
      const leaving = another()
      // It knows the slow one, too: otherwise it would put the row off, to see what is behind.
      saga(leaving, 'slow', { version: 1, concurrency: 1 }).step('a', {
        run: () => sleep(node.runtime.timers, 1_000),
      })
      await leaving.start()
      await quickOn(leaving).begin({}, { id: '1' })
      await leaving.stop()
      const startMs = node.runtime.clock.monotonicMs()
      expect((await quick.wait('1')).status).toBe('committed')
      expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(5_000)
      await slow.wait('5')
      expect(peak).toBe(1)
    }),
  )

  it(
    'findTransactions finds all sagas of an id, defined here or not',
    withNode(async ({ node, another }) => {
      for (const name of ['a', 'a0', 'a.b', 'z']) {
        const one = saga(node, name, { version: 1 }).step('s', { run })
        await one.run({}, { id: name === 'a.b' ? 'other' : 'order-1' })
        await one.run({}, { id: 'x' })
      }
      const operator = another()
      const found = await findTransactions(operator, 'order-1')
      expect(found.map(({ name }) => name).sort()).toEqual(['a', 'a0', 'z'])
      expect(found[0]).toMatchObject({ status: 'ended', end: { status: 'committed' } })
      await operator.stop()
    }),
  )

  it('spans: one for the run, one for each attempt, caused by who began it', () => {
    const spans: { name: string; parent?: string | undefined; failed: boolean }[] = []
    const span: Observer['span'] = async (name, { parent }, work) => {
      const own = { name, parent, failed: false }
      spans.push(own)
      try {
        return await work({ traceparent: `trace of ${name}`, set() {} })
      } catch (error) {
        own.failed = true
        throw error
      }
    }
    return withNode(
      async ({ node }) => {
        let attempts = 0
        const trip = saga(node, 'trip', { version: 1 }).step('a', {
          run: () => {
            attempts += 1
            if (attempts === 1) throw new Error('not yet')
          },
        })
        await node.start()
        await trip.run({})
        expect(spans).toEqual([
          { name: 'begin trip', parent: undefined, failed: false },
          { name: 'run trip', parent: 'trace of begin trip', failed: false },
          { name: 'run trip.a', parent: undefined, failed: true },
          { name: 'run trip.a', parent: undefined, failed: false },
        ])
      },
      { observe: [{ span }] },
    )()
  })
})
