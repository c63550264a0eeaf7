/**
 * Request coalescing: callers of one key share one piece of work, which is aborted only when all of them have left.
 */
import { LimitExceededError } from '../../errors.ts'
import { abortedWaitError, untilAborted } from '../../runtime/lifecycle/until-aborted.ts'

export interface SingleFlight<Result> {
  /** @throws {LimitExceededError} 10_000 other keys are in flight. */
  join(
    key: string,
    work: (signal: AbortSignal) => Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result>
  /** Makes later callers start new work. Those that have joined keep waiting for the old result. */
  detach(key: string): void
}

interface Flight<Result> {
  readonly result: Promise<Result>
  readonly unwanted: AbortController
  callers: number
}

const flightsMax = 10_000

export function singleFlight<Result>(over: AbortSignal): SingleFlight<Result> {
  const joinable = new Map<string, Flight<Result>>()
  const running = new Set<AbortController>()
  over.addEventListener('abort', () => {
    for (const unwanted of running) unwanted.abort(over.reason)
  })

  function begin(key: string, work: (signal: AbortSignal) => Promise<Result>): Flight<Result> {
    if (running.size >= flightsMax) {
      throw new LimitExceededError(`${flightsMax} keys are already waiting to be loaded`)
    }
    const unwanted = new AbortController()
    running.add(unwanted)
    const result = work(unwanted.signal).finally(() => running.delete(unwanted))
    const flight = { result, unwanted, callers: 0 }
    const end = () => joinable.get(key) === flight && joinable.delete(key)
    unwanted.signal.addEventListener('abort', end)
    result.then(end, end)
    joinable.set(key, flight)
    return flight
  }

  return {
    async join(key, work, signal) {
      over.throwIfAborted()
      if (signal?.aborted) throw abortedWaitError(signal)
      const flight = joinable.get(key) ?? begin(key, work)
      flight.callers += 1
      try {
        return await untilAborted(flight.result, signal)
      } finally {
        flight.callers -= 1
        if (flight.callers === 0 && signal?.aborted) flight.unwanted.abort(abortedWaitError(signal))
      }
    },
    detach: (key) => void joinable.delete(key),
  }
}
