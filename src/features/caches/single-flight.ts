/**
 * Request coalescing: callers of one key share one piece of work, which is aborted only when all of them have left.
 */
import { LimitExceededError } from '../../core/errors/errors.ts'
import { AttemptScope } from '../../core/resilience/attempt-scope.ts'
import { onAbort } from '../../core/runtime/lifecycle/shared-signal.ts'
import { abortedWaitError, untilAborted } from '../../core/runtime/lifecycle/until-aborted.ts'

export interface SingleFlight<Result> {
  /** @throws {LimitExceededError} too many other keys are in flight. */
  join(
    key: string,
    work: (flight: Flight) => Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result>
  /** Makes later callers start new work. Those that have joined keep waiting for the old result. */
  detach(key: string): void
  detachAll(): void
}

export class Flight extends AttemptScope {
  callers = 0
  /** Every caller so far has a signal. */
  canBeAbandoned = true
}

interface Joinable<Result> {
  readonly flight: Flight
  readonly result: Promise<Result>
}

export function createSingleFlight<Result>(
  stopped: AbortSignal,
  flightsMax: number,
): SingleFlight<Result> {
  const joinable = new Map<string, Joinable<Result>>()
  const running = new Set<Flight>()
  onAbort(stopped, () => {
    for (const flight of running) flight.abort(stopped.reason)
  })

  function begin(key: string, work: (flight: Flight) => Promise<Result>): Joinable<Result> {
    if (running.size >= flightsMax) {
      throw new LimitExceededError(`${flightsMax} keys are already waiting to be loaded`)
    }
    const flight = new Flight({}, 1)
    running.add(flight)
    const begun = { flight, result: work(flight) }
    function end(): void {
      running.delete(flight)
      if (joinable.get(key) === begun) joinable.delete(key)
    }
    begun.result.then(end, end)
    joinable.set(key, begun)
    return begun
  }

  return {
    async join(key, work, signal) {
      stopped.throwIfAborted()
      if (signal?.aborted) throw abortedWaitError(signal)
      const found = joinable.get(key)
      const { flight, result } = found && !found.flight.isAborted ? found : begin(key, work)
      flight.callers += 1
      if (!signal) flight.canBeAbandoned = false
      try {
        return await untilAborted(result, signal)
      } finally {
        flight.callers -= 1
        if (flight.callers === 0 && signal?.aborted) flight.abort(abortedWaitError(signal))
      }
    },
    detach: (key) => void joinable.delete(key),
    detachAll: () => joinable.clear(),
  }
}
