/** TCC in virtual time, and with it the verbs that the coordinator gives to all three ways. */
import { expect, it } from 'vitest'
import {
  findTransactions,
  saga,
  type TccStep,
  tcc,
  twoPhaseCommit,
} from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

type Step = TccStep<unknown, unknown, unknown>

function order(node: HoldfastNode, second: Partial<Step> = {}, options = {}) {
  const calls: string[] = []
  const step = (name: string): Step => ({
    try: () => calls.push(`try ${name}`),
    confirm: () => calls.push(`confirm ${name}`),
    cancel: () => calls.push(`cancel ${name}`),
  })
  const made = tcc(node, 'order', { version: 1, ...options })
    .step('a', step('a'))
    .step('b', { ...step('b'), ...second })
  return { made, calls }
}
const never = () => new Promise(() => {})

it(
  'TC-1: all try, then all confirm, once for an id',
  withNode(async ({ node }) => {
    const { made, calls } = order(node, { try: (_, { id, results }) => ({ id, results }) })
    const end = await made.run(1, { id: 'x' })
    expect(end).toEqual({
      status: 'committed',
      results: {
        a: 1,
        b: { id: expect.stringMatching(/^order\/x\/b~[0-9a-f]{16}$/), results: { a: 1 } },
      },
    })
    expect(await made.run(1, { id: 'x' })).toEqual(end)
    expect(calls).toEqual(['try a', 'confirm a', 'confirm b'])
    await expect(made.run(2, { id: 'x' })).rejects.toMatchObject({ code: 'id-reused' })
    expect(await made.cancel('x', 'late')).toBe(false)
    const steps = [{ status: 'done', startedAtMs: expect.any(Number) }, { status: 'done' }]
    expect(await findTransactions(node, 'x')).toMatchObject([
      { name: 'order', status: 'ended', steps, end },
    ])
  }),
)

it.each([
  ['refuses', () => refuse('sold out'), /^sold out$/, []],
  ['throws', () => Promise.reject(new Error('halfway')), /"b" failed: halfway/, ['cancel b']],
  ['is silent', never, /no answer within 30000 ms/, ['cancel b']],
  ['returns a symbol', () => Symbol(), /"b" failed.*is a symbol/, ['cancel b']],
  ['returns too much', () => 'x'.repeat(20_000), /at most 16384/, ['cancel b']],
])('TC-3, TC-5: a try that %s rolls back', (_, reserve, reason, more) =>
  withNode(async ({ node }) => {
    const { made, calls } = order(node, { try: reserve })
    expect(await made.run(1)).toEqual({
      status: 'rolled-back',
      reason: expect.stringMatching(reason),
    })
    expect(calls).toEqual(['try a', 'cancel a', ...more])
  })(),
)

it(
  'TC-5: a try that races the global timeout is confirmed or cancelled, never both',
  withNode(async ({ node }) => {
    const slow = { try: (ms: unknown) => sleep(node.runtime.timers, Number(ms)) }
    const { made, calls } = order(node, slow, { timeoutMs: 100 })
    const verbs = new Set<string>()
    for (let ms = 90; ms < 105; ms += 1) {
      const verb = (await made.run(ms)).status === 'committed' ? 'confirm' : 'cancel'
      expect(calls.splice(0)).toEqual(['try a', `${verb} a`, `${verb} b`])
      verbs.add(verb)
    }
    expect(verbs.size).toBe(2)
  }),
)

it(
  'a parallel try does not wait, and its refusal cuts the others short',
  withNode(async ({ node }) => {
    const rest = { confirm() {}, cancel() {} }
    const both = tcc(node, 'both', { version: 1 })
      .step('a', { ...rest, try: never })
      .step('b', { ...rest, try: () => refuse('no'), parallel: true })
    expect(await both.run(1)).toEqual({ status: 'rolled-back', reason: 'no' })
  }),
)

it(
  'cancel ends one that runs, one that waits for room, and one that was never seen',
  withNode(async ({ node }) => {
    const { made, calls } = order(node, { try: never }, { concurrency: 1 })
    for (const id of ['runs', 'waits']) await made.begin(1, { id })
    const ids = ['unseen', 'waits', 'runs']
    for (const id of ids) expect(await made.cancel(id, id)).toBe(true)
    for (const id of ids)
      expect(await made.run(1, { id })).toEqual({ status: 'rolled-back', reason: id })
    expect(calls).toEqual(['try a', 'cancel a', 'cancel b'])
  }),
)

it.each([
  ['retry', 'committed', 'done'],
  ['skip', 'committed', 'skipped'],
  ['force', 'mixed', 'prepared'],
] as const)('TC-1: a confirm that fails is parked and shown; %s ends it', (action, status, step) =>
  withNode(async ({ another }) => {
    const node = another({ observe: [] })
    const { made, calls } = order(node, {
      confirm: (_, { attempt }) => attempt > 30 || refuse('down'),
    })
    const parked: unknown[] = []
    node.on('transactionParked', (event) => parked.push(event))
    await made.begin(1, { id: 'x' })
    expect(await made[action]('x', 'b')).toBe(false)
    await sleep(node.runtime.timers, 900_000)
    expect(parked).toEqual([{ name: 'order', id: 'x', step: 'b' }])
    expect(await made.find('x')).toMatchObject({ status: 'parked', reason: 'down' })
    expect([await made.skip('x', 'a'), await made.cancel('x', 'late')]).toEqual([false, false])
    expect(await made[action]('x', 'b')).toBe(true)
    expect((await made.wait('x')).status).toBe(status)
    expect((await made.find('x'))?.steps[1]?.status).toBe(step)
    expect(calls).toEqual(['try a', 'try b', 'confirm a'])
    await node.stop()
  })(),
)

it(
  'TC-8: what a stopped node leaves ends on the version that it began with',
  withNode(async ({ node, another }) => {
    const first = another()
    const running = order(first, { try: never })
      .made.run(1, { id: 'x' })
      .catch((error) => error)
    await sleep(node.runtime.timers, 1_000)
    await first.stop({ drainMs: 10 })
    expect(await running).toMatchObject({ code: 'outcome-unknown' })
    const newer = order(node, {}, { version: 2 })
    await node.start()
    await sleep(node.runtime.timers, 30_000)
    const older = order(node)
    expect((await newer.made.wait('x')).status).toBe('rolled-back')
    expect([older.calls, newer.calls]).toEqual([['cancel a', 'cancel b'], []])
  }),
)

it(
  'bad definitions and inputs are refused by name, before the first write',
  withNode(async ({ node }) => {
    const { made } = order(node)
    expect(() => twoPhaseCommit(node, 'order', { version: 1 })).toThrow(
      'TCC "order" is defined already',
    )
    expect(() => saga(node, 'order', { version: 2 })).toThrow(
      '"order" is defined already, with another way',
    )
    expect(() => made.step('a', {} as never)).toThrow('is defined twice')
    await expect(made.run(Symbol(), { id: 'x' })).rejects.toThrow(
      'input of TCC "order" is a symbol',
    )
    await expect(tcc(node, 'empty', { version: 1 }).run(1, { id: 'x' })).rejects.toThrow(
      'has no steps',
    )
    expect(await findTransactions(node, 'x')).toEqual([])
    await made.run(1)
    expect(() => made.step('c', {} as never)).toThrow('add all steps first')
  }),
)

it(
  'an ended transaction is remembered for retainMs',
  withNode(async ({ node }) => {
    expect(() => order(node, {}, { retainMs: 5 })).toThrow(/retainMs of a TCC/)
    const { made } = order(node, {}, { retainMs: 60_000 })
    await made.run(1, { id: 'x' })
    await sleep(node.runtime.timers, 59_000)
    expect(await made.find('x')).toBeDefined()
    await sleep(node.runtime.timers, 2_000)
    expect(await made.find('x')).toBeUndefined()
  }),
)
