/**
 * Combines the requests that different queues make in one event loop tick into one statement, without sharing their failures.
 * If that statement is refused or hits a locked row, each request is resent separately.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import { type BatcherOptions, createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { lockTimeoutsMs } from '../../shared/connection/blocked-requests.ts'
import type { SqlQueue } from '../../shared/sql-queue/engine.ts'
import { sqlStateOf } from '../server/errors.ts'

export interface QueueRequest {
  readonly queue: Pick<SqlQueue, 'id'>
}

export interface SharedStatementOptions<Request, Response>
  extends Pick<BatcherOptions<Request, Response>, 'keyOf' | 'weight'> {
  readonly timers: Timers
  sendAlone(request: Request): Promise<Response>
  /**
   * One transaction. It gets the requests in the order of their queues, which is the order of its locks.
   * @returns `undefined` for a request that it left out, which is then sent alone.
   */
  sendShared(
    requests: readonly Request[],
    lockTimeoutMs: number,
  ): Promise<readonly (Response | undefined)[]>
  /** Orders the requests of one queue, lowest first. */
  rankOf?(request: Request): number
  /** Whether the request may be batched. By default, every request may. */
  mayShare?(request: Request): boolean
  /** Whether it is batched even in a store that uses only one queue. */
  sharesWithinQueue?(request: Request): boolean
}

const sizeMax = 500
const inFlightMax = 2
/** A statement that takes longer no longer counts as in flight, so it holds up no other queue. */
const slowMs = 10

/** The statement had no effect, and one request may be the cause. A code of five characters comes from the server. */
const isRefused = (error: unknown): boolean =>
  outcomeOf(error) === 'invalid' ||
  (outcomeOf(error) === 'not-applied' && sqlStateOf(error)?.length === 5)

export function createSharedStatement<Request extends QueueRequest, Response>(
  options: SharedStatementOptions<Request, Response>,
): (request: Request) => Promise<Response> {
  const { timers, sendShared, rankOf = () => 0, mayShare = () => true, sharesWithinQueue } = options
  /** Queues whose last request failed. They stay out of shared statements until one succeeds. */
  const failing = new Set<number>()
  let firstQueue: number | undefined
  let hasSeveralQueues = false

  async function sendAlone(request: Request): Promise<Response> {
    try {
      const response = await options.sendAlone(request)
      failing.delete(request.queue.id)
      return response
    } catch (error) {
      failing.add(request.queue.id)
      throw error
    }
  }

  async function share(requests: readonly Request[]): Promise<Map<Request, Response | undefined>> {
    const sorted = requests.toSorted((a, b) => a.queue.id - b.queue.id || rankOf(a) - rankOf(b))
    try {
      const responses = await sendShared(sorted, lockTimeoutsMs.part)
      return new Map(sorted.map((request, index) => [request, responses[index]]))
    } catch (error) {
      if (isRefused(error)) return new Map()
      for (const { queue } of requests) failing.add(queue.id)
      throw error
    }
  }

  function send(requests: readonly Request[]): Promise<Response>[] {
    if (requests.length === 1) return requests.map(sendAlone)
    const shared = share(requests)
    return requests.map(async (request) => (await shared).get(request) ?? sendAlone(request))
  }

  const batch = createBatcher<Request, Response>({
    ...options,
    sizeMax,
    inFlightMax,
    defer: timers.defer,
    send: (requests) =>
      new Promise((resolve) => {
        const responses = send(requests)
        const timer = timers.schedule(slowMs, () => resolve(responses))
        void Promise.allSettled(responses).then(() => {
          timer.cancel()
          resolve(responses)
        })
      }),
  })

  return (request) => {
    const { id } = request.queue
    firstQueue ??= id
    hasSeveralQueues ||= id !== firstQueue
    const shouldBatch = hasSeveralQueues || sharesWithinQueue?.(request)
    return shouldBatch && !failing.has(id) && mayShare(request)
      ? batch(request)
      : sendAlone(request)
  }
}
