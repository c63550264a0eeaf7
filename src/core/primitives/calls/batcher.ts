/**
 * Group commit for requests to an engine. The requests of one event loop tick are sent together, so that many callers share
 * one round trip and one commit.
 */
import { isHoldfastError, OutcomeUnknownError, UnavailableError } from '../../errors/errors.ts'

export interface BatcherOptions<Request, Response> {
  /** The most requests in a batch. Smaller batches let client and server work at the same time. */
  readonly sizeMax: number
  /** The most batches in flight. At this limit, new requests collect in the next batch. */
  readonly inFlightMax: number
  /** If set, two requests with the same key are never in one batch. */
  keyOf?(request: Request): string
  /** A batch is full once its total weight reaches `max`. */
  readonly weight?: { of(request: Request): number; readonly max: number }
  /**
   * If set, the waiting requests fail unsent once this many batches in a row have found the engine unavailable. Otherwise a
   * backlog takes one timeout for each of its batches.
   */
  readonly failuresMax?: number
  /** Calls `flush` at the end of this event loop tick. */
  defer(flush: () => void): void
  /** Responds in the order of the requests. A response that is a promise settles by itself, and does not hold up the next batch. */
  send: SendBatch<Request, Response>
  /**
   * A fast path for one sequential caller. If the previous request was alone and has completed, the next one is sent at once
   * through this function. It must reject, never throw.
   */
  sendAlone?(request: Request): Promise<Response>
}

export type SendBatch<Request, Response> = (
  requests: readonly Request[],
) => Promise<readonly (Response | Promise<Response>)[]>

interface PendingRequest<Request, Response> {
  readonly request: Request
  resolve(response: Response): void
  reject(error: unknown): void
}

export function createBatcher<Request, Response>(
  options: BatcherOptions<Request, Response>,
): (request: Request) => Promise<Response> {
  const { sizeMax, inFlightMax, keyOf, weight, failuresMax, defer, send, sendAlone } = options
  let pending: PendingRequest<Request, Response>[] = []
  let inFlight = 0
  let isDeferred = false
  /** The number of requests since the batcher was last idle. */
  let burst = 0
  let failures = 0

  /** Takes requests in order until the batch is full. One whose key is already in it stays at the front for a later batch. */
  function nextBatch(): PendingRequest<Request, Response>[] {
    if (!keyOf && !weight) return pending.splice(0, sizeMax)
    const batch: PendingRequest<Request, Response>[] = []
    const later: PendingRequest<Request, Response>[] = []
    const keys = new Set<string>()
    let weightLeft = weight?.max ?? 1
    for (const entry of pending) {
      if (batch.length === sizeMax || weightLeft <= 0) break
      const key = keyOf?.(entry.request)
      if (key !== undefined && keys.has(key)) {
        later.push(entry)
        continue
      }
      if (key !== undefined) keys.add(key)
      batch.push(entry)
      weightLeft -= weight?.of(entry.request) ?? 0
    }
    pending = later.concat(pending.slice(batch.length + later.length))
    return batch
  }

  function flush(): void {
    isDeferred = false
    while (pending.length > 0 && inFlight < inFlightMax) {
      inFlight += 1
      void sendBatch(nextBatch())
    }
  }

  async function sendBatch(batch: readonly PendingRequest<Request, Response>[]): Promise<void> {
    try {
      const responses = await send(batch.map(({ request }) => request))
      for (const [index, entry] of batch.entries()) entry.resolve(responses[index] as Response)
      // The first response stands for the batch, because responses that are promises can still fail.
      if (failuresMax) Promise.resolve(responses[0]).then(resetFailures, countFailure)
    } catch (error) {
      for (const entry of batch) entry.reject(error)
      countFailure(error)
    } finally {
      onSettled()
    }
  }

  function resetFailures(): void {
    failures = 0
  }

  function countFailure(cause: unknown): void {
    const isOutage = cause instanceof UnavailableError || cause instanceof OutcomeUnknownError
    if (!failuresMax || !isOutage) return
    failures += 1
    if (failures < failuresMax) return
    resetFailures()
    const error = new UnavailableError(`the requests before this one failed: ${cause.message}`, {
      cause,
    })
    for (const entry of pending.splice(0)) entry.reject(error)
  }

  function onSettled(): void {
    inFlight -= 1
    if (pending.length > 0) flushSoon()
  }

  /** Waits for the end of the tick, so that callers that have just got a response can add their next request to the batch. */
  function flushSoon(): void {
    if (isDeferred) return
    isDeferred = true
    defer(flush)
  }

  return (request) => {
    const isIdle = inFlight === 0 && pending.length === 0
    if (sendAlone && isIdle && burst === 1) {
      inFlight = 1
      const response = sendAlone(request)
      response.then(onSettled, onSettled)
      return response
    }
    burst = isIdle ? 1 : burst + 1
    return new Promise((resolve, reject) => {
      pending.push({ request, resolve, reject })
      if (!keyOf && pending.length >= sizeMax) flush()
      else flushSoon()
    })
  }
}

/** Batches on different connections can overtake each other, so one waits for those in flight that share a key with it. */
export function orderBatches<Request, Response>(
  sendBatch: SendBatch<Request, Response>,
  keysOf: (request: Request) => string | readonly string[],
): SendBatch<Request, Response> {
  const inFlight = new Map<Promise<unknown>, ReadonlySet<string>>()
  return (requests) => {
    const keys = requests.flatMap(keysOf)
    const earlier = [...inFlight]
      .filter(([, others]) => keys.some((key) => others.has(key)))
      .map(([batch]) => batch)
    const send = () => sendBatch(requests)
    const sent = earlier.length === 0 ? send() : Promise.allSettled(earlier).then(send)
    inFlight.set(sent, new Set(keys))
    return sent.finally(() => inFlight.delete(sent))
  }
}

/** The server has refused a value, so sending it again would fail too. */
export function isRefusedValue(error: unknown): boolean {
  if (!isHoldfastError(error) || error.code !== 'invalid-argument') return false
  const { sqlState, code } = Object(error.cause) as { sqlState?: unknown; code?: unknown }
  const state = sqlState ?? code
  return typeof state !== 'string' || !statementErrors.test(state)
}

/** An `invalid` error that concerns the store and not a value, such as a revoked privilege. The same call succeeds after a repair. */
export const isStoreMisconfigured = (error: unknown): boolean =>
  isHoldfastError(error) &&
  (error.code === 'configuration' || (error.code === 'invalid-argument' && !isRefusedValue(error)))

/**
 * The SQLSTATE classes for a missing privilege, table, routine or feature. They say nothing about a value, and may be
 * temporary.
 */
const statementErrors = /^(0A|28|3D|42)...$/

/**
 * Splits a batch that the server refuses until the cause is alone, so that only its caller gets the error. The halves are sent
 * one after the other, which keeps their order.
 * @param sendBatch must have applied nothing when it throws `invalid-argument`.
 */
export function splitOnRefusal<Request, Response>(
  sendBatch: SendBatch<Request, Response>,
): SendBatch<Request, Response> {
  async function sendPart(
    part: readonly Request[],
  ): Promise<readonly (Response | Promise<Response>)[]> {
    try {
      return await sendBatch(part)
    } catch (error) {
      if (part.length > 1 && isRefusedValue(error)) {
        const middle = Math.ceil(part.length / 2)
        return [...(await sendPart(part.slice(0, middle))), ...(await sendPart(part.slice(middle)))]
      }
      const failure = Promise.reject(error)
      failure.catch(() => {}) // the callers get it when the other half has been sent
      return part.map(() => failure)
    }
  }
  return sendPart
}
