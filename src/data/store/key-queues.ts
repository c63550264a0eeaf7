/**
 * Runs the calls on each key one at a time, in order. Consecutive waiting calls of one kind share a request, so that a hot key
 * does not cost a round trip for each caller.
 */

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

export function createKeyQueues(): KeyQueues {
  const lastCalls = new Map<string, Call>()

  function after(previous: Call, kind: Call['kind'], work: Call['work']): Call {
    function start(): Promise<unknown> {
      call.kind = undefined
      return call.work()
    }
    const call: Call = { kind, work, result: previous.result.then(start, start) }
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
