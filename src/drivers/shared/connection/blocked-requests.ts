/**
 * Keeps a row that another transaction holds from stalling the rest of its batch. The batch is sent with a short lock
 * timeout and split until the blocked request is alone. That one is retried on the side, on a bounded number of connections.
 *
 * Example: the batch is [a, b, c, d], and another transaction holds the row of c. The batch times out, and has applied nothing.
 * [a, b] then succeeds, [c, d] times out, c times out alone and is set aside, and d succeeds. The batch is now finished, with a
 * promise as the response of c. Later requests with the key of c queue behind it without being sent, which keeps their order.
 *
 * A key is in `blocked` exactly while it is in `retryQueue` or one of the `retryRoundRobin` loops is retrying it. `connections`
 * counts those loops.
 */

import { isRefusedValue, type SendBatch } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'

export interface BlockedRequestsOptions<Request, Response> {
  readonly timers: Timers
  /** Must have applied nothing when it throws a lock timeout or `invalid-argument`. */
  send(requests: readonly Request[], lockTimeoutMs: number): Promise<readonly Response[]>
  isLockTimeout(error: unknown): boolean
  /** Requests with the same key keep their order. */
  keyOf(request: Request): string
}

/**
 * The lock timeouts of a first attempt (`batch`), of the halves of a batch that has timed out (`part`), and of requests that
 * were set aside (`retry`). `batch` is longer than the driver's own transactions hold a row, and shorter than Postgres's
 * `deadlock_timeout`. `part` is short, because the rest of the batch waits for it at each level of the split.
 */
export const lockTimeoutsMs = { batch: 250, part: 25, retry: 200 } as const
/** After this time a blocked request fails with its lock timeout, which is `not-applied`. */
const blockedMsMax = 5_000
const connectionsMax = 2
const retrySizeMax = 100

interface BlockedRequest<Request, Response> {
  readonly request: Request
  readonly deadline: { readonly hasPassed: boolean }
  resolve(response: Response | Promise<Response>): void
}

function handledRejection<Response>(error: unknown): Promise<Response> {
  const failed = Promise.reject(error)
  failed.catch(() => {}) // the caller gets it when the other parts have been sent
  return failed
}

/** Also splits a batch that the server refuses. */
export function isolateBlocked<Request, Response>(
  options: BlockedRequestsOptions<Request, Response>,
): SendBatch<Request, Response> {
  const { timers, send, isLockTimeout, keyOf } = options
  type Responses = readonly (Response | Promise<Response>)[]
  const blocked = new Map<string, BlockedRequest<Request, Response>[]>()
  /** Keys that wait for a connection. They take turns, so a row that has become free is not stuck behind the others. */
  const retryQueue: string[] = []
  let connections = 0

  function newDeadline(): { readonly hasPassed: boolean } {
    const deadline = { hasPassed: false }
    const pass = (): void => {
      deadline.hasPassed = true
    }
    timers.schedule(blockedMsMax, pass, { background: true })
    return deadline
  }

  function setAside(request: Request, deadline = newDeadline()): Promise<Response> {
    const key = keyOf(request)
    const response = new Promise<Response>((resolve) => {
      const waiting = blocked.get(key)
      waiting?.push({ request, deadline, resolve })
      if (waiting) return
      blocked.set(key, [{ request, deadline, resolve }])
      retryQueue.push(key)
      if (connections < connectionsMax) void retryRoundRobin()
    })
    response.catch(() => {}) // as in `handledRejection`
    return response
  }

  async function retryRoundRobin(): Promise<void> {
    connections += 1
    for (let key = retryQueue.shift(); key !== undefined; key = retryQueue.shift()) {
      const waiting = blocked.get(key) ?? []
      await retry(waiting)
      if (waiting.length > 0) retryQueue.push(key)
      else blocked.delete(key)
    }
    connections -= 1
  }

  /**
   * Sends the oldest requests of one key once, and removes those that it settles. Others may be appended to `waiting`
   * meanwhile.
   */
  async function retry(
    waiting: BlockedRequest<Request, Response>[],
    count = retrySizeMax,
  ): Promise<void> {
    const part = waiting.slice(0, count)
    try {
      const responses = await send(
        part.map(({ request }) => request),
        lockTimeoutsMs.retry,
      )
      for (const [index, entry] of waiting.splice(0, part.length).entries())
        entry.resolve(responses[index] as Response)
    } catch (error) {
      // Any one of them may be the invalid one, so only the first is sent now. The rest follow in later turns.
      if (isRefusedValue(error) && part.length > 1) return retry(waiting, 1)
      // After a lock timeout, the requests up to the last overdue one fail, and the others stay. Any other error fails all that
      // were sent.
      const failedCount = isLockTimeout(error)
        ? waiting.findLastIndex(({ deadline }) => deadline.hasPassed) + 1
        : part.length
      for (const entry of waiting.splice(0, failedCount)) entry.resolve(handledRejection(error))
    }
  }

  /**
   * Never rejects: a request that fails gets a rejected promise as its response.
   * @param deadline set once an enclosing batch has had a lock timeout. All its parts share that deadline.
   */
  async function sendPart(
    part: readonly Request[],
    deadline?: { readonly hasPassed: boolean },
  ): Promise<Responses> {
    const aside =
      blocked.size === 0
        ? []
        : part.map((request) => (blocked.has(keyOf(request)) ? setAside(request) : undefined))
    if (aside.some(Boolean)) {
      const rest = part.filter((_, index) => aside[index] === undefined)
      const responses = rest.length === 0 ? [] : [...(await sendPart(rest, deadline))]
      return aside.map((response) => response ?? (responses.shift() as Response))
    }
    try {
      return await send(part, deadline ? lockTimeoutsMs.part : lockTimeoutsMs.batch)
    } catch (error) {
      const isBlocked = isLockTimeout(error) && !deadline?.hasPassed
      if (isBlocked && part.length === 1) return part.map((request) => setAside(request, deadline))
      if (part.length === 1 || !(isBlocked || isRefusedValue(error)))
        return part.map(() => handledRejection(error))
      const until = isBlocked ? (deadline ?? newDeadline()) : deadline
      const middle = Math.ceil(part.length / 2)
      // The halves are sent one after the other, so that requests with the same key keep their order.
      return [
        ...(await sendPart(part.slice(0, middle), until)),
        ...(await sendPart(part.slice(middle), until)),
      ]
    }
  }

  return (requests) => sendPart(requests)
}
