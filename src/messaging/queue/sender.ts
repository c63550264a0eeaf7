/**
 * The sending side of a queue: messages leave in the order of the calls, those of one turn of the event loop
 * together, and wait for room in a full queue if asked to.
 */

import {
  CancelledError,
  type HoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../errors.ts'
import type { Span } from '../../observability/observer.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { causedBy } from '../../observability/tracing/propagation.ts'
import { requireInteger, requireList, requireOptions } from '../../ports/arguments.ts'
import type { Published, QueueMessage } from '../../ports/queue-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/index.ts'
import {
  checkMessage,
  fits,
  type MessageOptions,
  messageId,
  type RoomOptions,
  storedAs,
} from './message-options.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { type Payloads, versionHeader } from './payloads.ts'
import { requireMessageSupport } from './support.ts'

export type MessageToSend<Payload> = MessageOptions & { readonly payload: Payload }

export interface Sender<Payload> {
  send(payload: Payload, options?: MessageOptions & RoomOptions): Promise<{ readonly id: string }>
  sendAll(messages: readonly MessageToSend<Payload>[], options?: RoomOptions): Promise<void>
}

/** Its schema may need time. */
type Soon<Value> = Value | Promise<Value>

const roomPause = { baseMs: 50, capMs: 1_000, jitter: 'equal' } as const

/** @param over ends all waits for room. */
export function sender<Payload>(
  queue: OpenedQueue,
  payloads: Payloads<Payload>,
  over: AbortSignal,
): Sender<Payload> {
  const { name, node } = queue
  const { runtime, observer } = node
  const labels = { queue: name }
  const spanName = `send ${name}`
  const publish = publisher(queue)

  function message(
    id: string,
    body: string,
    options: MessageOptions,
    { traceparent, tracestate }: Span,
  ): QueueMessage {
    const stored = storedAs(id, body, options)
    const { headers } = options
    const { version } = payloads
    if (headers !== undefined || version !== undefined || traceparent !== undefined) {
      stored.headers = {
        ...headers,
        // The consumer's span hangs on this one, however much later it begins.
        ...(traceparent === undefined ? {} : { traceparent }),
        ...(tracestate !== undefined && fits({ ...headers, tracestate }) ? { tracestate } : {}),
        ...(version === undefined ? {} : { [versionHeader]: version }),
      }
    }
    return stored
  }

  /** Resolves when it is stored, or was before. */
  function store(toSend: Soon<QueueMessage>, options: RoomOptions): Promise<void> {
    return publish(toSend).then((published) =>
      published === 'full' ? storeWhenFree(toSend, options) : undefined,
    )
  }

  async function storeWhenFree(
    toSend: Soon<QueueMessage>,
    { waitMs = 0, signal }: RoomOptions,
  ): Promise<void> {
    let published: Published = 'full'
    const endMs = runtime.clock.monotonicMs() + waitMs
    for (let tries = 1; published === 'full'; tries++) {
      const leftMs = endMs - runtime.clock.monotonicMs()
      if (leftMs <= 0) throw full(queue)
      const pauseMs = Math.min(leftMs, backoffMs(roomPause, runtime.random, 'queue-room', tries))
      const ends = signal === undefined ? over : AbortSignal.any([signal, over])
      await sleep(runtime.timers, pauseMs, { signal: ends }).catch((error: unknown) => {
        throw over.aborted ? over.reason : error
      })
      published = await publish(toSend)
    }
  }

  function checkRoom(options: RoomOptions | undefined): void {
    requireOptions('options', options)
    const { waitMs = 0, signal } = options ?? {}
    requireInteger('waitMs', waitMs, 0, 86_400_000)
    if (over.aborted) throw over.reason
    if (signal?.aborted) throw new CancelledError('aborted before it was sent')
  }

  function sendOne(id: string, payload: Payload, options: MessageOptions & RoomOptions) {
    const body = payloads.encode(payload)
    const attributes = messageAttributes('send', name, id)
    return observer.span(spanName, causedBy(options.headers, 'producer', attributes), (span) => {
      const toSend =
        typeof body === 'string'
          ? message(id, body, options, span)
          : body.then((text) => message(id, text, options, span))
      return store(toSend, options)
    })
  }

  return {
    async send(payload, options = {}) {
      checkRoom(options)
      checkMessage(name, options)
      const { id = messageId(runtime) } = options
      try {
        await sendOne(id, payload, options)
      } catch (error) {
        throw outcomeOf(error) === 'unknown' ? perhapsSent(name, [[0, id]], error) : error
      }
      observer.count('queueSent', labels)
      return { id }
    },

    async sendAll(list, options = {}) {
      requireList(`messages for queue "${name}"`, list, 1_000)
      checkRoom(options)
      // All are checked before the first is stored.
      for (const one of list) requireOptions(`a message for queue "${name}"`, one ?? null)
      for (const one of list) checkMessage(name, one)
      const ids = list.map(({ id }) => id ?? messageId(runtime))
      const bodies = list.map(({ payload }) => payloads.encode(payload))
      const isSoon = bodies.some((body) => typeof body !== 'string')
      const checked = isSoon ? Promise.all(bodies) : (bodies as readonly string[])
      const attributes = messageAttributes('send', name, list.length)
      await observer.span(spanName, { kind: 'producer', attributes }, async (span) => {
        const stored = list.map((one, index) => {
          const made = (texts: readonly string[]): QueueMessage =>
            message(ids[index] ?? '', texts[index] ?? '', one, span)
          return store(checked instanceof Promise ? checked.then(made) : made(checked), options)
        })
        const results = await Promise.allSettled(stored)
        const failed = results.flatMap((result, index) =>
          result.status === 'rejected' ? [{ index, error: result.reason as unknown }] : [],
        )
        if (failed.length > 0) throw ofAll(name, ids, failed)
      })
      observer.count('queueSent', labels, list.length)
    },
  }
}

/** Hands messages to the store in the order of the calls, though some wait for their schema or for the store. */
function publisher(queue: OpenedQueue): (message: Soon<QueueMessage>) => Promise<Published> {
  const { name } = queue
  /** Resolves when all who wait have reached the store. */
  let line: Promise<unknown> | undefined

  async function publishInLine(message: Soon<QueueMessage>): Promise<Published> {
    const ready = Promise.all([message, queue.open(), line])
    // In an object, so that the next in line waits for the call and not for its answer.
    const called = ready.then(([known, { store }]) => {
      requireMessageSupport(name, store.capabilities, known)
      return { published: store.publish(name, known) }
    })
    const passed: Promise<unknown> = Promise.allSettled([line, called]).then(() => {
      if (line === passed) line = undefined
    })
    line = passed
    return (await called).published
  }

  return (message) => {
    const opened = queue.current()
    const isReady = opened?.refusesNothing && line === undefined && !(message instanceof Promise)
    return isReady ? opened.store.publish(name, message) : publishInLine(message)
  }
}

function full(queue: OpenedQueue): LimitExceededError {
  const { node, name } = queue
  const lengthMax = queue.current()?.settings.lengthMax
  node.observer.count('queueRefused', { queue: name })
  return new LimitExceededError(
    `queue "${name}" holds its maximum of ${lengthMax} messages; send again later, or wait with waitMs`,
    { details: { queue: name, lengthMax, retryAfterMs: 1_000 } },
  )
}

interface Failed {
  readonly index: number
  readonly error: unknown
}

/** If none was stored, the first error says so. Otherwise the caller must know which to send again. */
function ofAll(queue: string, ids: readonly string[], failed: readonly Failed[]): unknown {
  const isSure = failed.every(({ error }) => outcomeOf(error) !== 'unknown')
  if (isSure && failed.length === ids.length) return failed[0]?.error
  const which = failed.map(({ index }) => [index, ids[index] ?? ''] as const)
  return perhapsSent(queue, which, failed[0]?.error)
}

function perhapsSent(
  queue: string,
  which: readonly (readonly [index: number, id: string])[],
  cause: unknown,
): HoldfastError {
  return new OutcomeUnknownError(
    `${which.length} perhaps not sent to queue "${queue}"; send again with the same id: ${cause}`,
    {
      cause,
      details: { queue, ids: which.map(([, id]) => id), indexes: which.map(([index]) => index) },
    },
  )
}
