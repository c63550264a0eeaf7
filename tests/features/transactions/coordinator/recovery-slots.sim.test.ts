/** Work that frees resources does not queue behind the new transactions that wait for them. */
import { expect, expectTypeOf, it } from 'vitest'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { fakeServices } from './fake-services.ts'

const never = () => new Promise<void>(() => {})
const options = { version: 1, concurrency: 2 }
const timeoutMs = 3_600_000

it.each(['tcc', 'saga'])('a %s is taken over behind a backlog that holds every slot', (kind) =>
  withNode(async ({ another }) => {
    const define = (node: HoldfastNode, run: (id: string) => unknown) =>
      kind === 'saga'
        ? saga<string>(node, 'order', options).step('a', { run, compensate() {}, timeoutMs })
        : tcc<string>(node, 'order', options).step('a', {
            try: run,
            confirm() {},
            cancel() {},
            timeoutMs,
          })
    const [first, second] = [another(), another()]
    const lost = define(first, never)
    const order = define(second, (id) => (id === 'old' ? null : never()))
    await Promise.all([first.start(), second.start()])
    for (const id of ['x', 'y']) await lost.begin('old', { id })
    for (let count = 0; count < 350; count += 1) await order.begin('new')
    await first.stop({ drainMs: 0 })
    await sleep(second.runtime.timers, 20_000)
    for (const id of ['x', 'y']) expect(await order.find(id)).toMatchObject({ status: 'ended' })
    await second.stop({ drainMs: 0 })
  })(),
)

it(
  'retries of second phases have slots of their own, and keep to them',
  withNode(async ({ another }) => {
    const node = another()
    const { timers } = node.runtime
    const seen = { isDown: true, running: 0, most: 0, confirmed: 0 }
    const order = tcc<string>(node, 'order', options).step('a', {
      timeoutMs,
      try: (id) => (id === 'old' ? undefined : never()),
      cancel() {},
      async confirm() {
        if (seen.isDown) throw new Error('down')
        seen.most = Math.max(seen.most, ++seen.running)
        await sleep(timers, 100)
        seen.running -= 1
        seen.confirmed += 1
      },
    })
    for (let count = 0; count < 20; count += 1) await order.begin('old')
    await sleep(timers, 2_000)
    for (let count = 0; count < 120; count += 1) await order.begin('new')
    seen.isDown = false
    await sleep(timers, 15_000)
    expect(seen).toMatchObject({ confirmed: 20, most: 2 })
    await node.stop({ drainMs: 0 })
  }),
)

it.each(['tcc', 'saga'])(
  'a %s is decided although earlier ones hang after their decision',
  (kind) =>
    withNode(async ({ node }) => {
      const seen = { running: 0, most: 0, finished: 0 }
      async function finish(): Promise<number> {
        seen.most = Math.max(seen.most, ++seen.running)
        await sleep(node.runtime.timers, 20_000)
        seen.running -= 1
        return ++seen.finished
      }
      const reserve = () => sleep(node.runtime.timers, 10)
      const ship = saga(node, 'ship', options)
        .step('a', { run: reserve, pivot: true })
        .step('b', { run: finish })
      const book = tcc(node, 'book', options).step('a', {
        try: reserve,
        confirm: finish,
        cancel() {},
      })
      async function decide(id: string): Promise<unknown> {
        if (kind === 'tcc') return book.run(null, { id, until: 'decided' })
        const end = await ship.run(null, { id, until: 'decided' })
        if (end.status === 'committed')
          expectTypeOf(end.results.b).toEqualTypeOf<number | undefined>()
        return end
      }
      await node.start()
      for (const end of await Promise.all([...'abcdefgh'].map(decide)))
        expect(end).toMatchObject({ status: 'committed', pending: [expect.any(String)] })
      expect(seen.finished).toBe(0)
      await sleep(node.runtime.timers, 90_000)
      expect(seen).toMatchObject({ most: 2, finished: 8 })
    })(),
)

it(
  'a two-phase commit is decided, and frees its locks, although earlier ones hang after their decision',
  withNode(async (fixture) => {
    const { timers } = fixture.node.runtime
    const { node } = await fakeServices(fixture, ({ query, body }) =>
      sleep(timers, query.op === 'commit' && body === '"slow"' ? 20_000 : 10),
    )
    const remote = remoteBranch('http://127.0.0.1/stock')
    const place = twoPhaseCommit(node, 'place', options).step('a', { remote })
    await node.start()
    for (const id of 'abcdef') await place.run('slow', { id, until: 'decided' })
    expect(await place.run('fast')).toMatchObject({ status: 'committed' })
    expect((await place.find('a'))?.status).not.toBe('ended')
    for (const id of 'abcdef') expect(await place.wait(id)).toMatchObject({ status: 'committed' })
    await node.stop()
  }),
)
