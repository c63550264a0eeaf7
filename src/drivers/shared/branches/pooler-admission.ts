/**
 * Admission control for branches behind a pooler, whose size the client cannot know. A branch gives its server connection up
 * when it prepares. If branches that wait for its rows then hold all of them, nothing can commit it.
 *
 * So a branch that has a server connection starts its work only if the pooler can still serve another client. The last one to
 * start has thus seen a connection that no branch holds, however many processes there are.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'

export interface Applicant {
  /** Takes a server connection. */
  begin(): Promise<unknown>
  /** Gives it back. */
  rollback(): Promise<unknown>
  /** Sends a statement as another client of the pooler. It resolves when the statement is sent. */
  probe(): Promise<{ readonly response: Promise<unknown> }>
}

/** After a failed probe fewer branches may be open, and one more after each such period. */
const relaxMs = 1_000
const probeMinMs = 100
const probeMaxMs = 1_000
const attemptsMax = 20

/** @returns a function that begins a branch, and resolves with the function to call at its end. */
export function poolerAdmission({
  clock,
  timers,
}: Runtime): (applicant: Applicant) => Promise<() => void> {
  const ended = notifier(timers)
  let open = 0
  let limit = { open: Number.POSITIVE_INFINITY, sinceMs: 0 }
  let queue: Promise<void> = Promise.resolve()

  async function enter(): Promise<void> {
    while (open >= limit.open + Math.floor((clock.monotonicMs() - limit.sinceMs) / relaxMs))
      await ended.wait({ timeoutMs: relaxMs })
    open += 1
  }

  function leave(): void {
    open -= 1
    ended.notify()
  }

  async function tryBegin({ begin, rollback, probe }: Applicant): Promise<boolean> {
    const beganMs = clock.monotonicMs()
    await begin()
    const waitMs = Math.min(probeMaxMs, probeMinMs + Math.ceil(2 * (clock.monotonicMs() - beganMs)))
    const { response } = await probe()
    let hasSpare = false
    const served = response.then(() => {
      hasSpare = true
    })
    await settledWithin(timers, waitMs, served)
    if (hasSpare) return true
    limit = { open: open - 1, sinceMs: clock.monotonicMs() }
    await rollback()
    return false
  }

  return async (applicant) => {
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      queue = queue.then(enter)
      await queue
      let isAdmitted = false
      try {
        isAdmitted = await tryBegin(applicant)
      } finally {
        if (!isAdmitted) leave()
      }
      if (isAdmitted) return leave
    }
    throw new StoreBusyError(
      'the pooler has no connection to spare for the commit of this branch; raise its pool size, or give postgres() the option `direct`',
    )
  }
}
