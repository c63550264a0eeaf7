/** What `begin` stores, when it accepts a repeated id, and what it says if it fails. */

import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, errorOf, spy } from '../helpers.ts'
import { test } from '../virtual-time.ts'

const idle = (node, options = {}) => workflow(node, 'w', { concurrency: 0, ...options }, () => {})
const bytes = (...values) => new Uint8Array(values)
const mapOf = (keys: string) => new Map([...keys].map((key) => [key, 1]))
function cyclic(value) {
  const copy = { ...value }
  return Object.assign(copy, { self: copy })
}

test('a repeated id is accepted if and only if its input is the same', async ({ node }) => {
  const [a, b] = [{ a: 1 }, { b: 1 }]
  const same = [
    [mapOf('cadb'), mapOf('bdca')],
    [new Set([3, 1, 2]), new Set([2, 3, 1])],
    [new Set([a, 'x', b]), new Set(['x', a, b])],
    [{ a: undefined }, {}],
    [{}, { a: undefined }],
    [0, -0],
    [cyclic({ a, b }), cyclic({ b, a })],
    ...[Number.NaN, null, new Date(1), /a/, bytes(1), bytes(1).buffer, [1]].map((v) => [
      v,
      structuredClone(v),
    ]),
  ]
  const different = [
    [null, {}],
    [{}, null],
    [1, {}],
    [{}, 1],
    ['1', 1],
    [[], {}],
    [{}, []],
    [{}, a],
    [a, {}],
    [
      { a: 1, b: 1 },
      { a: 1, b: 2 },
    ],
    [[1], [1, undefined]],
    [
      [1, 2],
      [1, 3],
    ],
    [[1], ['1']],
    [new Date(1), new Date(2)],
    [/a/, /b/],
    [new URL('a:1'), new URL('a:2')],
    [mapOf('ab'), mapOf('ac')],
    [new Set([1]), new Set([2])],
    [new Map([[1, 1]]), new Set([1])],
    [bytes(1).buffer, bytes(2).buffer],
    [bytes(1), bytes(2)],
    [new DataView(bytes(1).buffer), new DataView(bytes(2).buffer)],
    [cyclic(a), cyclic(b)],
  ]
  const mail = job(node, 'j')
  const results = []
  for (const [at, [first, second]] of [...same, ...different].entries()) {
    const id = `${at}`
    // The order of the properties makes the encoded texts differ.
    await mail.begin({ value: first, at }, { id })
    const repeat = mail.begin({ at, value: second }, { id })
    results.push(
      await repeat.then(
        ({ isNew }) => isNew,
        ({ details }) => details,
      ),
    )
  }
  expect(results).toEqual([
    ...same.map(() => false),
    ...different.map((_, at) => ({ id: `${same.length + at}` })),
  ])
})

test('the stored settings of a job hold only what differs from the defaults', async ({
  node,
  nowMs,
}) => {
  const store = await node.port('jobs')
  async function metaOf(mail, options = {}) {
    const [{ meta }] = await store.get(mail.name, [(await mail.begin(0, options)).id])
    const { salt: _, ...settings } = JSON.parse(meta)
    return settings
  }
  const plain = job(node, 'plain', { retainMs: dayMs, retainFailedMs: 5 })
  const backoff = { baseMs: 1, capMs: 2, jitter: 'none' }
  expect(await metaOf(plain)).toEqual({})
  for (const options of [{ attemptsMax: 2 }, { backoff }, { timeoutMs: 3 }])
    expect(await metaOf(plain, options)).toEqual({ version: -1, ...options })
  const long = { version: 2, retainMs: dayMs + 1 }
  expect(await metaOf(job(node, 'long', long))).toEqual(long)
  const timed = idle(node, { timeoutMs: 5_000, retainFailedMs: 5 })
  const atMs = Math.floor(nowMs())
  for (const [options, delayMs] of [
    [{}, 0],
    [{ delayMs: 60_000 }, 60_000],
    [{ dueAtMs: atMs + 90_000 }, 90_000],
    [{ dueAtMs: 1 }, 0],
  ]) {
    expect(await metaOf(timed, options)).toEqual({
      version: -1,
      isStrict: true,
      rules: 3,
      timeoutMs: 5_000,
      retainFailedMs: 5,
      deadlineAtMs: expect.closeTo(atMs + delayMs + 5_000, -3),
    })
  }
})

test('a unique key is hashed only if it is too long to index', async ({ node }) => {
  const adds = spy((await node.port('jobs')).batch, 'add')
  const keys = ['k'.repeat(200), 'k'.repeat(201)]
  for (const key of keys) await job(node, 'j').begin(0, { unique: { key } })
  expect(adds.map(([[{ job }]]) => job.unique)).toEqual([
    { key: keys[0], until: 'ended' },
    { key: expect.stringMatching(/^sha256:.{40,64}$/), until: 'ended' },
  ])
})

test('a failed add says whether the job may be stored, and under which id', async ({ node }) => {
  const mail = job(node, 'j')
  const [down, lost] = [
    new UnavailableError('down'),
    new OutcomeUnknownError('lost', { details: { a: 1 } }),
  ]
  let error = down
  spy((await node.port('jobs')).batch, 'add', () => Promise.reject(error))
  const beginBoth = () =>
    errorOf(
      mail.beginAll([
        { input: 0, id: 'a' },
        { input: 0, id: 'b' },
      ]),
    )
  expect(await beginBoth()).toBe(down)
  error = lost
  const message = '"a" may have been stored; begin it again with this id: lost'
  expect(await beginBoth()).toMatchObject({
    outcome: 'unknown',
    message: `2 of 2 of job "j" may not be stored, and details.indexes lists them: ${message}`,
    details: { indexes: [0, 1], ids: ['a', 'b'] },
    cause: { message, cause: lost, details: { a: 1, id: 'a' } },
  })
})

test('a name that could not be declared fails as not applied, and is declared again', async ({
  node,
}) => {
  const errors = [new OutcomeUnknownError('lost'), new InvalidArgumentError('denied')]
  const [lost, denied] = errors
  spy(await node.port('jobs'), 'declare', (send) =>
    errors.length ? Promise.reject(errors[0]) : send(),
  )
  const other = job(node, 'k')
  expect(await errorOf(other.begin(0))).toMatchObject({
    outcome: 'not-applied',
    message: 'job "k" could not be opened: lost',
    cause: lost,
  })
  errors.shift()
  expect(await errorOf(other.begin(0))).toBe(denied)
  errors.shift()
  expect((await other.begin(0)).isNew).toBe(true)
})

test('a stopped node refuses every call', async ({ deploy }) => {
  const { node, app } = await deploy((own) => job(own, 'j'))
  const { id } = await app.begin(0)
  await node.stop()
  const calls = [app.begin(0), app.find(id), app.cancel(id), app.stats(), app.wait(id)]
  const errors = await Promise.all(calls.map(errorOf))
  expect(errors[0].outcome).toBe('not-applied')
  for (const error of errors) expect(error).toBe(errors[0])
})

test('an older driver refuses what it cannot do', async ({ node }) => {
  const store = await node.port('jobs')
  const { admin } = store
  const mail = job(node, 'j')
  store.admin = undefined
  for (const [use, call] of Object.entries({
    'workers() of job "j"': () => mail.workers(),
    'history() of job "j"': () => mail.history(),
    'watchAll() of job "j"': () => all(mail.watchAll()),
    'the option unique of "j"': () => mail.begin(0, { unique: { key: 'k' } }),
    'retainedMax of job "k"': () => job(node, 'k', { retainedFailedMax: 1 }).stats(),
  }))
    expect((await errorOf(call())).message).toBe(
      `${use} needs a newer driver for the port jobs; update that driver`,
    )
  expect(await mail.cancel((await mail.begin(0)).id)).toBe(true)
  store.admin = admin
})
