import { expect, test } from 'vitest'
import { FairQueue } from '../../../../src/core/primitives/calls/fair-queue.ts'
import { world } from './world.ts'

/**
 * Callers, an adaptive queue, and behind it a pool of workers with a queue of its own. The pool does not notice a caller that leaves.
 * Callers leave after `timeoutMs`, and the queue is told `deadlineMs`. With `keepsSlots` their work keeps its slot, as a handler does.
 */
function system({
  workers = Number.POSITIVE_INFINITY,
  timeoutMs = 1_000,
  deadlineMs = timeoutMs,
  slots = Number.POSITIVE_INFINITY,
  readyAtMs = 0,
  keepsSlots = false,
}) {
  const time = world()
  const { clock, timers } = time.runtime
  const calls = []
  const pooled = []
  const backend = { speed: 1 }
  let busy = 0
  let seed = 1
  function random() {
    seed = (seed * 48_271) % 2_147_483_647
    return seed / 2_147_483_647
  }
  const exponential = () => -Math.log(random())
  function work() {
    while (busy < workers && pooled.length > 0) {
      const ticket = pooled.shift()
      busy += 1
      const warmUpMs = Math.max(0, readyAtMs - clock.monotonicMs())
      const takesMs = ticket.item.takesMs / backend.speed
      timers.schedule(Math.max(1, Math.round(warmUpMs + takesMs)), () => {
        busy -= 1
        ticket.item.end ??= 'ok'
        work()
        ticket.queue.leave(ticket.ticket, ticket.item.end === 'ok' ? 'answered' : 'failed')
      })
    }
  }
  const queues = []
  function addQueue() {
    const queue = new FairQueue(time, {
      name: 'test',
      concurrency: slots,
      waitingMax: 10_000,
      isAdaptive: true,
      start(ticket) {
        pooled.push({ item: ticket.item, ticket, queue })
        work()
      },
      shed: ({ item }) => Object.assign(item, { end: 'shed', shedAtMs: clock.monotonicMs() }),
    })
    queues.push(queue)
  }
  addQueue()
  function call(takesMs) {
    const made = { takesMs, atMs: clock.monotonicMs() }
    const queue = queues[calls.push(made) % queues.length]
    const ticket = queue.offer(made, { deadlineMs: made.atMs + deadlineMs })
    timers.schedule(timeoutMs, () => {
      made.end ??= 'timeout'
      if (keepsSlots && ticket.state === 'running') queue.abandon(ticket)
      else queue.leave(ticket, 'abandoned')
    })
    return made
  }
  /** Random arrivals. @returns their calls. */
  function load(perSecond, forMs, takesMs) {
    const from = calls.length
    let nextMs = clock.monotonicMs()
    time.pass(forMs, (nowMs) => {
      for (; nextMs < nowMs; nextMs += (exponential() * 1_000) / perSecond) call(takesMs())
    })
    return calls.slice(from)
  }
  const burst = (length, takesMs) => Array.from({ length }, () => call(takesMs()))
  return { ...time, backend, load, burst, random, addQueue }
}

const answered = (calls) => calls.filter(({ end }) => end === 'ok').length

const backends = [
  { workers: 10, meanMs: 50 },
  { workers: 1, meanMs: 5 },
  { workers: 4, meanMs: 200 },
  { workers: 100, meanMs: 300 },
  { workers: 10, meanMs: 50, isSpread: true },
  { workers: 10, meanMs: 50, queues: 5 },
]
const cases = backends.flatMap((backend) =>
  [2, 10].flatMap((times) =>
    [1_000, 30_000].map((deadlineMs) => ({ ...backend, times, deadlineMs })),
  ),
)

test.each(cases)('a pool does useful work in overload, and recovers: %j', (options) => {
  const { workers, meanMs, isSpread, times, queues = 1 } = options
  const { load, pass, random, addQueue } = system(options)
  for (let count = 1; count < queues; count++) addQueue()
  const capacity = (workers * 1_000) / meanMs
  const takesMs = () => meanMs * (isSpread ? -Math.log(random()) : 0.8 + 0.4 * random())
  const before = load(capacity / 2, 3_000, takesMs)
  load(times * capacity, 10_000, takesMs)
  const during = load(times * capacity, 10_000, takesMs)
  load(capacity / 2, 2_000, takesMs)
  const after = load(capacity / 2, 3_000, takesMs)
  pass(1_000)
  expect(answered(during) / (10 * capacity)).toBeGreaterThan(0.9)
  expect(answered([...before, ...after])).toBe(before.length + after.length)
})

test.each([
  ['ten times the calls', 2_000, () => 20],
  ['calls that become slow at any concurrency', 200, () => 700],
  ['calls of which most hang', 1_000, (random) => (random() < 0.9 ? 1e6 : 20)],
  ['long polls beside short calls', 1_000, (random) => (random() < 0.9 ? 900 : 20)],
  ['calls of any length', 1_000, (random) => 2_000 * random()],
])('a backend without a bound is not limited for %s', (_, perSecond, takesMs) => {
  const { load, pass, random } = system({})
  load(200, 2_000, () => 20)
  const calls = load(perSecond, 10_000, () => takesMs(random))
  pass(1_000)
  const possible = calls.filter(({ takesMs }) => takesMs < 990)
  const settled = possible.filter(({ atMs }) => atMs > 4_000)
  expect(answered(possible) / possible.length).toBeGreaterThan(0.97)
  expect(answered(settled) / settled.length).toBeGreaterThan(0.999)
})

test('a limit that makes no call faster is given up', () => {
  const { load, pass } = system({})
  load(200, 2_000, () => 20)
  load(200, 1_000, () => 600)
  load(600, 10_000, () => 600)
  const calls = load(600, 3_000, () => 600)
  pass(1_000)
  expect(answered(calls)).toBe(calls.length)
})

test('full service returns after an outage that began with slow answers', () => {
  const { load, pass } = system({})
  load(500, 2_000, () => 20)
  load(500, 300, () => 200)
  load(500, 5_000, () => 1e6)
  load(500, 1_500, () => 20)
  const calls = load(500, 2_000, () => 20)
  pass(1_000)
  expect(answered(calls)).toBe(calls.length)
})

test.each([0, 5_000])(
  'slots that were overloaded serve all calls again (pause: %i ms)',
  (pauseMs) => {
    const { load, pass } = system({ slots: 256, timeoutMs: 3_000 })
    load(100, 1_000, () => 1)
    load(512, 30_000, () => 1_000)
    pass(pauseMs)
    load(128, pauseMs === 0 ? 3_000 : 0, () => 1_000)
    const calls = load(128, 3_000, () => 1_000)
    pass(3_000)
    expect(answered(calls)).toBe(calls.length)
  },
)

test.each([0, 0.2])(
  'a backend that gets slower by degrees loses no call (spread: %d)',
  (spread) => {
    const { load, pass, random, runtime } = system({ slots: 256, timeoutMs: 3_000 })
    load(80, 2_000, () => 200)
    const meanMs = () => Math.min(2_000, 200 + 0.16 * (runtime.clock.monotonicMs() - 2_000))
    const calls = load(80, 30_000, () => meanMs() * (1 + spread * (2 * random() - 1)))
    pass(3_000)
    expect(answered(calls)).toBe(calls.length)
  },
)

test('one that was too slow for a while gets its calls back, though it stays slow', () => {
  const { load, pass } = system({})
  load(200, 2_000, () => 20)
  for (const takesMs of [200, 500, 800, 1_200, 1_200]) load(200, 1_000, () => takesMs)
  load(200, 12_000, () => 600)
  const calls = load(200, 2_000, () => 600)
  pass(1_000)
  expect(answered(calls)).toBe(calls.length)
})

test('calls that wait for a slow start are all served', () => {
  const { load, pass } = system({ slots: 256, timeoutMs: 5_000, readyAtMs: 4_000 })
  const calls = load(150, 8_000, () => 20)
  pass(5_000)
  expect(answered(calls)).toBe(calls.length)
})

test('a backend whose first answers took most of the timeout is limited too', () => {
  const { load, pass } = system({ workers: 4, deadlineMs: 30_000 })
  load(4, 4_000, () => 900)
  load(80, 12_000, () => 100)
  const calls = load(80, 5_000, () => 100)
  pass(1_000)
  expect(answered(calls)).toBeGreaterThan(0.9 * 200)
})

/** The defaults of a procedure. */
const rpc = { slots: 256, timeoutMs: 30_000, keepsSlots: true }

test.each([0, 1_000, 8_000])('a burst %i ms after a freeze is served whole', (afterMs) => {
  const { load, burst, pass, runtime } = system({ timeoutMs: 3_000 })
  load(20, 3_000, () => 500)
  const takesMs = () => Math.max(500, 8_000 - runtime.clock.monotonicMs())
  load(20, 5_500 + Math.min(afterMs, 5_000), takesMs)
  pass(Math.max(0, afterMs - 5_000))
  const calls = burst(400, () => 1_500)
  pass(3_000)
  expect(answered(calls)).toBe(calls.length)
})

test.each([
  ['fast calls', 20],
  ['a pause', 0],
])('the limit of an overload is lifted after %s', (_, perSecond) => {
  const { load, burst, pass } = system({ timeoutMs: 3_000 })
  load(20, 2_000, () => 20)
  for (const takesMs of [200, 1_000, 2_000, 4_000, 4_000]) load(100, 2_000, () => takesMs)
  load(perSecond, perSecond === 0 ? 0 : 5_000, () => 20)
  pass(perSecond === 0 ? 8_000 : 0)
  const calls = burst(400, () => 1_500)
  pass(3_000)
  expect(answered(calls)).toBe(calls.length)
})

test('a flood on a small pool is refused before calls time out, and leaves no backlog', () => {
  const { load, pass } = system({ ...rpc, workers: 2 })
  load(1, 5_000, () => 500)
  const first = load(20, 30_000, () => 500)
  const later = load(20, 25_000, () => 500)
  const after = load(1, 20_000, () => 500)
  pass(30_000)
  const flood = [...first, ...later]
  expect(flood.filter(({ end }) => end === 'timeout').length).toBeLessThan(0.01 * flood.length)
  expect(answered(flood)).toBeGreaterThan(4 * 55)
  const waitsMs = later.filter(({ end }) => end === 'shed').map((c) => c.shedAtMs - c.atMs)
  expect(waitsMs.filter((ms) => ms < 10_000).length).toBeGreaterThan(0.9 * waitsMs.length)
  expect(answered(after)).toBe(after.length)
})

test('a pool keeps working through the onset of a fivefold load', () => {
  const { load, pass } = system({ workers: 10 })
  load(100, 1_000, () => 50)
  const calls = load(1_000, 3_000, () => 50)
  pass(1_000)
  expect(answered(calls)).toBeGreaterThan(0.9 * 600)
})

test.each([
  ['a bulk import on a pool', 10, ({ burst }) => burst(1_200, () => 200)],
  [
    'a bulk import of mixed calls',
    256,
    ({ burst, random }) => burst(1_200, () => (random() < 0.2 ? 12_000 : 100)),
  ],
  ['a flood that a pool works off in time', 2, ({ load }) => load(20, 6_000, () => 500)],
  [
    'latencies of 1 ms to 25 s',
    256,
    ({ load, random }) => load(50, 60_000, () => 25_000 ** random()),
  ],
  ['long polls', 256, ({ load }) => load(5, 90_000, () => 25_000)],
  [
    'a tenfold step in latency',
    256,
    ({ load }) => [...load(8, 30_000, () => 2_000), ...load(8, 90_000, () => 20_000)],
  ],
  [
    'a tenfold step in latency and load',
    256,
    ({ load }) => [...load(1, 30_000, () => 2_000), ...load(10, 90_000, () => 20_000)],
  ],
  [
    'a burst after slow calls',
    256,
    ({ burst, pass }) => {
      const slow = burst(20, () => 12_000)
      pass(17_000)
      return [...slow, ...burst(1_000, () => 50)]
    },
  ],
  [
    'a flood on a pool that warms up in time',
    2,
    ({ backend, load }) => {
      const cold = load(16, 17_000, () => 500)
      backend.speed = 5
      return [...cold, ...load(16, 60_000, () => 500)]
    },
  ],
])('every call is served in %s', (_, workers, run) => {
  const made = system({ ...rpc, workers })
  made.load(2, 5_000, () => 200)
  const calls = run(made)
  made.pass(30_000)
  expect(answered(calls)).toBe(calls.length)
})
