/**
 * Calls the user's handler with a message or a batch, and turns its result into a success or failure for each message.
 */

import { InvalidArgumentError, isRefusal, type Refusal } from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { messageAttributes } from '../../../core/observability/tracing/conventions.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { Delivery as Delivered } from '../../../core/ports/queue-store.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import type { HandlerCall } from './handler-call.ts'
import type { QueueIdentity } from './lazy-queue.ts'
import type { Payloads } from './payloads.ts'

/** What a handler knows about a message. */
export interface MessageInfo {
  /** The same on every delivery. Use it to make the effect idempotent. */
  readonly id: string
  readonly key: string | undefined
  /** Starts at 1. It is counted before the handler runs, so an attempt that crashes the process counts. */
  readonly attempt: number
  readonly headers: Readonly<Record<string, string>>
}

export interface Delivery extends MessageInfo, Required<Waiting> {
  /**
   * Aborts when the lease on the message is lost, when `holdMaxMs` has passed, or when a shutdown has used up its drain
   * time. Stop the handler then: the message may be redelivered.
   */
  readonly signal: AbortSignal
}

/**
 * Handles one message. Returning acknowledges it and throwing retries it. A refusal, returned or thrown, makes it a dead
 * letter at once.
 */
export type Handler<Payload> = (
  payload: Payload,
  delivery: Delivery,
  // biome-ignore lint/suspicious/noConfusingVoidType: most handlers return nothing
) => void | Refusal | Promise<void | Refusal>

export interface BatchItem<Payload> extends MessageInfo {
  readonly payload: Payload
}

/**
 * Handles a batch. What it returns or throws applies to every message. To acknowledge or retry messages individually,
 * return `Promise.allSettled(…)` with one promise for each, in order.
 */
export type BatchHandler<Payload> = (
  messages: readonly BatchItem<Payload>[],
  batch: Required<Waiting>,
) => BatchAnswer | Promise<BatchAnswer>

// biome-ignore lint/suspicious/noConfusingVoidType: most handlers return nothing
export type BatchAnswer = void | Refusal | readonly PromiseSettledResult<unknown>[]

/** Wraps the error, because even `undefined` can be thrown. */
export interface Failure {
  readonly error: unknown
}

/** One result for all deliveries, or one for each. `undefined` means success. */
export type CallResult = Failure | undefined | readonly (Failure | undefined)[]

/** Never rejects. */
export type HandlerInvoker = (call: HandlerCall) => Promise<CallResult>

const noHeaders: Readonly<Record<string, string>> = Object.freeze({})
/** A copy, because the stored headers are used again for a retry or a dead letter. */
const copyHeaders = ({ headers }: Delivered['message']): MessageInfo['headers'] =>
  headers === undefined ? noHeaders : { ...headers }

function toFailure(result: unknown): Failure | undefined {
  try {
    return isRefusal(checkResponse(result)) ? { error: result } : undefined
  } catch (error) {
    return { error }
  }
}

export function createInvoker<Payload>(
  { name, node }: QueueIdentity,
  payloads: Payloads<Payload>,
  handler: Handler<Payload>,
  { destination, group }: { readonly destination: string; readonly group?: string } = {
    destination: name,
  },
): HandlerInvoker {
  const spanName = `process ${destination}`

  async function handle(call: HandlerCall, message: Delivered['message']): Promise<void> {
    const decoded = payloads.decode(message)
    const payload = decoded instanceof Promise ? await decoded : decoded
    const result = checkResponse(await handler(payload, toDelivery(call)))
    if (isRefusal(result)) throw result
  }

  function process(call: HandlerCall): Promise<void> {
    const { message, attempt } = call.deliveries[0] as Delivered
    const attributes = messageAttributes('process', destination, message.id, { attempt, group })
    const options = childSpanOptions(message.headers, 'consumer', attributes)
    return node.observer.span(spanName, options, () => handle(call, message))
  }

  // This runs for every message, so the async function is kept small.
  return async (call) => {
    try {
      await process(call)
      return undefined
    } catch (error) {
      return { error }
    }
  }
}

function toDelivery(call: HandlerCall): Delivery {
  const { message, attempt } = call.deliveries[0] as Delivered
  const { id, key } = message
  return {
    id,
    key,
    attempt,
    headers: copyHeaders(message),
    get signal() {
      return call.signal
    },
  }
}

export function createBatchInvoker<Payload>(
  { name, node }: QueueIdentity,
  payloads: Payloads<Payload>,
  handler: BatchHandler<Payload>,
): HandlerInvoker {
  const spanName = `process ${name}`
  return async (call) => {
    const { deliveries } = call
    const results: (Failure | undefined)[] = []
    const items: BatchItem<Payload>[] = []
    const positions: number[] = []
    for (const [position, { message, attempt }] of deliveries.entries()) {
      const { id, key } = message
      try {
        const decoded = payloads.decode(message)
        items.push({
          payload: decoded instanceof Promise ? await decoded : decoded,
          id,
          key,
          attempt,
          headers: copyHeaders(message),
        })
        positions.push(position)
      } catch (error) {
        results[position] = { error }
      }
    }
    const attributes = messageAttributes('process', name, items.length)
    if (items.length === 0) return results
    const batch = {
      get signal() {
        return call.signal
      },
    }
    const links = items
      .map(({ headers }) => headers.traceparent)
      .filter((link) => link !== undefined)
    const failures = await node.observer
      .span(spanName, { kind: 'consumer', attributes, links }, async () =>
        toFailures(name, positions.length, await handler(items, batch)),
      )
      .catch((error: unknown) => positions.map(() => ({ error })))
    for (const [index, position] of positions.entries()) results[position] = failures[index]
    return results
  }
}

function toFailures(
  queue: string,
  count: number,
  result: BatchAnswer,
): readonly (Failure | undefined)[] {
  if (!Array.isArray(result)) return Array(count).fill(toFailure(result))
  const isSettled = result.every(
    (item) => item?.status === 'fulfilled' || item?.status === 'rejected',
  )
  if (result.length !== count || !isSettled) {
    for (const item of result) catchRejection(item, () => {}) // the error below fails every message
    throw new InvalidArgumentError(
      `the handler of queue "${queue}" returned an array that is not one settled result for each of its ${count} messages; expected nothing, or Promise.allSettled(…) with a promise for each`,
    )
  }
  return (result as readonly PromiseSettledResult<unknown>[]).map((item) =>
    item.status === 'rejected' ? { error: item.reason } : toFailure(item.value),
  )
}
