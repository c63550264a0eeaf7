/** A cancel from another process counts if it is stored before the decision, even between two heartbeats. */
import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { InvalidArgumentError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { banksOf, logWith, transfers } from '../../../scenarios/commit/transfers.sim.ts'
import { never } from './fake-services.ts'

for (const [protocol, expected] of [
  [tcc, 'try cancel'],
  [twoPhaseCommit, 'action rollback'],
  [saga, 'action compensate'],
] as const) {
  it(
    `${protocol.name}: a cancel during the last step rolls back`,
    withNode(async ({ node, another }) => {
      const calls: string[] = []
      let isAccepted = false
      const remote = remoteBranch(async ({ operation }) => {
        if (calls.push(operation) === 1) isAccepted = await cancel()
        return { status: 'done', result: undefined }
      })
      const define = (host: HoldfastNode) =>
        (protocol as typeof tcc)(host, 'book', { version: 1 }).step('seat', { remote })
      const cancel = (): Promise<boolean> => define(another()).cancel('a', 'changed plans')
      const end = await define(node).run(1, { id: 'a' })
      expect([isAccepted, end.status, calls.join(' ')]).toEqual([true, 'rolled-back', expected])
    }),
  )
}

const id = 'a'

it.each([
  ['saga', 'done,done,running'],
  ['last-resource', 'arbiter'],
  ['three-phase', 'arbiter'],
] as const)('%s: a cancel whose write loses to "%s" returns false', (protocol, write) =>
  withNode(async ({ node, another, world }) => {
    const pass = (ms: number) => sleep(node.runtime.timers, ms)
    const banks = banksOf(world)
    const slow = another({
      records: logWith(sqlite('/test.db'), async (at) => {
        if (at.startsWith('before')) await pass(20)
      }),
    })
    let cancelled: Promise<boolean> | undefined
    const owner = another({
      records: logWith(sqlite('/test.db'), async (at) => {
        if (!at.endsWith(write)) return
        cancelled ??= transfers(slow, protocol, banks).cancel(id, 'changed plans')
        await pass(at.startsWith('before') ? 10 : 100)
      }),
    })
    const end = await transfers(owner, protocol, banks).run({ id }, { id })
    expect([await cancelled, end.status]).toEqual([false, 'committed'])
    await Promise.all([owner.stop(), slow.stop()])
  })(),
)

it(
  'a cancel just before the pivot survives the loss of the owner',
  withNode(async ({ node, another, world }) => {
    const banks = banksOf(world)
    const successor = transfers(node, 'saga', banks)
    let isAccepted = false
    let writes = 0
    const owner = another({
      records: logWith(sqlite('/test.db'), async (at) => {
        if (at === 'before log done,done,running')
          isAccepted ||= await successor.cancel(id, 'changed plans')
        // The first write conflicts with the cancel.
        if (isAccepted && at.startsWith('after') && ++writes === 2) await never()
      }),
    })
    await transfers(owner, 'saga', banks).begin({ id }, { id })
    await node.start()
    expect([(await successor.wait(id)).status, isAccepted]).toEqual(['rolled-back', true])
  }),
)

it(
  'a cancel survives a state that the store refuses',
  withNode(async ({ node, another, world }) => {
    const banks = banksOf(world)
    let isAccepted = false
    let writes = 0
    const owner = another({
      records: logWith(sqlite('/test.db'), async (at) => {
        if (at === 'before log done,running,waiting')
          isAccepted ||= await transfers(node, 'saga', banks).cancel(id, 'changed plans')
        // The first write conflicts with the cancel.
        if (isAccepted && at.startsWith('before') && ++writes === 2)
          throw new InvalidArgumentError('unsupported character')
      }),
    })
    const transfer = transfers(owner, 'saga', banks)
    await transfer.begin({ id }, { id })
    await sleep(node.runtime.timers, 1_000)
    await transfer.retry(id)
    expect([(await transfer.wait(id)).status, isAccepted]).toEqual(['rolled-back', true])
    await owner.stop()
  }),
)
