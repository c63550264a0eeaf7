/**
 * Inputs and results of sagas and TCC: copies, codecs, schemas, and unknown options.
 */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../../src/api/codecs.ts'
import {
  idempotency,
  mvcc,
  participant,
  saga,
  tcc,
  transactionalStore,
} from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** Two steps; the first has `undo`. */
const variants = {
  saga: (node, options, { first, second, undo = () => {} }) =>
    saga(node, 'order', { version: 1, ...options })
      .step('a', { run: first, compensate: undo })
      .step('b', { run: second }),
  TCC: (node, options, { first, second, undo = () => {} }) =>
    tcc(node, 'order', { version: 1, ...options })
      .step('a', { try: first, confirm() {}, cancel: undo })
      .step('b', { try: second, confirm() {}, cancel() {} }),
}

function future(node) {
  const at = z.coerce.date().refine((date) => Number(date) > node.runtime.clock.wallMs())
  let ids = 0
  const schema = z.object({ at, id: z.number().default(() => ++ids) })
  return { schema, input: { at: new Date(node.runtime.clock.wallMs() + 1_000).toISOString() } }
}

const refuseLater = (node) => () => sleep(node.runtime.timers, 2_000).then(() => refuse('no'))

describe.each(Object.entries(variants))('%s', (_, define) => {
  it(
    'no call can change the stored input or results',
    withNode(async ({ node }) => {
      const seen = []
      const made = define(
        node,
        {},
        {
          first: ({ items }) => items.splice(0),
          second: ({ items }, { results }) => refuse(`${items.pop()} ${results.a.pop()}`),
          undo: (input, { results }) => void seen.push(input, results.a),
        },
      )
      const run = () => made.run({ items: ['soap'] }, { id: '1' })
      expect([await run(), await run()]).toEqual(
        Array(2).fill({ status: 'rolled-back', reason: 'soap soap' }),
      )
      expect(seen).toEqual([{ items: ['soap'] }, ['soap']])
    }),
  )

  it(
    'each caller gets its own results',
    withNode(async ({ node }) => {
      const made = define(
        node,
        {},
        { first: () => sleep(node.runtime.timers, 50).then(() => [1]), second() {} },
      )
      await made.begin(1, { id: '1' })
      const [one, other] = await Promise.all([made.wait('1'), made.wait('1')])
      one.results.a.pop()
      expect(other.results.a).toEqual([1])
    }),
  )

  it(
    'an id is reused if only the content of a Map differs',
    withNode(async ({ node }) => {
      const made = define(node, {}, { first: (given) => given, second() {} })
      const run = (count: number) => made.run({ lines: new Map([['soap', count]]) }, { id: '1' })
      expect(await run(1)).toEqual(await run(1))
      await expect(run(2)).rejects.toMatchObject({ code: 'id-reused' })
    }),
  )

  it(
    'a codec keeps values, also for a process that only waits',
    withNode(async ({ node, another }) => {
      const input = { at: new Date(5), cents: 5n, tags: new Set(['a']) }
      const steps = { first: (given) => given, second: (_, { results }) => results.a.cents + 1n }
      const end = { status: 'committed', results: { a: input, b: 6n } }
      expect(await define(node, { codec: lossless }, steps).run(input, { id: '1' })).toEqual(end)
      const other = another()
      const watched = define(other, { codec: lossless }, steps)
      expect([await watched.wait('1'), (await watched.find('1')).end]).toEqual([end, end])
      await other.stop()
    }),
  )

  it(
    'what would lose content is refused as input, and is undone as a result',
    withNode(async ({ node }) => {
      const undone = []
      const made = define(
        node,
        {},
        { first: () => new WeakMap(), second() {}, undo: () => void undone.push('a') },
      )
      await expect(made.run({ tags: new WeakSet() })).rejects.toThrow('a WeakSet at tags')
      expect(await made.run(1)).toMatchObject({
        status: 'rolled-back',
        reason: expect.stringContaining('a WeakMap'),
      })
      expect(undone).toEqual(['a'])
    }),
  )

  it(
    'the schema runs once, so an expired rule blocks neither the undoing nor a repeat',
    withNode(async ({ node }) => {
      const { schema, input } = future(node)
      const seen = []
      const note = (given) => void seen.push(given)
      const made = define(
        node,
        { input: schema },
        { first: note, second: refuseLater(node), undo: note },
      )
      for (const _ of [1, 2])
        expect((await made.run(input, { id: '1' })).status).toBe('rolled-back')
      expect(seen).toEqual(Array(2).fill({ at: new Date(input.at), id: 1 }))
      await expect(made.run(input, { id: '2' })).rejects.toMatchObject({ code: 'schema-mismatch' })
    }),
  )

  it(
    'the schema validates what the steps will get',
    withNode(async ({ node }) => {
      const made = define(node, { input: z.iso.datetime() }, { first() {}, second() {} })
      await expect(made.run(new Date(5), { id: '1' })).rejects.toMatchObject({
        code: 'schema-mismatch',
      })
      expect(await made.find('1')).toBeUndefined()
    }),
  )

  it(
    'a transform to a class runs for each call',
    withNode(async ({ node }) => {
      class Money {
        cents = 500
      }
      const input = z.number().transform(() => new Money())
      const isMoney = (given) => given instanceof Money
      const made = define(node, { input }, { first: isMoney, second: isMoney })
      expect((await made.run(5)).results).toEqual({ a: true, b: true })
    }),
  )
})

it(
  'the schema of a nested saga runs once, and a step whose input it rejects is not undone',
  withNode(async ({ node }) => {
    const { schema, input } = future(node)
    const undone = []
    const inner = saga(node, 'inner', { version: 1, input: schema }).step('a', {
      run() {},
      compensate: ({ id }) => undone.push(id),
    })
    const made = saga(node, 'outer', { version: 1 })
      .step('inner', { saga: inner })
      .step('b', { run: refuseLater(node) })
    expect(await made.run(input)).toEqual({ status: 'rolled-back', reason: 'no' })
    expect(await made.run(input)).toMatchObject({
      status: 'rolled-back',
      reason: expect.stringContaining('schema'),
    })
    expect(undone).toEqual([1])
  }),
)

it.each([
  ['ttlMs', (node) => saga(node, 's', { version: 1, holdMs: 1 })],
  ['compensate', (node) => saga(node, 's', { version: 1 }).step('a', { run() {}, undo() {} })],
  ['baseMs', (node) => saga(node, 's', { version: 1 }).step('a', { run() {}, retry: { base: 1 } })],
  [
    'id',
    (node) =>
      saga(node, 's', { version: 1 })
        .step('a', { run() {} })
        .run(1, { workflowId: 'a' }),
  ],
  ['timeoutMs', (node) => tcc(node, 't', { version: 1 }).step('a', { timeout: 1 })],
  ['retainMs', (node) => idempotency(node, 'i', { ttlMs: 1_000, retain: 1 })],
  [
    'waitMs',
    (node) => idempotency(node, 'i', { ttlMs: 1_000 }).run('a', 1, async () => 1, { wait: 1 }),
  ],
  ['retainMs', (node) => participant(node, 'p', { ttlMs: 1 })],
  ['isolation', (node) => transactionalStore(node, 's', { control: mvcc({ isolationLevel: 1 }) })],
])('an unknown option is an error, which suggests %s', (name, misuse) =>
  withNode(async ({ node }) => {
    await expect((async () => misuse(node))()).rejects.toThrow(`did you mean "${name}"`)
  })(),
)
