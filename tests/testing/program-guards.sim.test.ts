/** A simulation fails broken programs and checks, and passes their correct counterparts. */

import assert from 'node:assert'
import { expect, it } from 'vitest'
import { schedule } from '../../src/api/compute.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { queue, topic } from '../../src/api/messaging.ts'
import { sleep } from '../../src/api/runtime.ts'
import { expectClean, type Scenario, simulate, type World } from '../../src/api/testing.ts'
import { refuse, UnavailableError } from '../../src/core/errors/errors.ts'

async function run(scenario: Scenario) {
  return simulate({}, (world) => {
    world.process('shop', async (node) => {
      for (const order of [1, 2]) {
        await queue(node, 'orders').send(order)
        await topic(node, 'sales', { partitions: 1 }).send(order)
      }
      await sleep(node.runtime.timers, 3_000)
    })
    return scenario(world)
  })
}

function boom(): never {
  throw new Error('boom')
}

const consuming =
  (handler, options = {}, starts = true) =>
  (world: World) =>
    void world.process(
      'packer',
      async (node) => {
        queue(node, 'orders').consume(handler, { concurrency: 1, attemptsMax: 5 })
        if (starts) await node.start()
      },
      options,
    )

const working =
  (define, options = {}) =>
  (world: World) =>
    void world.process(
      'worker',
      async (node) => {
        const work = define(node)
        await node.start()
        await work.begin(null, { id: 'one' })
      },
      options,
    )

const jobWith = (handler) => (node) => {
  const exporting = job(node, 'export')
  exporting.consume(handler, { attemptsMax: 4 })
  return exporting
}
const workflowWith = (run) => (node) => workflow(node, 'refund', {}, (_, flow) => run(flow))
const failsOnce = ({ attempt }) => void (attempt < 2 && boom())

const later = ({ timers }) => void sleep(timers, 2_000).then(boom)

const broken: Record<string, [Scenario, string]> = {
  'a final check that returns false': [
    (w) => w.afterHealing('c', async () => false),
    'returned false',
  ],
  'a final check that returns a message': [(w) => w.afterHealing('c', () => 'lost'), 'lost'],
  'a final check that forgets a rejection': [
    (w) => w.afterHealing('c', () => void Promise.reject(new Error('boom'))),
    'boom',
  ],
  'a final check that forgets a call to the store': [
    (w) =>
      w.afterHealing('c', (runtime) => void queue(w.node(runtime), 'orders').stats().then(boom)),
    'boom',
  ],
  'a client that forgets a promise': [
    (w) => w.client('c', async (runtime) => later(runtime)),
    'boom',
  ],
  'a client that forgets a rejection': [
    (w) => w.client('c', async () => void Promise.reject(new Error('boom'))),
    'boom',
  ],
  'a process that forgets a promise': [
    (w) => void w.process('p', async (node) => later(node.runtime)),
    'boom',
  ],
  'a process that forgets a call to the store': [
    (w) => void w.process('p', async (node) => void queue(node, 'orders').stats().then(boom)),
    'boom',
  ],
  'an invariant that returns false': [(w) => w.invariant('i', () => false), 'returned false'],
  'an async invariant': [(w) => w.invariant('i', (async () => boom()) as never), 'is async'],
  'the first of two invariants with one name': [
    (w) => void [() => 'first', () => true].map((holds) => w.invariant('i', holds)),
    'first',
  ],
  'a checker without a verdict': [
    (w) => w.check({ name: 'j', judge: (() => false) as never }),
    'no verdict',
  ],
  'a queue handler that always throws': [consuming(boom), 'never succeeded: Error: boom'],
  'a queue handler whose calls always fail': [
    consuming(() => Promise.reject(new UnavailableError('no such service'))),
    'no such service',
  ],
  'an assertion in a handler': [consuming((order) => assert(order === 1, 'not one')), 'not one'],
  'a handler with a bug for one message': [
    consuming((order) => void (order === 2 && order.a.b)),
    'some of its inputs: TypeError',
  ],
  'a consumer that is never started': [consuming(() => {}, {}, false), 'node.start()'],
  'a topic handler with a bug': [
    (w) =>
      void w.process('books', async (node) => {
        topic(node, 'sales', { partitions: 1 })
          .group('books')
          .consume((sale) => sale.a.b, { concurrency: 1 })
        await node.start()
      }),
    'never succeeded: TypeError',
  ],
  'a job that always throws': [working(jobWith(boom)), 'never succeeded: Error: boom'],
  'a workflow whose step always throws': [
    working(workflowWith((flow) => flow.step('pay', boom))),
    'boom',
  ],
  'a workflow that throws outside its steps': [working(workflowWith(boom)), 'boom'],
  'a schedule that always throws': [
    (w) =>
      void w.process('cron', async (node) => {
        schedule(node, 'report', { cron: '* * * * * *', timeZone: 'UTC', run: boom })
        await node.start()
      }),
    'never succeeded',
  ],
}

it.for(Object.keys(broken))('fails %s', async (name) => {
  const [scenario, message] = broken[name]
  expect((await run(scenario)).failures[0]?.message).toContain(message)
})

const correct: Record<string, Scenario> = {
  'checks that return true, nothing or a value': (w) => {
    for (const result of [true, undefined]) w.invariant('i', () => result)
    for (const result of [true, undefined, 3]) w.afterHealing(`c${result}`, async () => result)
  },
  'a handler that succeeds only after the workload has ended': consuming(
    (_, { attempt }) => void (attempt < 5 && boom()),
  ),
  'a handler whose TypeError passes with a retry': consuming(
    (order, { attempt }) => void (attempt < 2 && order.a.b),
  ),
  'a handler that refuses each message': consuming(() => Promise.reject(refuse('sold out'))),
  'a handler that is meant to fail': consuming(boom, { mayFail: ['orders'] }),
  'a job that fails once': working(jobWith((_, context) => failsOnce(context))),
  'a job that fails once and then refuses': working(
    jobWith((_, context) => failsOnce(context) ?? refuse('no')),
  ),
  'a job that is meant to fail': working(jobWith(boom), { mayFail: ['export'] }),
  'a workflow that catches the error of a step, and refuses': working(
    workflowWith((flow) => flow.step('pay', boom, { attemptsMax: 5 }).catch(() => refuse('no'))),
  ),
  'a workflow whose step fails once, and which then waits': working(
    workflowWith((flow) => flow.step('pay', failsOnce).then(() => flow.waitForSignal('never'))),
  ),
  'a topic handler that fails once': (w) =>
    void w.process('books', async (node) => {
      const handler = (_, { attempt }) => void (attempt < 2 && boom())
      topic(node, 'sales', { partitions: 1 }).group('books').consume(handler, { concurrency: 1 })
      await node.start()
    }),
}

it.for(Object.keys(correct))('passes %s', async (name) => {
  expectClean(await run(correct[name]))
})

it('lists the error of a poison message, and passes', async () => {
  const report = expectClean(await run(consuming((order) => void (order === 2 && boom()))))
  expect(report.errors).toEqual({ 'messageFailed orders: Error: boom': 1 })
})

it('does not count a seed in which nothing was done, or a checked history is empty', async () => {
  const idle = await simulate({}, (world) => void world.process('shop', async () => {}))
  expect(idle.notCounted).toEqual({ 'every program returned without waiting for anything': 1 })
  const empty = await run((world) => world.check({ name: 'j', judge: () => ({ verdict: 'ok' }) }))
  expect(empty.notCounted).toEqual({ 'the checked history "history" is empty': 1 })
})
