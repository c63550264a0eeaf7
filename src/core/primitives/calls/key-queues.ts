/**
 * Runs the calls on each key one at a time, in order. Consecutive waiting calls of one kind share a request, so that a hot key
 * does not cost a round trip for each caller.
 */
import { OutcomeUnknownError, StoreBusyError, UnavailableError } from '../../errors/errors.ts'
import type { Clock } from '../../runtime/clock.ts'

export interface KeyQueues {
  /**
   * @param kind if the last waiting call has the same kind, `work` replaces its work and both get the result.
   * @param work must reject, never throw.
   */
  run<Result>(key: string, kind: string | undefined, work: () => Promise<Result>): Promise<Result>
  /** Waits for the calls made so far on keys with this prefix. */
  settled(prefix: string): Promise<unknown>
}

interface Call {
  /** Cleared when the call starts. */
  kind: string | undefined
  work(): Promise<unknown>
  readonly result: Promise<unknown>
}

/** A call that has waited this long fails with the one before it. Otherwise each would add its timeout to the wait of the rest. */
const outageWaitMsMax = 5_000

export function createKeyQueues(clock: Clock): KeyQueues {
  const lastCalls = new Map<string, Call>()

  function after(previous: Call, kind: Call['kind'], work: Call['work']): Call {
    function start(): Promise<unknown> {
      call.kind = undefined
      return call.work()
    }
    const deadlineMs = clock.monotonicMs() + outageWaitMsMax
    function onFailure(cause: unknown): Promise<unknown> {
      call.kind = undefined
      if (clock.monotonicMs() < deadlineMs) return start()
      if (cause instanceof UnavailableError || cause instanceof StoreBusyError) throw cause
      if (!(cause instanceof OutcomeUnknownError)) return start()
      throw new UnavailableError(`an earlier call on the key failed: ${cause.message}`, { cause })
    }
    const call: Call = { kind, work, result: previous.result.then(start, onFailure) }
    return call
  }

  return {
    run<Result>(key: string, kind: string | undefined, work: () => Promise<Result>) {
      const last = lastCalls.get(key)
      if (kind !== undefined && last?.kind === kind) {
        last.work = work
        return last.result as Promise<Result>
      }
      const call = last ? after(last, kind, work) : { kind: undefined, work, result: work() }
      lastCalls.set(key, call)
      const forget = () => lastCalls.get(key) === call && lastCalls.delete(key)
      call.result.then(forget, forget)
      return call.result as Promise<Result>
    },
    settled: (prefix) =>
      Promise.allSettled(
        [...lastCalls].flatMap(([key, { result }]) => (key.startsWith(prefix) ? [result] : [])),
      ),
  }
}
