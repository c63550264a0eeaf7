/**
 * Checks for Redlock configurations that weaken its guarantees.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import type { RedisConnection } from '../client.ts'

const runIdScript = `return string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')`

/** Reports clients that connect to the same server. It runs in the background, because a minority may be down. */
export function checkIndependence(
  { observer }: MisuseContext,
  masters: readonly Pick<RedisConnection, 'script'>[],
): void {
  const numberByRunId = new Map<unknown, number>()
  for (const [index, master] of masters.entries()) {
    master.script(runIdScript, ['holdfast:redlock'], []).then(
      (runId) => {
        const other = numberByRunId.get(runId)
        if (other !== undefined)
          observer.event('redlockServerShared', { first: other, second: index + 1 })
        else if (typeof runId === 'string') numberByRunId.set(runId, index + 1)
      },
      () => {}, // A master may forbid INFO, and one that is down is reported at its first vote.
    )
  }
}

/** @throws {InvalidArgumentError} */
export function requireRestartDelay(restartDelayMs: number, ttlMs: number): void {
  if (restartDelayMs === 0 || restartDelayMs >= ttlMs) return
  throw new InvalidArgumentError(
    `restartDelayMs of redlock() is ${restartDelayMs}, below the ttlMs of ${ttlMs} of a lock, so a restarted master can vote for a second holder; raise it to the longest ttlMs`,
    { details: { restartDelayMs, ttlMs } },
  )
}

export function reportWarmingUp({ observer }: MisuseContext, restartDelayMs: number): void {
  const message = `too many masters of redlock() started within restartDelayMs (${restartDelayMs}) and have no vote yet, so no lock can be acquired until then`
  observer.event('redlockWarmingUp', { restartDelayMs, message })
}
