/**
 * The sending side of a queue. It preserves call order, and can wait for capacity in a full queue. The store batches the
 * messages of one tick.
 */

import { CancelledError, KeyReusedError, LimitExceededError } from '../../../core/errors/errors.ts'
import type { Span } from '../../../core/observability/observer.ts'
import { messageAttributes } from '../../../core/observability/tracing/conventions.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import { requireInteger, requireList, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames } from '../../../core/options/option-names.ts'
import type { Published, QueueMessage } from '../../../core/ports/queue-store.ts'
import type { PendingWrites } from '../../../core/primitives/calls/pending-writes.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { createPageTurns, isPaged, type PageTurns } from '../dispatch/body-pages.ts'
import { requireAllStored, sendError } from '../dispatch/send-errors.ts'
import type { LazyQueue } from './lazy-queue.ts'
import {
  buildHeaders,
  capacityOptionNames,
  checkMessage,
  copyOptions,
  listedMessageNames,
  type MessageOptions,
  messageId,
  type RoomOptions,
  sendOptionNames,
  toQueueMessage,
} from './message-options.ts'
import { Body, digestOf, encodeAll, type Payloads } from './payloads.ts'
import { requireMessageSupport } from './support.ts'

export type MessageToSend<Payload> = MessageOptions & { readonly payload: Payload }

export interface Sender<Payload> {
  send(payload: Payload, options?: MessageOptions & RoomOptions): Promise<{ readonly id: string }>
  sendAll(messages: readonly MessageToSend<Payload>[], options?: RoomOptions): Promise<void>
}

type MaybePromise<Value> = Value | Promise<Value>

const capacityBackoff = { baseMs: 50, capMs: 1_000, jitter: 'equal' } as const
/** How long after `waitMs` the last try may still be answered. */
const lastTryMs = 1_000

/** @param closeSignal ends all waits for capacity. */
export function createSender<Payload>(
  queue: LazyQueue,
  payloads: Payloads<unknown>,
  writes: PendingWrites,
  closeSignal: AbortSignal,
): Sender<Payload> {
  const { name, node } = queue
  const { runtime, observer } = node
  const destination = { kind: 'queue', name } as const
  const labels = { queue: name }
  const spanName = `send ${name}`
  const publish = createPublisher(queue, payloads)
  const sendSubject = `send() of queue "${name}"`
  const sendAllSubject = `sendAll() of queue "${name}"`
  const listedSubject = `a message in ${sendAllSubject}`

  function buildMessage(
    id: string,
    { text, form }: Body,
    options: MessageOptions,
    span: Span,
  ): QueueMessage {
    const stored = toQueueMessage(id, text, options)
    const headers = buildHeaders(options.headers, span, form, payloads.contentType)
    if (headers !== undefined) stored.headers = headers
    if (stored.once === 'remembered' && !options.throttle) stored.digest = digestOf(stored)
    return stored
  }

  /** Makes one try. A full queue is an error, unless the caller waits for capacity. */
  async function tryStore(
    toSend: MaybePromise<QueueMessage>,
    ownId: string | undefined,
    mayWait: boolean,
  ): Promise<Published> {
    if (toSend instanceof Promise) toSend.catch(() => {}) // `publish` throws it, but may get it later
    const { ready, end } = writes.begin(ownId, 'send')
    try {
      // Behind a `cancel` of its id, it keeps its place among the other messages.
      const published = await publish(ready?.then(() => toSend) ?? toSend)
      if (published === 'full' && !mayWait) throw queueFullError(queue)
      if (published === 'reused') throw idReusedError(name, ownId)
      return published
    } finally {
      end()
    }
  }

  /** Resolves when the message is stored, or is found to be a duplicate. */
  function store(
    toSend: MaybePromise<QueueMessage>,
    ownId: string | undefined,
    options: RoomOptions,
    turns?: PageTurns,
  ): Promise<unknown> {
    if (options.waitMs || options.signal) return storeWithin(toSend, ownId, options, turns)
    const attempt = tryStore(toSend, ownId, false)
    turns?.tried(attempt)
    return attempt
  }

  async function storeWithin(
    toSend: MaybePromise<QueueMessage>,
    ownId: string | undefined,
    { waitMs = 0, signal }: RoomOptions,
    turns: PageTurns | undefined,
  ): Promise<void> {
    const endMs = runtime.clock.monotonicMs() + waitMs
    for (let tries = 1; ; tries++) {
      const leftMs = Math.max(0, Math.round(endMs - runtime.clock.monotonicMs()))
      const timeoutMs = waitMs === 0 ? undefined : leftMs + lastTryMs
      const limit = { subject: sendSubject, signal, timeoutMs, outcome: 'unknown' } as const
      const attempt = limitCall(runtime, limit, () => tryStore(toSend, ownId, true))
      // Not the later tries, which queue up behind the next page.
      if (tries === 1) turns?.tried(attempt)
      if ((await attempt) !== 'full') return
      const remainingMs = endMs - runtime.clock.monotonicMs()
      if (remainingMs <= 0) throw queueFullError(queue)
      const pauseMs = Math.min(
        remainingMs,
        backoffMs(capacityBackoff, runtime.random, 'queue-room', tries),
      )
      const stopSignal = signal === undefined ? closeSignal : anySignal([signal, closeSignal])
      await sleep(runtime.timers, pauseMs, { signal: stopSignal }).catch((error: unknown) => {
        throw closeSignal.aborted ? closeSignal.reason : error
      })
    }
  }

  function checkCanSend(options: RoomOptions | undefined): void {
    requireOptions('options', options)
    const { waitMs = 0, signal } = options ?? {}
    requireInteger('waitMs', waitMs, 0, 86_400_000)
    if (closeSignal.aborted) throw closeSignal.reason
    if (signal?.aborted) throw new CancelledError('aborted before it was sent')
  }

  function sendOne(id: string, payload: Payload, original: MessageOptions & RoomOptions) {
    const body = payloads.encode(payload)
    const options = body instanceof Body ? original : copyOptions(original)
    const attributes = messageAttributes('send', name, id)
    return observer.span(
      spanName,
      childSpanOptions(options.headers, 'producer', attributes),
      (span) => {
        const toSend =
          body instanceof Body
            ? buildMessage(id, body, options, span)
            : body.then((checked) => buildMessage(id, checked, options, span))
        return store(toSend, options.id, options)
      },
    )
  }

  return {
    async send(payload, options = {}) {
      checkCanSend(options)
      checkOptionNames(node, sendSubject, options, sendOptionNames)
      checkMessage(name, options)
      const { id = messageId(runtime) } = options
      try {
        await sendOne(id, payload, options)
      } catch (error) {
        throw sendError(destination, id, error)
      }
      observer.count('queueSent', labels)
      return { id }
    },

    async sendAll(list, options = {}) {
      requireList(`messages for queue "${name}"`, list, 1_000)
      checkCanSend(options)
      checkOptionNames(node, sendAllSubject, options, capacityOptionNames)
      // All are checked before the first is stored.
      for (const item of list) requireOptions(`a message for queue "${name}"`, item ?? null)
      for (const item of list) {
        checkOptionNames(node, listedSubject, item, listedMessageNames)
        checkMessage(name, item)
      }
      const ids = list.map(({ id }) => id ?? messageId(runtime))
      const checked = encodeAll(payloads, list)
      const isReadLater = checked instanceof Promise || isPaged(checked)
      const listed = isReadLater ? list.map(copyOptions) : list
      const attributes = messageAttributes('send', name, list.length)
      await observer.span(spanName, { kind: 'producer', attributes }, async (span) => {
        const turns = createPageTurns()
        const stored = listed.map((item, index) => {
          const build = (body: Body): QueueMessage =>
            buildMessage(ids[index] ?? '', body, item, span)
          const body =
            checked instanceof Promise
              ? checked.then((bodies) => bodies[index] as Body)
              : turns.next(checked[index] as Body)
          const toSend = body instanceof Promise ? body.then(build) : build(body)
          return store(toSend, item.id, options, turns)
        })
        await requireAllStored(destination, ids, stored)
      })
      observer.count('queueSent', labels, ids.length)
    },
  }
}

/** Hands messages to the store in the order of the calls, though some wait for their schema or for the store. */
function createPublisher(
  queue: LazyQueue,
  payloads: Payloads<unknown>,
): (message: MaybePromise<QueueMessage>) => Promise<Published> {
  const { name } = queue
  /** Resolves when all earlier messages have been passed to the store. */
  let tail: Promise<unknown> | undefined

  async function publishInOrder(message: MaybePromise<QueueMessage>): Promise<Published> {
    const ready = Promise.all([message, queue.open(), tail])
    // The promise is wrapped, so that the next message waits for this call and not for its response.
    const called = ready.then(async ([resolved, { store }]) => {
      requireMessageSupport(name, store.capabilities, resolved)
      const isShared = store.isExisting?.(name)
      const body = isShared ? await payloads.forOthers(resolved.body) : resolved.body
      return { published: store.publish(name, { ...resolved, body }) }
    })
    const newTail: Promise<unknown> = Promise.allSettled([tail, called]).then(() => {
      if (tail === newTail) tail = undefined
    })
    tail = newTail
    return (await called).published
  }

  return (message) => {
    const opened = queue.current()
    if (opened === undefined || tail !== undefined || message instanceof Promise)
      return publishInOrder(message)
    const needsChecks = !opened.supportsAll || opened.store.isExisting?.(name)
    if (needsChecks) return publishInOrder(message)
    return opened.store.publish(name, message)
  }
}

function queueFullError(queue: LazyQueue): LimitExceededError {
  const { node, name } = queue
  const lengthMax = queue.current()?.settings.lengthMax
  node.observer.count('queueRefused', { queue: name })
  return new LimitExceededError(
    `queue "${name}" holds its maximum of ${lengthMax} messages, or as many as its engine allows; send again later, or wait with waitMs`,
    { details: { queue: name, lengthMax, retryAfterMs: 1_000 } },
  )
}

function idReusedError(queue: string, id: string | undefined): KeyReusedError {
  return new KeyReusedError(
    `queue "${queue}" already has the id "${id}" with another payload or key; use a new id, or throttle: true to keep only the first message`,
    { details: { queue, id } },
  )
}
