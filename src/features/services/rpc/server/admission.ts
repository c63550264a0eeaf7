/**
 * Admission control for a server: a concurrency limit, a bounded queue, and immediate rejection beyond that. An abandoned call
 * leaves the queue at once. Urgent calls go first, and in a full queue one displaces the oldest ordinary call.
 */
export interface Admission<Call> {
  /** @returns `refused`: nothing was begun and nothing will be. */
  offer(call: Call, urgent: boolean): 'started' | 'queued' | 'refused'
  /** The caller has gone. @returns `false` if it was not in the queue. */
  withdraw(call: Call): boolean
  /** A call that was started is over. */
  ended(tookMs: number): void
  /** How long a refused caller should wait, 1 to 5_000, estimated from recent calls. */
  retryAfterMs(): number
  readonly running: number
  readonly queued: number
}

export interface AdmissionOptions<Call> {
  readonly concurrencyMax: number
  readonly queueMax: number
  start(call: Call): void
  /** It lost its place to an urgent call and will not be begun. */
  displaced(call: Call): void
}

export function createAdmission<Call>(options: AdmissionOptions<Call>): Admission<Call> {
  const { concurrencyMax, queueMax, start } = options
  const urgents = new Set<Call>()
  const others = new Set<Call>()
  const queued = (): number => urgents.size + others.size
  let running = 0
  /** Prevents recursion when queued calls end synchronously as they start. */
  let starting = false
  /** Moving mean of how long calls take. */
  let meanMs = 1

  function startFrom(queue: Set<Call>): void {
    for (const call of queue) {
      if (running >= concurrencyMax) return
      queue.delete(call)
      running += 1
      start(call)
    }
  }

  return {
    offer(call, urgent) {
      if (running < concurrencyMax) {
        running += 1
        start(call)
        return 'started'
      }
      if (queued() >= queueMax) {
        const [oldest] = others
        if (!urgent || oldest === undefined) return 'refused'
        others.delete(oldest)
        options.displaced(oldest)
      }
      const queue = urgent ? urgents : others
      queue.add(call)
      return 'queued'
    },
    withdraw: (call) => others.delete(call) || urgents.delete(call),
    ended(tookMs) {
      running -= 1
      meanMs += (tookMs - meanMs) / 16
      if (starting || queued() === 0) return
      starting = true
      startFrom(urgents)
      startFrom(others)
      starting = false
    },
    retryAfterMs() {
      const turnMs = (meanMs * (queued() + 1)) / concurrencyMax
      return Math.min(5_000, Math.max(1, Math.ceil(turnMs)))
    },
    get running() {
      return running
    },
    get queued() {
      return queued()
    },
  }
}
