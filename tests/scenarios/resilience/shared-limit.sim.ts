/**
 * One rate limit over four processes, which ask for far more than there is, while they and the store are killed, paused and
 * cut off.
 *
 * The checkers:
 *   too-many     In no stretch of time more was given than the burst and what was refilled. Only what was surely given
 *                within the stretch counts: asked for after its beginning, and answered before its end.
 *   no-progress  After healing it gives again.
 */

import { limiter, tokenBucket } from '../../../src/api/resilience.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { Outage } from '../../../src/core/resilience/limiter/outage.ts'
import type { World } from '../../../src/testing/world.ts'

const rate = { count: 20, everyMs: 1_000, burst: 5 }
const endMs = 5_000

interface Given {
  readonly askedMs: number
  readonly answeredMs: number
}

/** @param outage `allow` is the bug to plant: what is let in uncounted is too many. */
export function sharedLimitScenario(outage: Outage = 'refuse'): (world: World) => void {
  return (world) => {
    const given: Given[] = []
    const options = { rate: tokenBucket(rate), outage }
    for (const name of ['a', 'b', 'c', 'd']) {
      world.process(name, async (node) => {
        const { timers, random } = node.runtime
        const limit = limiter(node, 'mails', options)
        while (world.nowMs() < endMs) {
          const requestedMs = world.nowMs()
          const { allowed, counted } = await limit.take('smtp')
          if (allowed) given.push({ askedMs: requestedMs, answeredMs: world.nowMs() })
          world.reached(allowed ? 'given' : counted ? 'refused' : 'the store was away')
          await sleep(timers, random.fraction('pause') * 150)
        }
      })
    }
    world.afterHealing('no-progress', async (runtime) => {
      const node = world.node(runtime)
      await limiter(node, 'mails', options).wait('smtp', { waitMs: 60_000 })
      await node.stop()
      const excess = largestExcess(given)
      if (excess !== undefined) world.fail('too-many', excess)
    })
  }
}

/** Looks at every stretch that begins with a question and ends with an answer. */
function largestExcess(given: readonly Given[]): string | undefined {
  const byResponse = given.toSorted((one, other) => one.answeredMs - other.answeredMs)
  for (const { askedMs: fromMs } of given) {
    let count = 0
    for (const { askedMs: requestedMs, answeredMs: respondedMs } of byResponse) {
      if (requestedMs < fromMs) continue
      count += 1
      // The store counts in whole milliseconds.
      const lastsMs = respondedMs - fromMs + 1
      const limit = Math.floor(rate.burst + (rate.count * lastsMs) / rate.everyMs)
      if (count > limit)
        return `${count} within ${Math.round(lastsMs)} ms, and ${limit} are allowed`
    }
  }
  return undefined
}
