import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../../src/api/codecs.ts'
import { store } from '../../../../src/api/data.ts'
import { testNode } from '../../../../src/api/testing.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { nodeOnRecords } from '../../../scenarios/saga/node-on-records.sim.ts'
import { checkOddKeys, listed, times } from './fixture.ts'

/** @param wrap replaces the driver's entries. */
const withEntries = (wrap, body) =>
  withNode(async ({ node: inner }) => {
    const records = await inner.port('records')
    await using node = nodeOnRecords(inner.runtime, { ...records, entries: wrap(records.entries) })
    await body(node, (delayMs) => sleep(node.runtime.timers, delayMs))
  })
const outcome = (call) =>
  call.then(
    () => 'done',
    (error) => error.outcome,
  )

describe.each([
  ['native', (entries) => entries],
  ['composed', () => undefined],
])('on %s entries', (_, wrap) => {
  it(
    'KV-4: keeps any key apart',
    withEntries(wrap, (node) => checkOddKeys(store(node, 's'))),
  )

  it(
    'KV-1: applies the calls on a key in order',
    withEntries(wrap, async (node) => {
      const s = store<number>(node, 's')
      const steps = [
        [s.replace('k', 1), false],
        [s.add('k', 2), true],
        [s.add('k', 3), false],
        [s.get('k'), 2],
        [s.set('k', 4)],
        [s.set('k', 5)],
        [outcome(s.set('k', 'x'.repeat(1_000_000))), 'invalid'],
        [s.update('k', (old) => old * 2), 10],
        [s.take('k'), 10],
        [s.take('k')],
        [s.touch('k', { ttlMs: 9 }), false],
        [s.set('k', null)],
        [s.get('k'), null],
        [s.delete('k'), true],
        [s.delete('k'), false],
        [s.update('k', () => 1), 1],
        [s.update('k', () => undefined)],
        [listed(s), []],
      ]
      expect(await Promise.all(steps.map(([call]) => call))).toEqual(
        steps.map(([, result]) => result),
      )
    }),
  )

  it(
    'KV-3: update keeps a TTL, and other writes replace it',
    withEntries(wrap, async (node, wait) => {
      const [s, brief] = [store(node, 's'), store(node, 'brief', { ttlMs: 10_000 })]
      const keys = ['kept', 'extended', 'set', 'replaced', 'touched']
      for (const key of keys) await s.set(key, 1, { ttlMs: 10_000 })
      await brief.update('new', () => 1)
      await wait(6_000)
      await brief.update('new', () => 2)
      await s.update('kept', () => 2)
      await s.update('extended', () => 2, { ttlMs: 10_000 })
      await Promise.all([
        s.set('set', 2),
        s.replace('replaced', 2),
        s.touch('touched', { ttlMs: 10_000 }),
      ])
      await wait(6_000)
      expect(await brief.get('new')).toBeUndefined()
      expect(await s.getAll(keys)).toEqual([undefined, 2, 2, 2, 1])
      await wait(6_000)
      expect(await s.getAll(keys)).toEqual([undefined, undefined, 2, 2, undefined])
    }),
  )
})

it(
  'changes nothing for an invalid call, or a value that it cannot read',
  withNode(async ({ node, another }) => {
    const s = store(node, 's', { codec: lossless, schema: z.date().refine(async () => true) })
    await using plain = another()
    await s.set('k', new Date(5))
    const calls = [
      s.set('k', 1),
      s.update('k', async () => new Date(6)),
      s.touch('k'),
      s.get('k'.repeat(16_385)),
      s.clear({ prefx: 'a' }),
      s.clear({ prefix: undefined }),
      store(plain, 's').take('k'),
    ]
    expect(await Promise.all(calls.map(outcome))).toEqual(calls.map(() => 'invalid'))
    await expect(
      s.update('k', () => {
        throw null
      }),
    ).rejects.toBe(null)
    expect(await s.take('k')).toEqual(new Date(5))
  }),
)

it('updates of one key share a write, and each has its own result or error', () => {
  let writes = 0
  const wrap = (entries) => ({
    ...entries,
    put(space, write) {
      writes += 1
      return entries.put(space, write)
    },
  })
  return withEntries(wrap, async (node, wait) => {
    const s = store<number | string>(node, 's', { ttlMs: 60_000 })
    const increment = (options?) => s.update('a', (count = 0) => Number(count) + 1, options)
    expect(await times(50, () => increment())).toEqual(await times(50, (index) => index + 1))
    expect(writes).toBe(2)
    const calls = [
      increment(),
      increment({ ttlMs: 1_000 }),
      s.update('a', () => JSON.parse('{')).catch(({ name }) => name),
      outcome(s.update('a', () => 'x'.repeat(1_000_000))),
      increment(),
      s.update('a', () => undefined),
      increment(),
    ]
    expect(await Promise.all(calls)).toEqual([51, 52, 'SyntaxError', 'invalid', 53, undefined, 1])
    await Promise.all([increment(), increment({ ttlMs: 10_000 }), increment()])
    await wait(5_000)
    expect(await s.get('a')).toBe(4)
    await wait(6_000)
    expect(await s.get('a')).toBeUndefined()
  })()
})

it('KV-2: gives the outcome of the whole call, and never repeats a write', () => {
  const faults = {}
  const lose = () => Promise.reject(new OutcomeUnknownError('no reply'))
  const wrap = (entries) => ({
    ...entries,
    get: (...args) => entries.get(...args).then(faults.get),
    put: (space, write) =>
      write.key === faults.key
        ? Promise.reject(new UnavailableError('down'))
        : entries.put(space, write).then(faults.put),
  })
  return withEntries(wrap, async (node) => {
    const s = store<number>(node, 's')
    const increment = () => outcome(s.update('a', (count = 0) => count + 1))
    await s.set('b', 1)
    faults.put = lose
    expect([await increment(), await s.get('a')]).toEqual(['unknown', 1])
    faults.get = lose
    expect([await increment(), await outcome(s.take('a'))]).toEqual(['not-applied', 'not-applied'])
    Object.assign(faults, { put: undefined, key: ':b' })
    expect([await outcome(s.clear()), await outcome(s.clear())]).toEqual(['unknown', 'not-applied'])
  })()
})

it('KV-3: sweeps while idle, also after a failure, and then sends nothing', () => {
  const results = []
  const wrap = (entries) => ({
    ...entries,
    async sweep(...args) {
      if (results.push('failed') === 4) throw new UnavailableError('down')
      results.push(await entries.sweep(...args))
      return results.at(-1)
    },
  })
  return withEntries(wrap, async (node, wait) => {
    results.push('start')
    await times(1_100, (index) => store(node, 's').set(`${index}`, 1, { ttlMs: 60_000 }))
    expect(await listed(store(node, 's'))).toHaveLength(1_100)
    await wait(120_000)
    expect(results.splice(0).at(-1)).toBeUndefined() // no entry is left
    await wait(3_600_000)
    expect(results).toEqual([])
  })()
})

it(
  'finishes its calls when the node stops',
  withNode(async ({ node, another }) => {
    const leaving = another()
    const s = store<number>(leaving, 's')
    await Promise.all([times(5, () => s.update('k', (count = 0) => count + 1)), leaving.stop()])
    await expect(s.get('k')).rejects.toMatchObject({ code: 'closed' })
    expect(await store(node, 's').get('k')).toBe(5)
  }),
)

it('follows the virtual time of a test node', async () => {
  await using node = await testNode()
  const s = store(node, 's')
  await Promise.all([s.set('a', 1, { ttlMs: 60_000 }), s.set('b', 2), s.set('c', 3)])
  expect(await s.take('c')).toBe(3)
  expect(await listed(s)).toHaveLength(2)
  await node.advance(60_000)
  await expect(node.until(() => false)).rejects.toMatchObject({ code: 'deadline-exceeded' })
  expect(await listed(s)).toEqual([{ key: 'b', value: 2 }])
})
