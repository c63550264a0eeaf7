/**
 * Retries failed releases and withdrawals on engines where a lease lives as long as the session of its process. Such a lease
 * does not expire, so it would block others until this process exits.
 */
import { isHoldfastError } from '../../../errors.ts'
import type { LeaseStore } from '../../../ports/lease-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

/** Longer than callers keep retrying, so that the cleanup does not change their results. */
const retryMs = 10_000
/** Above this number, the oldest attempts are left to end with the session. */
const attemptsMax = 10_000

export function withCleanup(
  { tasks, timers }: Pick<Runtime, 'tasks' | 'timers'>,
  store: LeaseStore,
): LeaseStore {
  /** Lease names by attempt id, for attempts whose end the engine has not confirmed. */
  const unwanted = new Map<string, string>()
  let isScheduled = false

  function later(): void {
    if (isScheduled || unwanted.size === 0) return
    isScheduled = true
    timers.schedule(retryMs, () => tasks.spawn('lease-cleanup', cleanUp), { background: true })
  }

  async function cleanUp(): Promise<void> {
    isScheduled = false
    for (const [attemptId, name] of [...unwanted]) {
      const isOver = await store.withdraw(name, attemptId).then(() => true, isFinal)
      if (!isOver) break // the remaining calls would fail too
      unwanted.delete(attemptId)
    }
    later()
  }

  async function settled<Answer>(
    name: string,
    attemptId: string,
    call: () => Promise<Answer>,
  ): Promise<Answer> {
    try {
      const answer = await call()
      unwanted.delete(attemptId)
      return answer
    } catch (error) {
      if (!isFinal(error)) {
        unwanted.set(attemptId, name)
        const [oldest = ''] = unwanted.keys()
        if (unwanted.size > attemptsMax) unwanted.delete(oldest)
        later()
      }
      throw error
    }
  }

  return {
    ...store,
    release: (lease, next) =>
      settled(lease.name, lease.attemptId, () => store.release(lease, next)),
    withdraw: (name, attemptId) => settled(name, attemptId, () => store.withdraw(name, attemptId)),
  }
}

function isFinal(error: unknown): boolean {
  return isHoldfastError(error) && (error.outcome === 'invalid' || error.code === 'closed')
}
