/**
 * A run coordinator for node-cron, which lets at most one replica run each due time.
 *
 * node-cron asks only once, so a run is lost if its replica crashes or the store is unreachable. `schedule` repeats such a
 * run.
 */

import { requireInteger, requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { putOrFind } from '../../transactions/idempotency/key-attempt.ts'

export interface CronCoordinator {
  /** @param key names the task and its due time. */
  shouldRun(key: string, ttlMs: number): Promise<boolean>
}

/** A claim outlasts its run, so a replica whose clock is behind by less than this does not run it again. */
const retainMsMin = 3_600_000

/**
 * Lets at most one replica run each due time of a node-cron task. A run is lost if its replica crashes; `schedule` repeats
 * it.
 *
 * Pass it to node-cron's `setRunCoordinator`, or as `runCoordinator` of a task with `distributed: true`.
 *
 * @example
 * const taskOptions = { name: 'report', distributed: true, runCoordinator: cronCoordinator(node) }
 */
export function cronCoordinator(node: HoldfastNode): CronCoordinator {
  requireNode(node)
  const calls = trackCalls(node, 'the cron coordinator')
  return {
    async shouldRun(key, ttlMs) {
      requireText('key of the run', key, 512)
      requireInteger('ttlMs', ttlMs, 1, 365 * 86_400_000)
      const claim = await calls.run(async () =>
        putOrFind(await node.port('records'), {
          space: 'cron-run',
          key,
          value: JSON.stringify(node.runtime.random.id('cron-run')),
          expected: 'absent',
          expiresInMs: Math.max(ttlMs, retainMsMin),
        }),
      )
      return 'version' in claim
    },
  }
}
