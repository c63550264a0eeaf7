/**
 * Warns when a caller waits for a job that nobody will take. A backlog looks the same to the caller, so the registry of workers
 * decides. It is read only after a long wait.
 */
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { readAnnouncedWorkers } from '../worker/presence.ts'

/** Long enough for a worker to start or restart. */
const warnAfterMs = 10_000
const checkEveryMs = 60_000

export interface MissingWorkerCheck {
  /** Call it after each poll, with the first awaited job that is due but not taken. */
  afterPoll(store: JobStore, waitingId: string | undefined): Promise<void> | undefined
}

export function createMissingWorkerCheck(
  { runtime, observer }: HoldfastNode,
  kind: string,
  name: string,
): MissingWorkerCheck {
  let watchedId: string | undefined
  let sinceMs = 0
  let checkedMs = Number.NEGATIVE_INFINITY
  return {
    afterPoll({ admin }, id) {
      const nowMs = runtime.clock.monotonicMs()
      if (id !== watchedId) sinceMs = nowMs
      watchedId = id
      const waitedMs = Math.round(nowMs - sinceMs)
      const isDue = waitedMs >= warnAfterMs && nowMs - checkedMs >= checkEveryMs
      if (id === undefined || admin === undefined || !isDue) return undefined
      checkedMs = nowMs
      return readAnnouncedWorkers(admin).then((workers) => {
        if (workers.some((worker) => worker.name === name)) return
        observer.event('jobWorkerMissing', { kind, name, id, waitedMs })
      })
    },
  }
}
