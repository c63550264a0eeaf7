import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { openWithin } from '../../../../src/features/services/discovery/opening-limit.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'counts all but the first second of opening the registry towards the timeout',
  withNode(async ({ node: { runtime } }) => {
    const open = (tookMs: number) =>
      openWithin(runtime, { subject: 'a call', timeoutMs: 200 }, () =>
        sleep(runtime.timers, tookMs),
      )
    expect((await open(990)).leftMs).toBe(200)
    expect((await open(1_150)).leftMs).toBeCloseTo(50, -1)
    await expect(open(1_210)).rejects.toMatchObject({
      code: 'deadline-exceeded',
      outcome: 'not-applied',
    })
  }),
)
