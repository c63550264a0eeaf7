import { describe, expect, it } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { cache } from '../../../../src/api/data.ts'
import { policy, timeout } from '../../../../src/api/resilience.ts'
import { client, procedure, serve, service } from '../../../../src/api/services.ts'
import { idempotency, saga, tcc } from '../../../../src/api/transactions.ts'
import { isOwnRefusal, isRefusal, refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

type Work = () => Promise<unknown>
/** Each returns a call that runs `work` as its user's function. */
const calls: Record<string, (node: HoldfastNode, work: Work, name: string) => Work> = {
  rpc(node, work, name) {
    const contract = service(name, { procedures: { go: procedure() } })
    serve(node, contract, { go: work })
    const caller = client(node, contract)
    return () => caller.go(undefined)
  },
  idempotency(node, work, name) {
    const keys = idempotency(node, name, { ttlMs: 1_000 })
    return () => keys.run('a', {}, work)
  },
  lock(node, work, name) {
    const keys = lock(node, name)
    return () => keys.run('a', work)
  },
  policy(node, work, name) {
    const rules = policy(node, name, [timeout({ timeoutMs: 1_000 })])
    return () => rules.run(work)
  },
}
// One object, as a program may keep it in a constant.
const soldOut = refuse('sold out')
const throwSoldOut = () => Promise.reject(soldOut)
const caught = (call: Work) => call().catch((error: unknown) => error)

describe.each(Object.entries(calls))('a refusal in %s', (_, through) => {
  it(
    'proves that the call had no effect, but not that its caller had none',
    withNode(async ({ node }) => {
      const inner = through(node, throwSoldOut, 'inner')
      const outer = through(node, inner, 'outer')
      const adopting = calls.rpc?.(node, () => caught(inner), 'adopting') as Work
      await node.start()
      for (const [call, outcome] of [
        [inner, 'not-applied'],
        [inner, 'not-applied'],
        [outer, 'unknown'],
        [adopting, 'not-applied'],
      ] as const) {
        const error = await caught(call)
        expect(error).toMatchObject({ code: 'refused', message: 'sold out', outcome })
        expect([isRefusal(error), isOwnRefusal(error)]).toEqual([true, false])
      }
    }),
  )

  it(
    'is not retried, and compensates the step of a saga or TCC',
    withNode(async ({ node }) => {
      const inner = through(node, throwSoldOut, 'inner')
      const log: string[] = []
      const run = () => {
        log.push('run')
        return inner()
      }
      const order = saga(node, 'order').step('a', { run, compensate: () => log.push('undo') })
      const hold = tcc(node, 'hold').step('a', {
        try: run,
        confirm() {},
        cancel: () => log.push('cancel'),
      })
      await node.start()
      expect(await order.run({})).toMatchObject({ status: 'rolled-back', reason: 'sold out' })
      expect(await hold.run({})).toMatchObject({ status: 'rolled-back', reason: 'sold out' })
      expect(log).toEqual(['run', 'undo', 'run', 'cancel'])
    }),
  )
})

it(
  'a pivot parks on the refusal of a load, unless it returns it or has refusalIsFinal',
  withNode(async ({ node }) => {
    const prices = cache(node, 'prices', { freshMs: 1_000, load: throwSoldOut })
    const run = () => prices.get('a')
    const [escaping, returning, final] = [
      saga(node, 'escaping').step('pay', { pivot: true, run }),
      saga(node, 'returning').step('pay', { pivot: true, run: () => caught(run) }),
      saga(node, 'final').step('pay', { pivot: true, refusalIsFinal: true, run }),
    ]
    await node.start()
    const { id } = await escaping.begin({})
    await sleep(node.runtime.timers, 1_000)
    expect(await escaping.find(id)).toMatchObject({
      status: 'parked',
      reason: expect.stringContaining('return the refusal or set refusalIsFinal'),
    })
    expect(await returning.run({})).toMatchObject({ status: 'rolled-back' })
    expect(await final.run({})).toMatchObject({ status: 'rolled-back' })
  }),
)
