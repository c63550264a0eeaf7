import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import {
  KeyReusedError,
  OutcomeUnknownError,
  refuse,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import { saga } from '../../../../src/features/transactions/saga/saga.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** A shop whose every call is written down, and whose steps do as they are told. */
interface Shop {
  readonly calls: string[]
  /** What a step does, by name (`charge`, `undo reserve`), per attempt; the last one goes on. */
  readonly acts: Record<string, ((attempt: number, signal: AbortSignal) => unknown)[]>
}

function shop(acts: Shop['acts'] = {}): Shop {
  return { calls: [], acts }
}

const retry = { attemptsMax: 3, parkAfter: 4, baseMs: 10, capMs: 100 }

function placeOrder(node, shop: Shop) {
  const act =
    (name: string) =>
    async (_input: unknown, { attempt, signal }: { attempt: number; signal: AbortSignal }) => {
      shop.calls.push(name)
      const script = shop.acts[name] ?? []
      return script[Math.min(attempt, script.length) - 1]?.(attempt, signal)
    }
  return saga<{ item: string }>(node, 'place-order', { version: 1, ttlMs: 1_000 })
    .step('reserve', { run: act('reserve'), compensate: act('undo reserve'), retry })
    .step('charge', { run: act('charge'), compensate: act('undo charge'), retry })
    .step('ship', { run: act('ship'), pivot: true, retry, timeoutMs: 1_000 })
    .step('thank', { run: act('thank'), retry })
}

function withFixture(body): Promise<void> {
  const events: string[] = []
  const observer = { event: (name) => events.push(name) }
  const run = (fixture) => body({ ...fixture, runtime: fixture.node.runtime, events })
  return withNode(run, { observe: [observer] })()
}

const order = { item: 'kelp' }
const unknown = () => {
  throw new OutcomeUnknownError('no answer')
}
const unavailable = () => {
  throw new UnavailableError('refused the connection')
}

describe('the definition is checked when it is written', () => {
  const run = (): void => {}

  it('SG-3: nothing is undone from the pivot on, and there is one pivot', () =>
    withFixture(({ node }) => {
      const base = saga(node, 's', { version: 1 }).step('a', { run, compensate: run })
      expect(() => base.step('b', { run, compensate: run, pivot: true })).toThrow(/never undone/)
      const decided = base.step('b', { run, pivot: true })
      expect(() => decided.step('c', { run, compensate: run })).toThrow(/after the pivot "b"/)
      expect(() => decided.step('c', { run, pivot: true })).toThrow(/second pivot/)
    }))

  it('G-9: names, versions and numbers are checked', () =>
    withFixture(({ node }) => {
      const base = saga(node, 's', { version: 1 }).step('a', { run, compensate: run })
      expect(() => saga(node, 'a/b', { version: 1 })).toThrow(/letters/)
      expect(() => saga(node, ' ', { version: 1 })).toThrow(/white space/)
      expect(() => saga(node, 'a', { version: 0 })).toThrow(/version/)
      expect(() => base.step('a', { run })).toThrow(/twice/)
      expect(() => base.step('b', { run, timeoutMs: 0 })).toThrow(/timeoutMs/)
      expect(() => base.step('b', { run, retry: { attemptsMax: 0 } })).toThrow(/attemptsMax/)
    }))
})

describe('a saga that goes well', () => {
  it('runs its steps in order and returns their results', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ reserve: [() => ({ place: 7 })], ship: [() => 'parcel'] })
      const handle = placeOrder(node, mine)
      const outcome = await handle.run(order, { id: '1' })
      expect(mine.calls).toEqual(['reserve', 'charge', 'ship', 'thank'])
      const results = { reserve: { place: 7 }, charge: null, ship: 'parcel', thank: null }
      expect(outcome).toEqual({ status: 'committed', results })
    }))

  it('G-5: the same id joins, before and after the end; other input is refused', () =>
    withFixture(async ({ node }) => {
      const mine = shop()
      const handle = placeOrder(node, mine)
      const both = await Promise.all([
        handle.run(order, { id: '1' }),
        handle.run(order, { id: '1' }),
      ])
      expect(both.map(({ status }) => status)).toEqual(['committed', 'committed'])
      expect((await handle.run(order, { id: '1' })).status).toBe('committed')
      expect(mine.calls).toHaveLength(4)
      await expect(handle.run({ item: 'sand' }, { id: '1' })).rejects.toThrow(KeyReusedError)
      expect((await handle.find('1'))?.end?.status).toBe('committed')
      expect(await handle.find('2')).toBeUndefined()
    }))

  it('SG-1: steps see stable keys, attempts and earlier results', () =>
    withFixture(async ({ node }) => {
      const seen: unknown[] = []
      const handle = saga(node, 'keys', { version: 1 })
        .step('a', {
          run: (_, { id, attempt }) => {
            seen.push([id, attempt])
            return attempt === 1 ? unavailable() : 'A'
          },
          compensate: (_, { id, result }) => seen.push([id, result]),
          retry,
        })
        .step('b', {
          run: (_, { results }) => {
            seen.push(results)
            return refuse('no')
          },
        })
      await handle.run({}, { id: 'x' })
      const [[id]] = seen
      expect(seen).toEqual([[id, 1], [id, 2], { a: 'A' }, [id, 'A']])
    }))

  it('shows its history', () =>
    withFixture(async ({ node }) => {
      const handle = placeOrder(node, shop({ charge: [unavailable, () => 'ok'] }))
      await handle.run(order, { id: '1' })
      const view = await handle.find('1')
      expect(view).toMatchObject({ name: 'place-order', id: '1', status: 'ended' })
      expect(view?.steps[1]).toMatchObject({ name: 'charge', status: 'done', attempts: 2 })
      expect(view?.steps[1]?.endedAtMs).toBeGreaterThan(view?.steps[1]?.startedAtMs ?? 0)
    }))
})

describe('a saga that turns back', () => {
  it('SG-2: after a refusal the steps before it are undone in reverse', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ ship: [() => refuse('no road')] })
      const handle = placeOrder(node, mine)
      const outcome = await handle.run(order, { id: '1' })
      expect(mine.calls).toEqual(['reserve', 'charge', 'ship', 'undo charge', 'undo reserve'])
      expect(outcome).toEqual({ status: 'rolled-back', reason: 'no road' })
    }))

  it('SG-2, G-1: a step whose outcome stays unknown is undone too', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ charge: [unknown] })
      const handle = placeOrder(node, mine)
      const outcome = await handle.run(order, { id: '1' })
      expect(mine.calls.slice(-2)).toEqual(['undo charge', 'undo reserve'])
      expect(mine.calls.filter((call) => call === 'charge')).toHaveLength(3)
      expect(outcome).toMatchObject({ reason: 'step "charge" failed: no answer' })
    }))

  it('G-1: a step that throws not-applied may have failed halfway, and is undone', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ charge: [unavailable] })
      await placeOrder(node, mine).run(order, { id: '1' })
      expect(mine.calls).toEqual([
        'reserve',
        'charge',
        'charge',
        'charge',
        'undo charge',
        'undo reserve',
      ])
    }))

  it('G-1: once in doubt, always in doubt: a later refusal does not clear an earlier attempt', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ charge: [unknown, () => refuse('no')] })
      await placeOrder(node, mine).run(order, { id: '1' })
      expect(mine.calls.slice(-2)).toEqual(['undo charge', 'undo reserve'])
    }))

  it('a plain error of the author counts as unknown', () =>
    withFixture(async ({ node }) => {
      const mine = shop({
        reserve: [
          () => {
            throw new TypeError('oops')
          },
        ],
      })
      const handle = placeOrder(node, mine)
      const outcome = await handle.run(order, { id: '1' })
      expect(mine.calls.at(-1)).toBe('undo reserve')
      expect(outcome).toMatchObject({ reason: 'step "reserve" failed: oops' })
    }))

  it('SG-6: a step that takes too long is undone', () =>
    withFixture(async ({ node, runtime }) => {
      let interrupted: unknown
      const handle = saga(node, 'slow', { version: 1 }).step('a', {
        run: (_, { signal }) => {
          signal.addEventListener('abort', () => {
            interrupted = signal.reason
          })
          return sleep(runtime.timers, 10_000)
        },
        compensate: () => {},
        timeoutMs: 100,
        retry: { attemptsMax: 1 },
      })
      const outcome = await handle.run({}, { id: '1' })
      expect(outcome).toMatchObject({ reason: 'step "a" failed: no answer within 100 ms' })
      expect(interrupted).toMatchObject({ code: 'deadline-exceeded' })
    }))

  it('SG-6: the timeout of the saga turns it back before the pivot', () =>
    withFixture(async ({ node }) => {
      const calls: string[] = []
      const handle = saga(node, 'late', { version: 1, timeoutMs: 500 })
        .step('a', { run: () => void calls.push('a'), compensate: () => calls.push('undo a') })
        .step('b', {
          run: unavailable,
          compensate: () => calls.push('undo b'),
          retry: { attemptsMax: 1_000, baseMs: 100, capMs: 200 },
        })
      const outcome = await handle.run({}, { id: '1' })
      expect(outcome).toMatchObject({ status: 'rolled-back', reason: 'not decided within 500 ms' })
      expect(calls).toEqual(['a', 'undo b', 'undo a'])
    }))
})

describe('after the pivot', () => {
  it('SG-3: a pivot in doubt is never given up for lost', () =>
    withFixture(async ({ node }) => {
      const mine = shop({ ship: [unknown, unavailable, unavailable, () => 'parcel'] })
      const handle = placeOrder(node, mine)
      const outcome = await handle.run(order, { id: '1' })
      expect(outcome.status).toBe('committed')
      expect(mine.calls).not.toContain('undo charge')
    }))

  it('SG-4: a retriable step that keeps failing is parked, loudly, and retried on demand', () =>
    withFixture(async ({ node, events }) => {
      const fails = [unknown, unknown, unknown, unknown]
      const mine = shop({ thank: [...fails, () => 'card'] })
      const handle = placeOrder(node, mine)
      const end = handle.run(order, { id: '1' })
      await until(async () => (await handle.find('1'))?.status === 'parked')
      expect(events).toContain('sagaParked')
      expect(await handle.cancel('1', 'too late')).toBe(false)
      expect(await handle.skip('1', 'ship')).toBe(false)
      expect(await handle.retry('1')).toBe(true)
      expect((await end).status).toBe('committed')
      expect(await handle.retry('1')).toBe(false)
    }))
})

describe('a compensation that fails', () => {
  const stuck = () => shop({ ship: [() => refuse('no')], 'undo charge': [unknown] })

  it('SG-4: is retried, then parked; an operator skips it and the rest is undone', () =>
    withFixture(async ({ node, events }) => {
      const mine = stuck()
      const handle = placeOrder(node, mine)
      const end = handle.run(order, { id: '1' })
      await until(async () => (await handle.find('1'))?.status === 'parked')
      expect(mine.calls.filter((call) => call === 'undo charge')).toHaveLength(retry.parkAfter)
      expect(events.filter((name) => name === 'sagaParked')).toHaveLength(1)
      expect(await handle.skip('1', 'charge')).toBe(true)
      expect((await end).status).toBe('rolled-back')
      expect(mine.calls.at(-1)).toBe('undo reserve')
    }))

  it('SG-4: or ends it by force', () =>
    withFixture(async ({ node }) => {
      const mine = stuck()
      const handle = placeOrder(node, mine)
      await handle.begin(order, { id: '1' })
      const end = handle.wait('1')
      expect(await handle.force('1', 'why not')).toBe(false)
      await until(async () => (await handle.find('1'))?.status === 'parked')
      expect(await handle.force('1', 'settled by hand')).toBe(true)
      expect(await end).toEqual({ status: 'mixed', reason: 'settled by hand' })
      expect(mine.calls).not.toContain('undo reserve')
    }))
})

describe('cancellation', () => {
  it('SG-6: cuts a step short and undoes it', () =>
    withFixture(async ({ node, runtime }) => {
      const mine = shop({ charge: [() => sleep(runtime.timers, 20_000)] })
      const handle = placeOrder(node, mine)
      const end = handle.run(order, { id: '1' })
      await sleep(runtime.timers, 100)
      const requestedMs = runtime.clock.monotonicMs()
      expect(await handle.cancel('1', 'changed my mind')).toBe(true)
      expect(await end).toEqual({ status: 'rolled-back', reason: 'changed my mind' })
      expect(mine.calls).toEqual(['reserve', 'charge', 'undo charge', 'undo reserve'])
      expect(runtime.clock.monotonicMs() - requestedMs).toBeLessThan(100)
    }))

  it('SG-6: asked for in another process while a step runs, it is found before the pivot', () =>
    withFixture(async ({ node, another, runtime }) => {
      const mine = shop({ charge: [() => sleep(runtime.timers, 200)] })
      const handle = placeOrder(node, mine)
      const end = handle.run(order, { id: '1' })
      await sleep(runtime.timers, 100)
      const elsewhere = another()
      expect(await placeOrder(elsewhere, shop()).cancel('1', 'changed my mind')).toBe(true)
      expect((await end).status).toBe('rolled-back')
      expect(mine.calls).toEqual(['reserve', 'charge', 'undo charge', 'undo reserve'])
      await elsewhere.stop()
    }))

  it('SG-6: comes too late once the pivot has begun', () =>
    withFixture(async ({ node, runtime }) => {
      const mine = shop({ ship: [() => sleep(runtime.timers, 500)] })
      const handle = placeOrder(node, mine)
      const end = handle.run(order, { id: '1' })
      await sleep(runtime.timers, 200)
      await handle.cancel('1', 'changed my mind')
      expect((await end).status).toBe('committed')
      expect(mine.calls).toEqual(['reserve', 'charge', 'ship', 'thank'])
    }))

  it('G-5: of an id never seen is remembered, and its start does nothing', () =>
    withFixture(async ({ node }) => {
      const mine = shop()
      const handle = placeOrder(node, mine)
      expect(await handle.cancel('1', 'early')).toBe(true)
      expect(await handle.run(order, { id: '1' })).toEqual({
        status: 'rolled-back',
        reason: 'early',
      })
      expect(mine.calls).toEqual([])
    }))
})

async function until(condition: () => Promise<boolean>): Promise<void> {
  for (let round = 0; round < 10_000; round += 1) {
    if (await condition()) return
  }
  throw new Error('it never came true')
}
