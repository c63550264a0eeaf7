import { expect, test } from 'vitest'
import { CallSlots } from '../../../../src/core/primitives/calls/call-slots.ts'
import { FairQueue } from '../../../../src/core/primitives/calls/fair-queue.ts'
import { world } from './world.ts'

function server(limits) {
  const time = world()
  const { clock, timers } = time.runtime
  const calls = []
  const queue = new FairQueue(time, {
    name: 'test',
    waitingMax: 1_024,
    ...limits,
    start(ticket) {
      const call = ticket.item
      call.startedMs = clock.monotonicMs()
      timers.schedule(call.takesMs, () => {
        call.end ??= 'ok'
        queue.leave(ticket)
      })
    },
    shed: ({ item }, reason) => Object.assign(item, { end: reason, shedMs: clock.monotonicMs() }),
  })
  function call(takesMs, { timeoutMs = 1e9, ...request } = {}) {
    const made = { takesMs, atMs: clock.monotonicMs(), key: request.key }
    calls.push(made)
    const ticket = queue.offer(made, { ...request, deadlineMs: made.atMs + timeoutMs })
    timers.schedule(timeoutMs, () => {
      made.end ??= 'timeout'
      if (ticket.state === 'waiting') queue.leave(ticket)
    })
    return made
  }
  const burst = (count, ...rest) => Array.from({ length: count }, () => call(...rest))
  return { ...time, queue, calls, call, burst }
}

const ended = (calls, end) => calls.filter((call) => call.end === end)

test.each([
  [2, false],
  [10, false],
  [2, true],
  [10, true],
])('at %i times the capacity the slots do useful work (ordered: %s)', (load, isOrdered) => {
  const { call, calls, pass, events, burst } = server({ concurrency: 50, isOrdered })
  pass(5_000, (nowMs) => {
    for (let index = 0; index < load; index++) call(30 + ((nowMs * 7) % 41), { timeoutMs: 300 })
  })
  pass(1_000)
  expect(ended(calls, 'ok').length).toBeGreaterThan(0.95 * 5_000)
  const settled = calls.filter(({ atMs }) => atMs > 1_000 && atMs < 4_500)
  expect(ended(settled, 'timeout').length).toBeLessThan(0.01 * settled.length)
  const waits = ended(settled, 'late').map(({ shedMs, atMs }) => shedMs - atMs)
  expect(waits.filter((ms) => ms < 150).length).toBeGreaterThan(0.9 * waits.length)
  expect(events.map(({ name }) => name)).toEqual(['overloadStarted'])
  const starts = calls.flatMap(({ startedMs }) => startedMs ?? [])
  expect(starts.every((atMs, index) => index === 0 || atMs >= starts[index - 1])).toBe(isOrdered)

  const later = burst(200, 50, { timeoutMs: 300 })
  pass(300)
  expect(ended(later, 'ok')).toHaveLength(200)
})

test('a burst that fits its deadlines is served whole, in order and in silence', () => {
  const { burst, pass, events } = server({ concurrency: 10 })
  const calls = burst(900, 10, { timeoutMs: 1_000 })
  pass(1_000)
  expect(calls.map(({ startedMs }) => startedMs)).toEqual(
    calls.map((_, index) => 10 * Math.floor(index / 10)),
  )
  expect(events).toEqual([])
})

test('the times of an outage refuse no call afterwards that finds a free slot', () => {
  const { burst, call, pass } = server({ concurrency: 10 })
  burst(10, 5_000)
  pass(5_000)
  const later = call(1, { timeoutMs: 50 })
  pass(2)
  expect(later.end).toBe('ok')
})

test('nor do they refuse a burst behind that call', () => {
  const { burst, pass } = server({ concurrency: 1, isOrdered: true })
  burst(10, 5_000)
  pass(50_000)
  const later = burst(100, 1, { timeoutMs: 500 })
  pass(200)
  expect(ended(later, 'ok')).toHaveLength(100)
})

test('times that vary widely do not refuse a burst', () => {
  const { burst, call, pass } = server({ concurrency: 16 })
  for (let index = 0; index < 16; index++) call(index % 2 === 0 ? 100 : 900)
  pass(1_000)
  burst(16, 120, { timeoutMs: 1_000 })
  const waiters = burst(16, 120, { timeoutMs: 1_000 })
  pass(500)
  expect(ended(waiters, 'ok')).toHaveLength(16)
})

test('nor does one straggler', () => {
  const { burst, call, pass } = server({ concurrency: 32 })
  call(2_000)
  const calls = burst(1_000, 50, { timeoutMs: 5_000 })
  pass(
    4_000,
    (nowMs) => calls.length < 2_000 && nowMs > 1_000 && calls.push(call(50, { timeoutMs: 3_000 })),
  )
  expect(ended(calls, 'late')).toEqual([])
})

test('ten keys that hang one after the other leave slots for a healthy one', () => {
  const { burst, pass } = server({ concurrency: 128, reserved: 96, keyConcurrency: 48 })
  for (let index = 0; index < 10; index++) burst(80, 1e6, { key: `silent-${index}` })
  const healthy = burst(10, 10, { key: 'healthy' })
  pass(100)
  expect(ended(healthy, 'ok')).toHaveLength(10)
})

test('keys that were slow are remembered, and cannot take the reserved slots', () => {
  const { call, pass, queue } = server({ concurrency: 16, reserved: 8 })
  const keys = Array.from({ length: 30 }, (_, index) => `slow-${index}`)
  for (const key of keys) call(2_000, { key })
  pass(5_000)
  const again = keys.map((key) => call(2_000, { key }))
  expect(queue.running).toBe(8)
  expect(call(1, { key: 'healthy' }).startedMs).toBe(5_000)
  pass(8_000)
  expect(ended(again, 'ok')).toHaveLength(30)
})

test('a key with slow calls gets no more slots than one with fast calls', () => {
  const { burst, pass } = server({ concurrency: 10 })
  burst(400, 500, { key: 'slow' })
  const fast = burst(500, 10, { key: 'fast' })
  pass(1_600)
  expect(ended(fast, 'ok')).toHaveLength(500)
})

test('a full queue sheds from the largest backlog, by count and by bytes', () => {
  const { burst, call, queue } = server({ concurrency: 1, waitingMax: 100, waitingBytesMax: 1_000 })
  const hot = burst(200, 10, { key: 'hot' })
  expect(hot.findIndex(({ end }) => end === 'full')).toBe(101)
  const large = burst(20, 10, { key: 'large', bytes: 100 })
  const small = call(10, { key: 'small', bytes: 10 })
  expect([queue.waiting, small.end]).toEqual([100, undefined])
  expect(ended(large, undefined).length).toBeOneOf([8, 9])
})

test('an urgent call displaces an ordinary one, and starts first', () => {
  const { burst, call, pass } = server({ concurrency: 1, waitingMax: 2 })
  const ordinary = burst(3, 10)
  const urgent = call(10, { isUrgent: true })
  pass(30)
  expect([...ordinary, urgent].map((one) => one.startedMs ?? one.end)).toEqual([0, 20, 'full', 10])
})

test('urgent calls do not displace each other', () => {
  const { burst } = server({ concurrency: 1, waitingMax: 1 })
  expect(burst(3, 10, { isUrgent: true }).map(({ end }) => end)).toEqual([
    undefined,
    undefined,
    'full',
  ])
})

test('waiters that time out behind calls that hang raise one event, and have a gauge', () => {
  const { burst, pass, events, sections, queue } = server({ concurrency: 1, showsKeys: true })
  burst(4, 1e6, { timeoutMs: 100, key: 'price', bytes: 5 })
  expect(sections.get('waiting/test')()).toEqual({ running: 1, waiting: 3, waitingBytes: 15 })
  pass(100)
  expect(events).toMatchObject([{ name: 'overloadStarted', queue: 'test', key: 'price' }])
  queue.close()
  expect(sections.size).toBe(0)
})

test('calls that end as they start do not deepen the stack', () => {
  let started = 0
  const queue = new FairQueue(world(), {
    name: 'test',
    concurrency: 1,
    waitingMax: 100_000,
    start: (ticket) => started++ > 0 && queue.leave(ticket),
    shed() {},
  })
  const first = queue.offer(0, {})
  for (let index = 0; index < 100_000; index++) queue.offer(index, {})
  queue.leave(first)
  expect([started, queue.running, queue.waiting]).toEqual([100_001, 0, 0])
})

test('a caller that awaits its slot is told why it got none', async () => {
  const time = world()
  const slots = new CallSlots(time, { name: 'test', concurrency: 1, waitingMax: 3 })
  const held = slots.acquire({})
  const controller = new AbortController()
  const requests = [{ deadlineMs: 10 }, { signal: controller.signal }, {}, {}]
  const ends = Promise.all(
    requests.map((request) =>
      slots.run(request, async () => 'ok').catch(({ code, outcome }) => `${code} ${outcome}`),
    ),
  )
  time.pass(10)
  controller.abort()
  slots.release(held)
  expect(await ends).toEqual([
    'deadline-exceeded not-applied',
    'cancelled not-applied',
    'ok',
    'limit-exceeded not-applied',
  ])
  expect(slots.queue.running).toBe(0)
})
