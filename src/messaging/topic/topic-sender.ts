/**
 * The sending side of a topic: messages reach the log in the order of the calls, those of one turn of the event loop
 * together.
 */

import { type HoldfastError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import type { Span } from '../../observability/observer.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { traceHeaders } from '../../observability/tracing/propagation.ts'
import { requireList, requireOptions, requireText } from '../../ports/arguments.ts'
import type { LogEntry } from '../../ports/log-store.ts'
import { messageId } from '../queue/message-options.ts'
import { type Payloads, versionHeader } from '../queue/payloads.ts'
import type { OpenedLog } from './opened-log.ts'

export interface EntryOptions {
  /** Messages of one key are handled one at a time, in the order sent. 1 to 200 characters. */
  readonly key?: string
  /**
   * Names this message: sent again within ten minutes, each group handles it once. 1 to 200 characters. Default: random,
   * which makes every call a new message.
   */
  readonly id?: string
}

export type EntryToSend<Payload> = EntryOptions & { readonly payload: Payload }

export interface TopicSender<Payload> {
  send(payload: Payload, options?: EntryOptions): Promise<{ readonly id: string }>
  sendAll(messages: readonly EntryToSend<Payload>[]): Promise<void>
}

export function topicSender<Payload>(
  log: OpenedLog,
  payloads: Payloads<Payload>,
  over: AbortSignal,
): TopicSender<Payload> {
  const { name, node } = log
  const { runtime, observer } = node
  const labels = { topic: name }
  /** Resolves when all who called before have reached the log. */
  let line: Promise<void> = Promise.resolve()

  /** Some wait for their schema or for the store, and are not overtaken. */
  async function append(body: string | Promise<string>, entry: Omit<LogEntry, 'body'>) {
    const before = line
    let pass = (): void => {}
    line = new Promise((resolve) => {
      pass = resolve
    })
    let stored: Promise<unknown>
    try {
      const [text, store] = await Promise.all([body, log.open(), before])
      stored = store.append(name, { ...entry, body: text })
    } finally {
      // Not before those in front, also if this one failed early.
      void before.then(pass)
    }
    await stored
  }

  function check(options: EntryOptions): void {
    const { id, key } = options
    if (id !== undefined) requireText(`id of a message for topic "${name}"`, id, 200)
    if (key !== undefined) requireText(`key of a message for topic "${name}"`, key, 200)
  }
  function entryOf(id: string, key: string | undefined, span: Span) {
    const trace = traceHeaders(span)
    const { version } = payloads
    const headers = {
      ...trace,
      ...(version === undefined ? {} : { [versionHeader]: version }),
    }
    const hasHeaders = trace !== undefined || version !== undefined
    return { id, ...(key === undefined ? {} : { key }), ...(hasHeaders ? { headers } : {}) }
  }

  return {
    async send(payload, options) {
      requireOptions('options', options)
      check(options ?? {})
      if (over.aborted) throw over.reason
      const { key, id = messageId(runtime) } = options ?? {}
      const body = payloads.encode(payload)
      const attributes = messageAttributes('send', name, id)
      await observer
        .span(`send ${name}`, { kind: 'producer', attributes }, (span) =>
          append(body, entryOf(id, key, span)),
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
      for (const one of messages) check(one)
      if (over.aborted) throw over.reason
      const bodies = await Promise.all(messages.map(({ payload }) => payloads.encode(payload)))
      const ids = messages.map(({ id }) => id ?? messageId(runtime))
      const attributes = messageAttributes('send', name, messages.length)
      await observer.span(`send ${name}`, { kind: 'producer', attributes }, async (span) => {
        const stored = messages.map(({ key }, index) =>
          append(bodies[index] ?? '', entryOf(ids[index] ?? '', key, span)),
        )
        const failed = (await Promise.allSettled(stored)).flatMap((result, index) =>
          result.status === 'rejected' ? [{ index, error: result.reason as unknown }] : [],
        )
        const [first] = failed
        if (first === undefined) return
        const isSure = failed.every(({ error }) => outcomeOf(error) !== 'unknown')
        if (isSure && failed.length === ids.length) throw first.error
        const which = failed.map(({ index }) => [index, ids[index] ?? ''] as const)
        throw perhapsSent(name, which, first.error)
      })
      observer.count('topicSent', labels, messages.length)
    },
  }
}

function perhapsSent(
  topic: string,
  which: readonly (readonly [index: number, id: string])[],
  cause: unknown,
): HoldfastError {
  const details = {
    topic,
    ids: which.map(([, id]) => id),
    indexes: which.map(([index]) => index),
  }
  return new OutcomeUnknownError(
    `${which.length} perhaps not sent to topic "${topic}"; send again with the same id: ${cause}`,
    { cause, details },
  )
}
