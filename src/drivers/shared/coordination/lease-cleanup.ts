/**
 * Retries failed releases and withdrawals on engines where a lease lives as long as the session of its process. Such a lease
 * does not expire, so it would block others until this process exits.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { LeaseStore } from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** Longer than callers keep retrying, so that the cleanup does not change their results. */
const retryMs = 10_000
/** Above this number, the oldest attempts are left to end with the session. */
const attemptsMax = 10_000

export function withCleanup(
  { tasks, timers }: Pick<Runtime, 'tasks' | 'timers'>,
  store: LeaseStore,
): LeaseStore {
  /** Lease names by attempt id, for attempts whose end the engine has not confirmed. */
  const abandoned = new Map<string, string>()
  let isScheduled = false

  function scheduleCleanup(): void {
    if (isScheduled || abandoned.size === 0) return
    isScheduled = true
    timers.schedule(retryMs, () => tasks.spawn('lease-cleanup', cleanUp), { background: true })
  }

  async function cleanUp(): Promise<void> {
    isScheduled = false
    for (const [attemptId, name] of [...abandoned]) {
      const isDone = await store.withdraw(name, attemptId).then(() => true, isPermanentError)
      if (!isDone) break // the remaining calls would fail too
      abandoned.delete(attemptId)
    }
    scheduleCleanup()
  }

  async function cleanUpOnFailure<Result>(
    name: string,
    attemptId: string,
    call: () => Promise<Result>,
  ): Promise<Result> {
    try {
      const result = await call()
      abandoned.delete(attemptId)
      return result
    } catch (error) {
      if (!isPermanentError(error)) {
        abandoned.set(attemptId, name)
        const [oldest = ''] = abandoned.keys()
        if (abandoned.size > attemptsMax) abandoned.delete(oldest)
        scheduleCleanup()
      }
      throw error
    }
  }

  return {
    ...store,
    release: (lease, next) =>
      cleanUpOnFailure(lease.name, lease.attemptId, () => store.release(lease, next)),
    withdraw: (name, attemptId) =>
      cleanUpOnFailure(name, attemptId, () => store.withdraw(name, attemptId)),
  }
}

function isPermanentError(error: unknown): boolean {
  return isHoldfastError(error) && (error.outcome === 'invalid' || error.code === 'closed')
}
