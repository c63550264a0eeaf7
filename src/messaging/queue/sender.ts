/**
 * The sending side of a queue. It preserves call order, and can wait for capacity in a full queue. The store batches the
 * messages of one tick.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  CancelledError,
  type HoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../errors.ts'
import type { Span } from '../../observability/observer.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { childSpanOptions } from '../../observability/tracing/propagation.ts'
import { requireInteger, requireList, requireOptions } from '../../ports/arguments.ts'
import { checkOptionNames } from '../../ports/options/option-names.ts'
import type { Published, QueueMessage } from '../../ports/queue-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/index.ts'
import {
  checkMessage,
  copyOf,
  headersOf,
  listedMessageNames,
  type MessageOptions,
  messageId,
  type RoomOptions,
  roomOptionNames,
  sendOptionNames,
  storedAs,
} from './message-options.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { Body, encodeAll, type Payloads } from './payloads.ts'
import { requireMessageSupport } from './support.ts'

export type MessageToSend<Payload> = MessageOptions & { readonly payload: Payload }

export interface Sender<Payload> {
  send(payload: Payload, options?: MessageOptions & RoomOptions): Promise<{ readonly id: string }>
  sendAll(messages: readonly MessageToSend<Payload>[], options?: RoomOptions): Promise<void>
}

type Soon<Value> = Value | Promise<Value>

const roomPause = { baseMs: 50, capMs: 1_000, jitter: 'equal' } as const

/** @param closeSignal ends all waits for capacity. */
export function sender<Payload>(
  queue: OpenedQueue,
  payloads: Payloads<unknown>,
  over: AbortSignal,
): Sender<Payload> {
  const { name, node } = queue
  const { runtime, observer } = node
  const labels = { queue: name }
  const spanName = `send ${name}`
  const publish = publisher(queue)
  const sendSubject = `send() of queue "${name}"`
  const sendAllSubject = `sendAll() of queue "${name}"`
  const listedSubject = `a message in ${sendAllSubject}`

  function message(
    id: string,
    { text, form }: Body,
    options: MessageOptions,
    span: Span,
  ): QueueMessage {
    const stored = storedAs(id, text, options)
    const headers = headersOf(options.headers, span, form, payloads.contentType)
    if (headers !== undefined) stored.headers = headers
    return stored
  }

  /** Resolves when the message is stored, or is found to be a duplicate. */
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

  function sendOne(id: string, payload: Payload, given: MessageOptions & RoomOptions) {
    const body = payloads.encode(payload)
    const options = body instanceof Body ? given : copyOf(given)
    const attributes = messageAttributes('send', name, id)
    return observer.span(
      spanName,
      childSpanOptions(options.headers, 'producer', attributes),
      (span) => {
        const toSend =
          body instanceof Body
            ? message(id, body, options, span)
            : body.then((checked) => message(id, checked, options, span))
        return store(toSend, options)
      },
    )
  }

  return {
    async send(payload, options = {}) {
      checkRoom(options)
      checkOptionNames(node, sendSubject, options, sendOptionNames)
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
      checkOptionNames(node, sendAllSubject, options, roomOptionNames)
      // All are checked before the first is stored.
      for (const one of list) requireOptions(`a message for queue "${name}"`, one ?? null)
      for (const one of list) {
        checkOptionNames(node, listedSubject, one, listedMessageNames)
        checkMessage(name, one)
      }
      const ids = list.map(({ id }) => id ?? messageId(runtime))
      const checked = encodeAll(payloads, list)
      const listed = checked instanceof Promise ? list.map(copyOf) : list
      const attributes = messageAttributes('send', name, list.length)
      await observer.span(spanName, { kind: 'producer', attributes }, async (span) => {
        const stored = listed.map((one, index) => {
          const made = (bodies: readonly Body[]): QueueMessage =>
            message(ids[index] ?? '', bodies[index] as Body, one, span)
          return store(checked instanceof Promise ? checked.then(made) : made(checked), options)
        })
        const results = await Promise.allSettled(stored)
        const failed = results.flatMap((result, index) =>
          result.status === 'rejected' ? [{ index, error: result.reason as unknown }] : [],
        )
        if (failed.length > 0) throw ofAll(name, ids, failed)
      })
      observer.count('queueSent', labels, ids.length)
    },
  }
}

/** Hands messages to the store in the order of the calls, though some wait for their schema or for the store. */
function publisher(queue: OpenedQueue): (message: Soon<QueueMessage>) => Promise<Published> {
  const { name } = queue
  /** Resolves when all earlier messages have been passed to the store. */
  let line: Promise<unknown> | undefined

  async function publishInLine(message: Soon<QueueMessage>): Promise<Published> {
    const ready = Promise.all([message, queue.open(), line])
    // The promise is wrapped, so that the next message waits for this call and not for its response.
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
    `queue "${name}" holds its maximum of ${lengthMax} messages, or as many as its engine allows; send again later, or wait with waitMs`,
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
  return perhapsSent(queue, which, failed[0]?.error, isSure)
}

function perhapsSent(
  queue: string,
  which: readonly (readonly [index: number, id: string])[],
  cause: unknown,
  isSure = false,
): HoldfastError {
  const fate = isSure
    ? 'were not stored, and the others were; details.indexes lists them'
    : 'may not have been stored; send again with the same id'
  return new OutcomeUnknownError(
    `${which.length} of the messages for queue "${queue}" ${fate}: ${errorMessage(cause)}`,
    {
      cause,
      details: { queue, ids: which.map(([, id]) => id), indexes: which.map(([index]) => index) },
    },
  )
}
