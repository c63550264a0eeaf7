/**
 * The sending side of a topic. It preserves call order, and the store batches the messages of one tick.
 */

import type { Span } from '../../../core/observability/observer.ts'
import { messageAttributes } from '../../../core/observability/tracing/conventions.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import { requireList, requireOptions, requireText } from '../../../core/options/arguments.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { LogEntry } from '../../../core/ports/log-store.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createPageTurns } from '../dispatch/body-pages.ts'
import { requireAllStored, sendError } from '../dispatch/send-errors.ts'
import {
  buildHeaders,
  checkHeaders,
  checkThrottle,
  copyOptions,
  messageId,
} from '../queue/message-options.ts'
import { type Body, encodeAll, type Payloads } from '../queue/payloads.ts'
import { throttleHeader } from './handled-ids.ts'
import type { LazyLog } from './lazy-log.ts'

export interface EntryOptions {
  /**
   * Messages with the same key go to one partition, and are handled one at a time in FIFO order. 1 to 200 characters.
   * @defaultValue no order
   */
  readonly key?: string
  /**
   * Deduplication id: each group skips a repeat that is stored within ten minutes of the first. A message with another
   * payload or key is no repeat. 1 to 200 characters.
   * @defaultValue a new id for each call
   */
  readonly id?: string
  /**
   * Each group handles the first message with this `id` and `key`, and skips those that are sent with `throttle` in the next ten
   * minutes, whatever their payloads. Needs `id`.
   * @defaultValue false
   */
  readonly throttle?: boolean
  /**
   * Metadata for handlers, dead letters and other programs. At most 30 pairs and 8_000 characters in total. Names that
   * begin with `holdfast-`, and those that brokers set themselves, are refused.
   */
  readonly headers?: Readonly<Record<string, string>>
}

export type EntryToSend<Payload> = EntryOptions & { readonly payload: Payload }

export interface TopicSender<Payload> {
  send(payload: Payload, options?: EntryOptions): Promise<{ readonly id: string }>
  sendAll(messages: readonly EntryToSend<Payload>[]): Promise<void>
}

const aliases = { messageId: 'id', jobId: 'id', partitionKey: 'key', orderingKey: 'key' } as const
export const entryOptionNames: OptionNames = optionNames<EntryOptions>(
  { key: true, id: true, throttle: true, headers: true },
  aliases,
)
const listedEntryNames = optionNames<EntryToSend<unknown>>(
  { key: true, id: true, throttle: true, headers: true, payload: true },
  { ...aliases, value: 'payload', data: 'payload' },
)

export function createTopicSender<Payload>(
  log: LazyLog,
  payloads: Payloads<unknown>,
  calls: RunningCalls,
  closeSignal: AbortSignal,
): TopicSender<Payload> {
  const { name, node } = log
  const { runtime, observer } = node
  const destination = { kind: 'topic', name } as const
  const labels = { topic: name }
  const sendSubject = `send() of topic "${name}"`
  const listedSubject = `a message in sendAll() of topic "${name}"`
  /** Resolves when all earlier messages have been passed to the store. */
  let tail: Promise<void> = Promise.resolve()

  /** Appends in call order, even if a message has to wait for its schema or for the store to open. */
  async function append(
    body: Body | Promise<Body>,
    id: string,
    original: EntryOptions,
    span: Span,
  ) {
    const options = copyOptions(original)
    const previous = tail
    let releaseNext = (): void => {}
    tail = new Promise((resolve) => {
      releaseNext = resolve
    })
    let stored: Promise<unknown>
    try {
      const [checked, store] = await Promise.all([body, log.open(), previous])
      const { text, form } = checked
      const sent = store.isExisting?.(name) ? await payloads.forOthers(text) : text
      stored = store.append(name, toEntry({ text: sent, form }, id, options, span))
    } finally {
      // Even after an early failure, the next message must wait for the previous ones.
      void previous.then(releaseNext)
    }
    await stored
  }

  function check(options: EntryOptions): void {
    const { id, key, headers } = options
    checkThrottle(`topic "${name}"`, options)
    if (headers !== undefined) checkHeaders(`topic "${name}"`, headers)
    if (id !== undefined) requireText(`id of a message for topic "${name}"`, id, 200)
    if (key !== undefined) requireText(`key of a message for topic "${name}"`, key, 200)
  }
  function toEntry(
    { text, form }: Body,
    id: string,
    { key, throttle, headers: given }: EntryOptions,
    span: Span,
  ): LogEntry {
    const userHeaders = throttle ? { ...given, [throttleHeader]: '1' } : given
    const headers = buildHeaders(userHeaders, span, form, payloads.contentType)
    return {
      id,
      body: text,
      ...(key === undefined ? {} : { key }),
      ...(headers === undefined ? {} : { headers }),
    }
  }

  return {
    async send(payload, options) {
      requireOptions('options', options)
      checkOptionNames(node, sendSubject, options, entryOptionNames)
      check(options ?? {})
      if (closeSignal.aborted) throw closeSignal.reason
      const { headers, id = messageId(runtime) } = options ?? {}
      const attributes = messageAttributes('send', name, id)
      const body = payloads.encode(payload)
      if (body instanceof Promise) body.catch(() => {}) // not left unhandled if the node refuses the call
      const end = calls.begin()
      try {
        await observer.span(
          `send ${name}`,
          childSpanOptions(headers, 'producer', attributes),
          (span) => append(body, id, options ?? {}, span),
        )
      } catch (error) {
        throw sendError(destination, id, error)
      } finally {
        end()
      }
      observer.count('topicSent', labels)
      return { id }
    },

    sendAll: (messages) =>
      calls.run(async () => {
        requireList(`messages for topic "${name}"`, messages, 1_000)
        // All are checked before the first is stored.
        for (const message of messages)
          requireOptions(`a message for topic "${name}"`, message ?? null)
        for (const message of messages) {
          checkOptionNames(node, listedSubject, message, listedEntryNames)
          check(message)
        }
        if (closeSignal.aborted) throw closeSignal.reason
        const bodies = encodeAll(payloads, messages)
        const turns = createPageTurns()
        const bodyAt = (index: number): Body | Promise<Body> =>
          bodies instanceof Promise
            ? bodies.then((all) => all[index] as Body)
            : turns.next(bodies[index] as Body)
        const ids = messages.map(({ id }) => id ?? messageId(runtime))
        const attributes = messageAttributes('send', name, messages.length)
        await observer.span(`send ${name}`, { kind: 'producer', attributes }, async (span) => {
          const stored = messages.map((message, index) => {
            const attempt = append(bodyAt(index), ids[index] ?? '', message, span)
            turns.tried(attempt)
            return attempt
          })
          await requireAllStored(destination, ids, stored)
        })
        observer.count('topicSent', labels, ids.length)
      }),
  }
}
