/**
 * The sending side of a topic. It preserves call order, and the store batches the messages of one tick.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { type HoldfastError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import type { Span } from '../../observability/observer.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { childSpanOptions } from '../../observability/tracing/propagation.ts'
import { requireList, requireOptions, requireText } from '../../ports/arguments.ts'
import type { LogEntry } from '../../ports/log-store.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../ports/options/option-names.ts'
import { checkHeaders, copyOf, headersOf, messageId } from '../queue/message-options.ts'
import { type Body, encodeAll, type Payloads } from '../queue/payloads.ts'
import type { OpenedLog } from './opened-log.ts'

export interface EntryOptions {
  /**
   * Messages with the same key go to one partition, and are handled one at a time in FIFO order. 1 to 200 characters.
   * @defaultValue no order
   */
  readonly key?: string
  /**
   * Deduplication id: each group skips a repeat that is stored within ten minutes of the first.
   * Never reuse an id for another message. 1 to 200 characters.
   * @defaultValue a new id for each call
   */
  readonly id?: string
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
  { key: true, id: true, headers: true },
  aliases,
)
const listedEntryNames = optionNames<EntryToSend<unknown>>(
  { key: true, id: true, headers: true, payload: true },
  { ...aliases, value: 'payload', data: 'payload' },
)

export function topicSender<Payload>(
  log: OpenedLog,
  payloads: Payloads<unknown>,
  over: AbortSignal,
): TopicSender<Payload> {
  const { name, node } = log
  const { runtime, observer } = node
  const labels = { topic: name }
  const sendSubject = `send() of topic "${name}"`
  const listedSubject = `a message in sendAll() of topic "${name}"`
  /** Resolves when all earlier messages have been passed to the store. */
  let line: Promise<void> = Promise.resolve()

  /** Appends in call order, even if a message has to wait for its schema or for the store to open. */
  async function append(body: Body | Promise<Body>, id: string, given: EntryOptions, span: Span) {
    const options = copyOf(given)
    const before = line
    let pass = (): void => {}
    line = new Promise((resolve) => {
      pass = resolve
    })
    let stored: Promise<unknown>
    try {
      const [checked, store] = await Promise.all([body, log.open(), before])
      stored = store.append(name, entryOf(checked, id, options, span))
    } finally {
      // Even after an early failure, the next message must wait for the previous ones.
      void before.then(pass)
    }
    await stored
  }

  function check(options: EntryOptions): void {
    const { id, key, headers } = options
    if (headers !== undefined) checkHeaders(`topic "${name}"`, headers)
    if (id !== undefined) requireText(`id of a message for topic "${name}"`, id, 200)
    if (key !== undefined) requireText(`key of a message for topic "${name}"`, key, 200)
  }
  function entryOf(
    { text, form }: Body,
    id: string,
    { key, headers: given }: EntryOptions,
    span: Span,
  ): LogEntry {
    const headers = headersOf(given, span, form, payloads.contentType)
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
      if (over.aborted) throw over.reason
      const { headers, id = messageId(runtime) } = options ?? {}
      const body = payloads.encode(payload)
      const attributes = messageAttributes('send', name, id)
      await observer
        .span(`send ${name}`, childSpanOptions(headers, 'producer', attributes), (span) =>
          append(body, id, options ?? {}, span),
        )
        .catch((error: unknown) => {
          throw outcomeOf(error) === 'unknown' ? perhapsSent(name, [[0, id]], error) : error
        })
      observer.count('topicSent', labels)
      return { id }
    },

    async sendAll(messages) {
      requireList(`messages for topic "${name}"`, messages, 1_000)
      // All are checked before the first is stored.
      for (const one of messages) requireOptions(`a message for topic "${name}"`, one ?? null)
      for (const one of messages) {
        checkOptionNames(node, listedSubject, one, listedEntryNames)
        check(one)
      }
      if (over.aborted) throw over.reason
      const bodies = encodeAll(payloads, messages)
      const bodyAt = (index: number): Body | Promise<Body> =>
        bodies instanceof Promise
          ? bodies.then((all) => all[index] as Body)
          : (bodies[index] as Body)
      const ids = messages.map(({ id }) => id ?? messageId(runtime))
      const attributes = messageAttributes('send', name, messages.length)
      await observer.span(`send ${name}`, { kind: 'producer', attributes }, async (span) => {
        const stored = messages.map((one, index) =>
          append(bodyAt(index), ids[index] ?? '', one, span),
        )
        const failed = (await Promise.allSettled(stored)).flatMap((result, index) =>
          result.status === 'rejected' ? [{ index, error: result.reason as unknown }] : [],
        )
        const [first] = failed
        if (first === undefined) return
        const isSure = failed.every(({ error }) => outcomeOf(error) !== 'unknown')
        if (isSure && failed.length === ids.length) throw first.error
        const which = failed.map(({ index }) => [index, ids[index] ?? ''] as const)
        throw perhapsSent(name, which, first.error, isSure)
      })
      observer.count('topicSent', labels, ids.length)
    },
  }
}

function perhapsSent(
  topic: string,
  which: readonly (readonly [index: number, id: string])[],
  cause: unknown,
  isSure = false,
): HoldfastError {
  const fate = isSure
    ? 'were not stored, and the others were; details.indexes lists them'
    : 'may not have been stored; send again with the same id'
  const details = {
    topic,
    ids: which.map(([, id]) => id),
    indexes: which.map(([index]) => index),
  }
  return new OutcomeUnknownError(
    `${which.length} of the messages for topic "${topic}" ${fate}: ${errorMessage(cause)}`,
    { cause, details },
  )
}
