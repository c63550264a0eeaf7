/** A cancel from another process counts if it is stored before the decision, even between two heartbeats. */
import { expect, it } from 'vitest'
import type { HoldfastNode } from '../../../src/ports/node.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../src/transactions/index.ts'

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
