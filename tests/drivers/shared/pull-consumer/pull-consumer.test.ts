import { expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { Delivery, Inflow, QueueCapabilities } from '../../../../src/core/ports/queue-store.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import {
  type ExchangeRequest,
  type ExchangeResponse,
  PullConsumer,
} from '../../../../src/drivers/shared/pull-consumer/pull-consumer.ts'

const ttlMs = 4_000
const done = { outcome: 'done' } as const
const capabilities = {
  delayMaxMs: 1_000_000,
  ttlMinMs: 100,
  orderByKey: 'native',
} as QueueCapabilities

const delivery = (receipt: string): Delivery => ({
  message: { id: receipt, body: '' },
  receipt,
  attempt: 1,
  publishedAtMs: 0,
})
const bring = (...receipts: readonly string[]): ExchangeResponse => ({
  isAlive: true,
  deliveries: receipts.map(delivery),
})

/** A consumer whose engine answers as `respond` says; `events` is what it and its receiver heard. */
function consuming(
  runtime: Runtime,
  respond: (request: ExchangeRequest) => ExchangeResponse | Promise<ExchangeResponse>,
) {
  const events: string[] = []
  const requests: { atMs: number; take: number; settled: readonly string[] }[] = []
  const startedMs = runtime.clock.monotonicMs()
  const source = {
    async exchange(request: ExchangeRequest) {
      const atMs = Math.round(runtime.clock.monotonicMs() - startedMs)
      const settled = request.settlements.map(({ delivery: { receipt }, settlement }) => {
        return `${receipt} ${settlement.outcome}`
      })
      requests.push({ atMs, take: request.take, settled })
      return respond(request)
    },
    waitForWork: (maxMs: number, signal: AbortSignal) =>
      sleep(runtime.timers, maxMs, { signal }).catch(() => {}),
    abandon: () => void events.push('abandoned'),
    leave: async () => void events.push('left'),
  }
  const consumer: Inflow = new PullConsumer(source, {
    inFlightMax: 2,
    ttlMs,
    runtime,
    capabilities,
    closed: new AbortController().signal,
    receiver: {
      delivered: ({ receipt }) => void events.push(`got ${receipt}`),
      lost: (receipt) => void events.push(`lost ${receipt}`),
    },
  })
  return { consumer, events, requests }
}

it('settlements of one turn travel together and make room for as many', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a', 'b'), bring('c', 'd')]
    const { consumer, requests } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, 100)
    await Promise.all(['a', 'b'].map((receipt) => consumer.settle(receipt, done)))
    expect(requests.map(({ take }) => take)).toEqual([2, 2])
    expect(requests[1]?.settled).toEqual(['a done', 'b done'])
  }))

// On Node's event loop, because the simulator does not keep the order of deferred callbacks.
it('settles a handler that finishes at once in the turn in which it started', async () => {
  const runtime = nodeRuntime()
  onTestFinished(() => runtime.close())
  const { defer } = runtime.timers
  const order: string[] = []
  const results = [bring('a', 'b')]
  function handler(): void {
    defer(() => void order.push('next turn'))
    for (const receipt of ['a', 'b']) void consumer.settle(receipt, done)
  }
  const { consumer } = consuming(runtime, ({ settlements }) => {
    if (results.length > 0) defer(handler)
    if (settlements.length > 0) order.push('settled')
    return results.shift() ?? bring()
  })
  await expect.poll(() => order).toHaveLength(2)
  expect(order).toEqual(['settled', 'next turn'])
})

it('an invalid settlement is refused alone, and its delivery can still be settled', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a', 'b')]
    const { consumer } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, 100)
    const neighbour = consumer.settle('a', done)
    const invalid = consumer.settle('b', { outcome: 'retry', delayMs: Number.NaN })
    await expect(invalid).rejects.toMatchObject({ code: 'invalid-argument' })
    expect([await neighbour, await consumer.settle('b', done)]).toEqual(['settled', 'settled'])
  }))

it('shows a sign of life four times in its time to live, and only with something in flight', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a', 'b')]
    const { requests } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, 3_500)
    expect(requests.map(({ atMs }) => atMs)).toEqual([0, 1_000, 2_000, 3_000])
  }))

it('out of reach it says what is lost before others may have it, and lets nobody wait for ever', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a', 'b')]
    const { consumer, events } = consuming(runtime, () => {
      const result = results.shift()
      if (result === undefined) throw new UnavailableError('nobody there')
      return result
    })
    await sleep(runtime.timers, 500)
    const settled = consumer.settle('a', done)
    await sleep(runtime.timers, ttlMs - 501)
    expect(events).toContain('lost b')
    expect(events, 'its settlement tells').not.toContain('lost a')
    expect(await settled).toBe('lost')
    expect(events).toContain('abandoned')
    expect(await consumer.settle('b', done)).toBe('lost')
  }))

it('gives back unseen what comes after its time to live: others may have finished it', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [sleep(runtime.timers, ttlMs).then(() => bring('a')), bring('b')]
    const { events, requests } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, ttlMs + 100)
    expect(events).toEqual(['got b'])
    expect(requests[1]?.settled).toEqual(['a retry'])
  }))

it('taken for dead, it has lost all, and goes on with what comes next', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a', 'b'), { isAlive: false, deliveries: [] }]
    const { consumer, events, requests } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, 100)
    expect(await consumer.settle('a', done)).toBe('lost')
    expect(events).toEqual(['got a', 'got b', 'lost b'])
    const before = requests.length
    expect(await consumer.settle('b', done)).toBe('lost')
    await sleep(runtime.timers, 100)
    expect(requests.slice(before).flatMap(({ settled }) => settled)).toEqual([])
  }))

it('what arrives after it was stopped goes back, uncounted, and is shown to nobody', () =>
  inVirtualTime(async (_, runtime) => {
    const results = [bring('a'), bring('late')]
    const { consumer, events, requests } = consuming(runtime, () => results.shift() ?? bring())
    await sleep(runtime.timers, 100)
    const stopped = consumer.stop()
    await consumer.settle('a', done)
    await stopped
    expect(requests.at(-1)?.settled).toEqual(['late retry'])
    expect(events).toEqual(['got a', 'left'])
  }))
