import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { leased } from '../../../../src/features/coordination/membership/leased.ts'
import { membership } from '../../../../src/features/coordination/membership/membership.ts'
import {
  phiAccrual,
  swim,
} from '../../../../src/features/coordination/membership/peer-detectors.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it.each([leased({ ttlMs: 5_000 }), swim(), phiAccrual()])(
  '$detector: two members with one name are both listed, and one stays when the other leaves',
  (detector) =>
    withNode(async ({ node, another }) => {
      const { runtime } = node
      const identity = { ...runtime.identity, process: 'till' }
      const nodes = [0, 1].map(() => another({ runtime: { ...runtime, identity } }))
      const groups = [node, ...nodes].map((one) => membership(one, 'tills', { detector }))
      const listed = (at) => groups[at].current().map(({ metadata }) => metadata.age)
      await node.start()
      for (const [at, age] of ['older', 'newer'].entries()) {
        await nodes[at].start()
        await groups[at + 1].join({ age })
        await sleep(runtime.timers, 4_000)
      }
      const both = [0, 1, 2].map(listed)
      await nodes[1].stop()
      await sleep(runtime.timers, 2_000)
      const left = [0, 1].map(listed)
      await nodes[0].stop()
      expect(both).toEqual(Array(3).fill(['newer', 'older']))
      expect(left).toEqual([['older'], ['older']])
    })(),
)
