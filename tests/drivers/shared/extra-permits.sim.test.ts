import { expect, test } from 'vitest'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { acquirePoolPermit } from '../../../src/drivers/shared/branches/pool-permits.ts'
import { withNode } from '../../../src/testing/with-node.ts'

test(
  'a row that stays locked costs a bounded number of connections',
  withNode(async ({ node: { runtime } }) => {
    const engine = { pool: {}, poolSize: 10 }
    const unlocked = sleep(runtime.timers, 60_000)
    let [open, peak] = [0, 0]
    const branches = Array.from({ length: 100 }, async () => {
      const permit = await acquirePoolPermit(runtime, engine, true)
      peak = Math.max(peak, ++open)
      await unlocked
      open -= 1
      permit.release()
    })
    await Promise.all(branches)
    expect(peak).toBeGreaterThan(10)
    expect(peak).toBeLessThanOrEqual(10 + 16)
  }),
)
