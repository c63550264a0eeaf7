import { expect, test } from 'vitest'
import { FairQueue } from '../../../../src/core/primitives/calls/fair-queue.ts'
import { world } from './world.ts'

/**
 * Callers, an adaptive queue, and behind it a pool of workers with a queue of its own. The pool does not notice a caller that leaves.
 * Callers leave after `timeoutMs`, and the queue is told `deadlineMs`.
 */
function system({
  workers = Number.POSITIVE_INFINITY,
  timeoutMs = 1_000,
  deadlineMs = timeoutMs,
  slots = Number.POSITIVE_INFINITY,
  readyAtMs = 0,
}) {
  const time = world()
  const { clock, timers } = time.runtime
  const calls = []
  const pooled = []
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
      timers.schedule(Math.max(1, Math.round(warmUpMs + ticket.item.takesMs)), () => {
        busy -= 1
        ticket.item.end ??= 'ok'
        work()
        ticket.queue.leave(ticket.ticket)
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
      shed: ({ item }) => Object.assign(item, { end: 'shed' }),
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
      queue.leave(ticket, 'abandoned')
    })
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
  return { ...time, load, random, addQueue }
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
