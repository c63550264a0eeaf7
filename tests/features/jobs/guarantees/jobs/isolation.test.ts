/** One job's trouble stays with that job. */

import { job, workflow } from 'holdfast/jobs'
import { tokenBucket } from 'holdfast/resilience'
import { describe, expect } from 'vitest'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { onExchange, range, spy } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

/** Restarts a process whenever `define`'s code calls `crash`. */
function crashLoop({ deploy }, define) {
  const loop = { crashes: 0 }
  async function start() {
    const deployed = deploy((node) =>
      define(node, async () => {
        loop.crashes += 1
        void start()
        ;(await deployed).kill()
        return hang()
      }),
    )
  }
  void start()
  return loop
}

describe('a job that kills its process', () => {
  for (const attemptsMax of [2, 3, 10]) {
    test(`fails alone among several names, with ${attemptsMax} attempts`, async (fixture) => {
      const { node, pass } = fixture
      const ids = range(6).map(String)
      for (const name of ['a', 'b'])
        await job(node, name).beginAll(ids.map((id) => ({ input: name + id, id })))
      const loop = crashLoop(fixture, (own, crash) => {
        const handler = async (input, { log }) => {
          if (input.endsWith('1')) await log('started')
          await pass(input === 'a3' ? 200 : 500)
          if (input === 'a3') await crash()
        }
        for (const name of ['a', 'b'])
          job(own, name).consume(handler, { concurrency: 6, attemptsMax, ttlMs: 1_000 })
      })
      const failed = []
      for (const name of ['a', 'b']) {
        for (const id of ids)
          if ((await job(node, name).wait(id)).status !== 'completed') failed.push(name + id)
      }
      expect([failed, loop.crashes]).toEqual([['a3'], attemptsMax])
      expect((await job(node, 'b').find('0')).attempt).toBe(Math.min(3, attemptsMax))
    })
  }

  test('does not fail a neighbour that runs for minutes', async (fixture) => {
    const { node, pass } = fixture
    await job(node, 'a').beginAll(['long', 'poison'].map((id) => ({ input: id, id })))
    crashLoop(fixture, (own, crash) =>
      job(own, 'a').consume((input) => (input === 'long' ? pass(200_000) : pass(200).then(crash)), {
        concurrency: 2,
        attemptsMax: 2,
      }),
    )
    const ends = [await job(node, 'a').wait('long'), await job(node, 'a').wait('poison')]
    expect(ends.map(({ status }) => status)).toEqual(['completed', 'failed'])
  })

  test('is parked alone if it is a workflow', async (fixture) => {
    const { node, pass } = fixture
    const define = (own, crash, options) =>
      workflow(own, 'w', { ttlMs: 1_000, ...options }, (input, flow) =>
        flow.step('work', () => (input === 0 ? pass(200).then(crash) : pass(500))),
      )
    const runs = define(node, undefined, { concurrency: 0 })
    await runs.beginAll(range(5).map((input) => ({ input, id: `${input}` })))
    crashLoop(fixture, define)
    await pass(120_000)
    expect(await runs.stats()).toMatchObject({ completed: 4, parked: 1 })
  })

  test('does not send its neighbours behind a backlog', async ({ node, deploy, pass }) => {
    const order = []
    const options = { concurrency: 4, attemptsMax: 2, ttlMs: 1_000 }
    await job(node, 'a').beginAll(range(4).map(() => ({ input: 'crashed' })))
    const first = await deploy((own) => job(own, 'a').consume(hang, options))
    await pass(100)
    first.kill()
    await job(node, 'a').beginAll(range(200).map(() => ({ input: 'backlog' })))
    await pass(2_000)
    await deploy((own) =>
      job(own, 'a').consume((input) => pass(50).then(() => order.push(input)), options),
    )
    await pass(10_000)
    expect([order.length, order.lastIndexOf('crashed') < 60]).toEqual([204, true])
  })

  test('does not slow the retries after a single crash', async ({ node, deploy, pass }) => {
    await job(node, 'a').beginAll(range(20).map((input) => ({ input })))
    const define = (own) => job(own, 'a').consume(hang, { concurrency: 20, ttlMs: 1_000 })
    const first = await deploy(define)
    await pass(100)
    first.kill()
    await deploy(define)
    await pass(2_000)
    expect(await job(node, 'a').stats()).toMatchObject({ running: 20, inFlight: 20 })
  })
})

describe('an attempt', () => {
  test('does not count if the process dies before it has the job', async ({
    node,
    deploy,
    pass,
  }) => {
    const options = { attemptsMax: 1, ttlMs: 1_000 }
    const first = await deploy((own) => job(own, 'a').consume(() => 'first', options))
    await onExchange(first.node, async (_requests, _options, send) => {
      const results = await send()
      return results[0].taken.length > 0 ? hang() : results
    })
    await job(node, 'a').begin(1, { id: 'x' })
    await pass(100)
    expect(await job(node, 'a').find('x')).toMatchObject({ status: 'running' })
    first.kill()
    await deploy((own) => job(own, 'a').consume((_, { attempt }) => attempt, options))
    expect(await job(node, 'a').wait('x')).toEqual({ status: 'completed', result: 1 })
  })

  test('counts if the handler was called', async ({ node, deploy, pass }) => {
    let calls = 0
    const define = (own) =>
      job(own, 'a').consume(() => hang(++calls), { attemptsMax: 1, ttlMs: 1_000 })
    const first = await deploy(define)
    await job(node, 'a').begin(1, { id: 'x' })
    await pass(100)
    first.kill()
    await deploy(define)
    expect([(await job(node, 'a').wait('x')).status, calls]).toEqual(['failed', 1])
  })
})

describe('a worker', () => {
  test('keeps a result while the server refuses every write', async (fixture) => {
    const { node, deploy, pass, events, nowMs } = fixture
    let [calls, untilMs] = [0, 0]
    const handler = () => {
      untilMs = nowMs() + 2_000
      return ++calls
    }
    const worker = await deploy((own) => job(own, 'a').consume(handler))
    await onExchange(worker.node, async (_requests, _options, send) => {
      await pass(1)
      if (nowMs() < untilMs) throw new InvalidArgumentError('a trigger forbids all updates')
      return send()
    })
    expect(await job(node, 'a').run(1)).toEqual({ status: 'completed', result: 1 })
    expect([events('jobWriteRefused'), events('backgroundFailed').length]).toEqual([[], 1])
  })

  test('sends merged writes one by one after a refusal, so that only the bad value fails', async ({
    node,
    deploy,
    pass,
  }) => {
    const worker = await deploy((own) =>
      job(own, 'a').consume((_, { log }) => {
        void log('a good line')
        return 'poison'
      }),
    )
    await onExchange(worker.node, async (requests, _options, send) => {
      await pass(1)
      if (JSON.stringify(requests).includes('poison')) throw new InvalidArgumentError('bad value')
      return send()
    })
    const { id } = await job(node, 'a').begin(1)
    await pass(2_000)
    expect(await job(node, 'a').find(id)).toMatchObject({ status: 'failed' })
  })

  test('reports no failed attempt for a job that its shutdown releases', async ({
    node,
    deploy,
    pass,
    events,
  }) => {
    const handler = (_, { signal }) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
    const worker = await deploy((own) => job(own, 'a').consume(handler))
    const { id } = await job(node, 'a').begin(1)
    await pass(1_000)
    await worker.node.stop({ drainMs: 100 })
    expect(await job(node, 'a').find(id)).toMatchObject({ status: 'waiting', attempt: 0 })
    expect(events('jobAttemptFailed')).toEqual([])
  })

  test('keeps the lease of a job whose own writes lock its row', async (fixture) => {
    const { node, deploy, pass, events } = fixture
    const worker = await deploy((own) =>
      job(own, 'a').consume(
        async (_, { progress }) => {
          for (const at of range(100)) await progress(at)
        },
        { ttlMs: 3_000 },
      ),
    )
    await onExchange(worker.node, async (requests, { isHeartbeat }, send) =>
      isHeartbeat
        ? [{ written: requests[0].exchange.writes.map(() => ({ outcome: 'locked' })) }]
        : pass(100).then(send),
    )
    const { id } = await job(node, 'a').begin(1)
    await job(node, 'a').wait(id)
    expect([
      events('jobLeaseLost'),
      events('jobRowLocked'),
      (await job(node, 'a').find(id)).attempt,
    ]).toEqual([[], [], 1])
  })

  for (const [title, lockedAtMs] of Object.entries({
    'has returned': 500,
    'is about to be called': 0,
  })) {
    test(`does not fail a job whose handler ${title} during an outage longer than the lease`, async (fixture) => {
      const { node, deploy, pass, events, nowMs } = fixture
      const calls = []
      const define = (own) =>
        job(own, 'a').consume(() => pass(1_000).then(() => calls.push(1)), {
          attemptsMax: 1,
          ttlMs: 3_000,
        })
      let lock = { fromMs: Number.POSITIVE_INFINITY }
      for (const _ of range(3)) {
        await onExchange((await deploy(define)).node, async (_requests, _options, send) => {
          if (nowMs() >= lock.fromMs && nowMs() < lock.fromMs + 9_000)
            throw new UnavailableError('locked')
          const results = await send()
          if (results[0].taken.length > 0 && lock.fromMs > nowMs() + 1_000)
            lock = { fromMs: nowMs() + lockedAtMs }
          return results
        })
      }
      expect([(await job(node, 'a').run(1)).status, calls, events('jobHandlerAbandoned')]).toEqual([
        'completed',
        [1],
        [],
      ])
    })
  }

  test('does not fail a job whose start a frozen server applies after the lease has expired', async (fixture) => {
    const { node, deploy, pass } = fixture
    const calls = []
    const worker = await deploy((own) =>
      job(own, 'a').consume(() => calls.push(1), { attemptsMax: 1, ttlMs: 10_000 }),
    )
    const store = await node.port('jobs')
    let isFrozen = false
    let hasFrozen = false
    await onExchange(worker.node, async (requests, _options, send) => {
      if (isFrozen) throw new UnavailableError('frozen')
      if (hasFrozen || requests[0].exchange.writes[0]?.attempt !== 1) return send()
      isFrozen = hasFrozen = true
      await pass(15_000)
      await send()
      // Another worker's request has also waited in the server's socket.
      await store.exchange('a', { writes: [], tends: true })
      isFrozen = false
      throw new OutcomeUnknownError('the connection was closed')
    })
    expect([(await job(node, 'a').run(1)).status, calls]).toEqual(['completed', [1]])
    expect(hasFrozen).toBe(true)
  })

  test('reports no recovery when it gives up the search for a lost take', async (fixture) => {
    const { deploy, pass, events } = fixture
    const worker = await deploy((own) => job(own, 'a').consume(() => {}, { ttlMs: 3_000 }))
    const fail = () => Promise.reject(new OutcomeUnknownError('the connection was closed'))
    spy(await worker.node.port('jobs'), 'list', fail)
    await onExchange(worker.node, fail)
    await pass(30_000)
    expect(events('backgroundFailed')).not.toEqual([])
    expect(events('backgroundRecovered')).toEqual([])
  })

  test('gives back the jobs of the take that is in flight when it stops', async (fixture) => {
    const { node, deploy, pass } = fixture
    await job(node, 'a').beginAll(range(4).map((input) => ({ input })))
    const worker = await deploy((own) => job(own, 'a').consume(() => pass(10), { concurrency: 2 }))
    await onExchange(worker.node, async (requests, _options, send) => {
      const results = await send()
      if (requests[0].exchange.writes.length > 0) await pass(100)
      return results
    })
    await pass(50)
    await worker.node.stop({ drainMs: 0 })
    expect(await job(node, 'a').stats()).toMatchObject({ completed: 2, waiting: 2, running: 0 })
  })

  test('renews its leases while another round trip hangs', async ({
    node,
    deploy,
    pass,
    events,
  }) => {
    const worker = await deploy((own) =>
      job(own, 'a').consume((ms) => pass(ms), { concurrency: 2, ttlMs: 1_000 }),
    )
    await onExchange(worker.node, async (requests, { isHeartbeat }, send) => {
      if (!isHeartbeat && requests[0].exchange.writes.length > 0) await pass(3_000)
      return send()
    })
    await job(node, 'a').beginAll([10, 5_000].map((input) => ({ input, id: `${input}` })))
    await job(node, 'a').wait('5000')
    expect([events('jobLeaseLost'), (await job(node, 'a').find('5000')).attempt]).toEqual([[], 1])
  })

  test('gives the slot of a cancelled handler away after three seconds', async (fixture) => {
    const { node, deploy, pass, events, nowMs } = fixture
    await deploy((own) => job(own, 'a').consume((input) => (input === 'deaf' ? hang() : nowMs())))
    await job(node, 'a').begin('deaf', { id: 'x' })
    await pass(100)
    await job(node, 'a').cancel('x')
    const cancelledAtMs = nowMs()
    const { result } = await job(node, 'a').run('next')
    expect(Math.round((result - cancelledAtMs) / 500) * 500).toBe(3_000)
    expect(events('jobHandlerAbandoned')).toMatchObject([{ name: 'a', id: 'x' }])
  })

  test('puts a job that runs later behind the others, and keeps its log', async ({
    node,
    deploy,
    pass,
  }) => {
    const order = []
    await job(node, 'a').beginAll(['x', 'y', 'z'].map((id) => ({ input: id, id })))
    await deploy((own) =>
      job(own, 'a').consume(async (input, { runLater, log }) => {
        await log('here')
        await pass(100)
        return order.push(input) === 1 ? runLater(10) : undefined
      }),
    )
    await job(node, 'a').wait('x')
    expect([order.join(''), (await job(node, 'a').find('x')).logs.length]).toEqual(['xyzx', 2])
  })

  test('sees the groups behind a backlog of due jobs', async ({ node, deploy, pass }) => {
    const order = []
    await job(node, 'a').beginAll(
      range(4_000).map(() => ({ input: 'big', group: 'big', delayMs: 1 })),
    )
    await pass(10)
    await job(node, 'a').begin('small', { id: 'x', group: 'small', delayMs: 1 })
    await pass(10)
    await deploy((own) => job(own, 'a').consume((input) => void order.push(input)))
    await job(node, 'a').wait('x')
    expect(order.indexOf('small')).toBe(1)
  })

  test('starts jobs under a limit although every round trip is followed by a long pause', async (fixture) => {
    const { node, deploy, pass } = fixture
    const worker = await deploy((own) => job(own, 'a', { permits: 5 }).consume(() => 'done'))
    await onExchange(worker.node, async (_requests, _options, send) => {
      const results = await send()
      worker.node.runtime.timers.defer(() => worker.pause(300))
      return results
    })
    await job(node, 'a').begin(1, { id: 'x' })
    await pass(10_000)
    expect(await job(node, 'a').find('x')).toMatchObject({ result: 'done' })
  })

  const rate = tokenBucket({ count: 1, everyMs: 10_000 })
  for (const [title, limits] of Object.entries({
    rate: { rate },
    'groups.rate': { groups: { rate } },
  })) {
    test(`does not spend ${title} on jobs of a version that it lacks`, async (fixture) => {
      const { node, deploy, pass } = fixture
      const newer = job(node, 'a', { version: 2, upgrade: { 1: (input) => input } })
      await newer.beginAll(range(10).map((input) => ({ input })))
      const started = []
      const { app } = await deploy((own) => {
        job(own, 'a', limits).consume((input) => void started.push(input), { concurrency: 4 })
        return job(own, 'a', limits)
      })
      await app.beginAll(['first', 'second'].map((input) => ({ input })))
      await pass(900)
      expect(started).toEqual(['first'])
      await pass(8_000)
      expect(started).toEqual(['first'])
      await pass(2_500)
      expect(started).toEqual(['first', 'second'])
    })
  }
})

describe('signals that have met a locked row', () => {
  test('are stored in order, and in batches', async ({ node, pass }) => {
    const cart = workflow(node, 'cart', { concurrency: 0 }, hang)
    await cart.begin(0, { id: 'x' })
    let [isLocked, calls] = [true, 0]
    await onExchange(node, async (requests, _options, send) => {
      await pass(5)
      calls += isLocked ? 0 : 1
      return isLocked
        ? [{ written: requests[0].exchange.writes.map(() => ({ outcome: 'locked' })) }]
        : send()
    })
    const sent = range(300).map((at) => pass(at).then(() => cart.signal('x', 'added', at)))
    await pass(400)
    isLocked = false
    await Promise.all(sent)
    expect((await cart.find('x')).signals.map(({ payload }) => payload)).toEqual(range(300))
    expect(calls).toBeLessThan(6)
  })

  test('fail as not-applied after 30 seconds', async ({ node, pass, nowMs, events }) => {
    const cart = workflow(node, 'cart', { concurrency: 0 }, hang)
    await cart.begin(0, { id: 'x' })
    await onExchange(node, () => pass(5).then(() => [{ written: [{ outcome: 'locked' }] }]))
    const fromMs = nowMs()
    await expect(cart.signal('x', 'added')).rejects.toMatchObject({ outcome: 'not-applied' })
    expect([Math.round((nowMs() - fromMs) / 1_000), events('jobRowLocked').length]).toEqual([30, 1])
  })
})
