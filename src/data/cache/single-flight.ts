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
  detachAll(): void
}

interface Flight<Result> {
  readonly result: Promise<Result>
  readonly controller: AbortController
  callers: number
}

const flightsMax = 10_000

export function createSingleFlight<Result>(stopped: AbortSignal): SingleFlight<Result> {
  const joinable = new Map<string, Flight<Result>>()
  const running = new Set<AbortController>()
  stopped.addEventListener('abort', () => {
    for (const controller of running) controller.abort(stopped.reason)
  })

  function begin(key: string, work: (signal: AbortSignal) => Promise<Result>): Flight<Result> {
    if (running.size >= flightsMax) {
      throw new LimitExceededError(`${flightsMax} keys are already waiting to be loaded`)
    }
    const controller = new AbortController()
    running.add(controller)
    const result = work(controller.signal).finally(() => running.delete(controller))
    const flight = { result, controller, callers: 0 }
    const end = () => joinable.get(key) === flight && joinable.delete(key)
    controller.signal.addEventListener('abort', end)
    result.then(end, end)
    joinable.set(key, flight)
    return flight
  }

  return {
    async join(key, work, signal) {
      stopped.throwIfAborted()
      if (signal?.aborted) throw abortedWaitError(signal)
      const flight = joinable.get(key) ?? begin(key, work)
      flight.callers += 1
      try {
        return await untilAborted(flight.result, signal)
      } finally {
        flight.callers -= 1
        if (flight.callers === 0 && signal?.aborted)
          flight.controller.abort(abortedWaitError(signal))
      }
    },
    detach: (key) => void joinable.delete(key),
    detachAll: () => joinable.clear(),
  }
}
