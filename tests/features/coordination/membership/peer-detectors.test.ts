import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { membership } from '../../../../src/features/coordination/membership/membership.ts'
import {
  phiAccrual,
  swim,
} from '../../../../src/features/coordination/membership/peer-detectors.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { partitionableRuntime } from '../../../scenarios/discovery/partitioned-store.sim.ts'

it.each([swim(), phiAccrual()])(
  'SM-5, $detector: an onlooker sees a member come, stay without the registry, and leave at once',
  (detector) =>
    withNode(async ({ node, another }) => {
      const { runtime, cut } = partitionableRuntime(node.runtime)
      const other = another({
        runtime: { ...runtime, identity: { ...runtime.identity, process: 'till' } },
      })
      const metadata = { large: '港'.repeat(4_000) }
      const self = await membership(other, 'tills', { detector }).join(metadata)
      const tills = membership(node, 'tills', { detector })
      await node.start()
      const first = tills.current()
      expect(first).toEqual([{ process: 'till', state: 'alive', metadata }])
      cut(true)
      await sleep(runtime.timers, 20_000)
      expect(tills.current()).toBe(first)
      cut(false)
      await other.stop()
      await sleep(runtime.timers, 100)
      expect([self.signal.aborted, tills.current()]).toEqual([true, []])
    })(),
)
