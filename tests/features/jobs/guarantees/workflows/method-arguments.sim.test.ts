/** The errors for bad arguments of `workflow()` and of its methods name the argument and its limits. */
import { workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { z } from 'zod'
import { all, nothing } from '../helpers.ts'
import { test } from '../virtual-time.ts'

async function expectMessages(cases) {
  for (const [call, message] of cases) {
    const error = await (async () => call())().catch((thrown) => thrown)
    expect.soft(error?.message).toContain(message)
  }
}
const range = (min, max) => `expected a whole number from ${min} to ${max}`

test('workflow() names a bad argument', async ({ node }) => {
  const define = (options) => () => workflow(node, 'w', options, nothing)
  await expectMessages([
    [() => workflow(node, '', {}, nothing), 'name of the workflow is ""'],
    [() => workflow(node, 'w', {}), 'function of workflow "w" is undefined'],
    [define(undefined), 'options of workflow "w" is undefined'],
    [define({ version: 0 }), `version of workflow "w" is 0; ${range(1, 1_000_000)}`],
    [define({ concurrency: -1 }), `concurrency of workflow "w" is -1; ${range(0, 10_000)}`],
    [define({ ttlMs: 99 }), `ttlMs of workflow "w" is 99; ${range(100, 3_600_000)}`],
    [define({ timeoutMs: 0 }), `timeoutMs of workflow "w" is 0; ${range(1, 3_153_600_000_000)}`],
    [define({ schema: 1 }), 'schema of workflow "w"'],
    [define({ input: z.any() }), 'did you mean "schema"?'],
    [define({ signals: [] }), 'signals of workflow "w" is a list'],
    [define({ requests: { '': z.any() } }), 'name of a request of workflow "w" is ""'],
    [define({ signals: { go: undefined } }), 'schema of signal "go" of workflow "w"'],
  ])
})

test('versions must share their options, and each is defined once', async ({ node }) => {
  const first = workflow(node, 'w', {}, nothing)
  const second = workflow(node, 'w', { version: 2, concurrency: 64, ttlMs: 10_000 }, nothing)
  expect([first, second]).toMatchObject([1, 2].map((version) => ({ name: 'w', version })))
  expect(workflow(node, 'w', {}, nothing)).toBe(first)
  expect(() => workflow(node, 'w', { timeoutMs: 5 }, nothing)).toThrow('timeoutMs')
  expect(() => workflow(node, 'w', { version: 3, ttlMs: 500 }, nothing)).toThrow(
    expect.objectContaining({
      message: expect.stringMatching(
        /^workflow "w" is defined already, with another .*ttlMs.*; its versions share that option/,
      ),
      cause: expect.any(Error),
    }),
  )
  await second.run(null, { id: 'r' })
  expect((await first.find('r')).version).toBe(2)
})

test('each method names a bad argument', async ({ node }) => {
  const options = { signals: { go: z.number(), stop: z.any() }, requests: {}, concurrency: 0 }
  const runs = workflow(node, 'w', options, nothing)
  const open = workflow(node, 'w', { version: 2, concurrency: 0 }, nothing)
  const signalOrBegin = (given) => () => runs.signalOrBegin('r', 'go', 1, null, given)
  const stream = (id, name, given) => () => all(runs.stream(id, name, given))
  const unknown = (method, option, meant) =>
    `${method}() of workflow "w" has no option "${option}"; did you mean "${meant}"?`
  await expectMessages([
    ...['cancel', 'retry', 'skip', 'rollBack', 'force', 'signal', 'ask'].map((method) => [
      () => runs[method]('', 'go'),
      'id of workflow "w" is ""',
    ]),
    [() => runs.signal('r', ''), 'name of a signal of workflow "w" is ""'],
    [() => runs.ask('r', ''), 'name of a request of workflow "w" is ""'],
    [() => runs.signal('r', 'og'), 'workflow "w" has no signal "og"; its signals are "go", "stop"'],
    [() => runs.ask('r', 'go'), 'workflow "w" has no request "go"; its requests are none'],
    [() => runs.signal('r', 'go', 'x'), 'payload of signal "go" of workflow "w"'],
    [() => open.ask('r', 'go', nothing), 'payload of request "go"'],
    [() => runs.signal('r', 'go', 1, { id: '' }), 'id of signal "go" is ""'],
    [() => runs.signal('r', 'go', 1, 5), 'options of signal() of workflow "w" is 5'],
    [
      () => runs.signal('r', 'go', 1, { idempotencyKey: 1 }),
      unknown('signal', 'idempotencyKey', 'id'),
    ],
    [() => runs.ask('r', 'go', 1, { idempotencyKey: 1 }), unknown('ask', 'idempotencyKey', 'id')],
    [signalOrBegin({ idempotencyKey: 1 }), unknown('signalOrBegin', 'idempotencyKey', 'id')],
    [signalOrBegin({ signalId: 1 }), unknown('signalOrBegin', 'signalId', 'id')],
    [
      () => open.signalOrBegin('r', 'go', 'x'.repeat(600_000), 'x'.repeat(600_000)),
      'payload and input of signalOrBegin()',
    ],
    [stream('r', 's', { cursor: 1 }), unknown('stream', 'cursor', 'after')],
    [stream('r', ''), 'name of a stream of workflow "w" is ""'],
    ...['x', 'A1.1', 'a.1x', 'a.', '.1', ['a.1']].map((after) => [
      stream('r', 's', { after }),
      '; expected the cursor of a value of run "r" of workflow "w"',
    ]),
    [() => runs.fork('r'), 'options of fork() of workflow "w" is undefined'],
    [() => runs.fork('r', {}), 'before in fork() of workflow "w" is undefined'],
    [() => runs.fork('r', { befor: 'a' }), unknown('fork', 'befor', 'before')],
    [
      () => runs.fork('r', { before: 'a', number: 0 }),
      `number in fork() of workflow "w" is 0; ${range(1, 100_000)}`,
    ],
    [() => runs.export(5), 'options of export() of workflow "w" is 5'],
    [() => runs.skip('r', ''), 'step is ""'],
    [() => runs.force('r', ''), 'reason is ""; expected 1 to 500 characters'],
    [() => runs.rollBack('r'), 'reason is undefined'],
    [() => runs.retryAll({ satus: 1 }), 'retryAll() of workflow "w"'],
    [() => runs.cancelAll({ satus: 1 }), 'cancelAll() of workflow "w"'],
  ])
})

test('signalOrBegin passes its options to the run, apart from unique', async ({ deploy }) => {
  const define = (on) => workflow(on, 'w', { concurrency: 0 }, nothing)
  const { app } = await deploy(define, { strict: false })
  const options = { priority: 3, group: 'g', tags: { a: 'b' } }
  for (const id of ['a', 'b']) {
    const given = { ...options, id: 'signal', delayMs: 5_000, unique: { key: 'k' } }
    expect(await app.signalOrBegin(id, 'go', 1, 'input', given)).toEqual({ id, isNew: true })
    expect(await app.signalOrBegin(id, 'go', 1, 'input', given)).toEqual({ id, isNew: false })
    expect(await app.find(id)).toMatchObject({
      ...options,
      status: 'delayed',
      signals: [{ payload: 1 }],
    })
  }
})
