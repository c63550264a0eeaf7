/**
 * `ask`: stores a request in a run's journal, and waits for the entry with its reply. The callers that wait for one run share one
 * reader of that journal.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { HoldfastError, isHoldfastError, outcomeOf } from '../../../../core/errors/errors.ts'
import {
  hasEnded,
  type JournalEntry,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { abortedWaitError } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { type Notifier, notifier } from '../../../../core/runtime/notifier.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { toJobError } from '../../core/values.ts'
import { type ReplyEntry, type RequestEntry, replyKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import { restoreError } from '../replay/stored-error.ts'
import { requireSamePayload } from './message-digest.ts'
import { appendMessage, notRunningError } from './messages.ts'
import { readHistory } from './view.ts'

/** An entry at its position. If it is no longer there, the run has continued as new. */
interface Anchor {
  readonly at: number
  readonly entry: JournalEntry
}

/** The reply, or the history of a run that has stopped without one. */
type ReplyResult = { readonly reply: JournalEntry } | { readonly history: History }

interface Waiter {
  readonly key: string
  resolve(result: ReplyResult): void
  reject(error: unknown): void
}

export type SendRequest = (
  id: string,
  request: JournalEntry,
  requestId: string,
  signal: AbortSignal | undefined,
  onStored?: () => void,
) => Promise<unknown>

const backoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const
/** A read that overlaps `continueAsNew` can miss a reply, so the whole journal is read again at doubling intervals from this one. */
const rereadMs = 5_000

export function createRequestSender(client: JobClient): SendRequest {
  const readers = new Map<string, ReplyReader>()

  function waitForReply(
    id: string,
    key: string,
    from?: Anchor,
    signal?: AbortSignal,
  ): Promise<ReplyResult> {
    const reader: ReplyReader =
      readers.get(id) ??
      new ReplyReader(client, id, () => readers.get(id) === reader && readers.delete(id))
    readers.set(id, reader)
    return reader.wait(key, from, signal)
  }

  async function send(...[id, request, requestId, signal, onStored]: Parameters<SendRequest>) {
    if (signal?.aborted) throw abortedWaitError(signal)
    const key = request.key as string
    const details = { id, requestId }
    const throwUnknown = (cause: unknown): never => {
      throw unansweredError(cause, details)
    }
    const written = await appendMessage(client, id, request).catch((error: unknown) => {
      if (outcomeOf(error) !== 'unknown') throw error
      return throwUnknown(error)
    })
    onStored?.()
    if (written.outcome === 'absent') throw notRunningError(client, id, 'unknown', 'request')
    const from =
      written.outcome === 'applied' ? { at: written.entries - 1, entry: request } : undefined
    // A run that refuses requests may still hold this one, from an earlier call with its id.
    const isStored =
      written.outcome !== 'refused' || (await client.journal(id)).some((entry) => entry.key === key)
    if (!isStored) throw notRunningError(client, id, written.status, 'request')
    if (written.outcome === 'refused') await requireSamePayload(client, id, request)
    const result = await waitForReply(id, replyKey(key), from, signal)
      .then((found) =>
        'reply' in found ? (client.values.decodeEntry(id, found.reply) as ReplyEntry) : found,
      )
      .catch(throwUnknown)
    if ('history' in result) throw noReplyError(client, result.history, key, details)
    return result
  }

  return async (id, request, requestId, signal, onStored) => {
    let reply = await send(id, request, requestId, signal, onStored)
    // A `resume` has withdrawn the unread request. Its key is used up, so it is sent again under the next.
    for (let number = 2; reply.isWithdrawn; number++) {
      const key = request.key?.replace('request:', `request:try${number}:`)
      const entry = client.values.decodeEntry(id, request) as RequestEntry
      reply = await send(
        id,
        client.values.encodeEntry(id, 'a request', entry, key),
        requestId,
        signal,
      )
    }
    const { value, error } = reply
    if (error === undefined) return value
    if (error.outcome !== 'unknown' || error.isLateRefusal) throw restoreError(error)
    throw new HoldfastError('no-reply', 'unknown', error.message, { details: { id, requestId } })
  }
}

export function unansweredError(
  cause: unknown,
  details: { readonly id: string; readonly requestId: string },
): HoldfastError {
  const code = isHoldfastError(cause) && cause.code === 'cancelled' ? cause.code : undefined
  const message = `the request may have been handled; ask again with the id "${details.requestId}": ${errorMessage(cause)}`
  return new HoldfastError(code ?? 'outcome-unknown', 'unknown', message, { cause, details })
}

/** The replies that precede a `resume`. The callers of unread requests may have been told that these had no effect. */
export function withdrawRequests(client: JobClient, id: string, history: History): JournalEntry[] {
  const unread = [...history.messages.values()].filter(
    ({ kind, isRead }) => kind === 'request' && !isRead,
  )
  const reply: ReplyEntry = {
    type: 'reply',
    error: toJobError(unreadRequestError(client, { id }), 'not-applied'),
    isWithdrawn: true,
    atMs: Math.floor(client.options.node.runtime.clock.wallMs()),
  }
  return unread.map(({ at }) =>
    client.values.encodeEntry(id, 'a reply', reply, replyKey(history.stored[at]?.key as string)),
  )
}

function unreadRequestError(
  { subject }: JobClient,
  details: { readonly id: string },
): HoldfastError {
  const message = `run "${details.id}" of ${subject} has stopped without reading the request`
  return new HoldfastError('not-running', 'not-applied', message, { details })
}

function noReplyError(
  client: JobClient,
  history: History,
  key: string,
  details: { readonly id: string },
): HoldfastError {
  const message = history.messages.get(history.stored.findIndex((entry) => entry.key === key))
  return message?.isRead === false
    ? unreadRequestError(client, details)
    : new HoldfastError(
        'no-reply',
        'unknown',
        `run "${details.id}" of ${client.subject} has left no reply`,
        { details },
      )
}

/**
 * Waits for the replies of one run, with two loops: `#watch` follows the run's status, and `#readReplies` reads the journal after each
 * change. It reads only from the earliest anchor on, and from the start if the anchors show that the journal was rewritten. It closes
 * when its last waiter has left, or when the run has ended.
 */
class ReplyReader {
  readonly #client: JobClient
  readonly #id: string
  readonly #waiters = new Map<string, Set<Waiter>>()
  readonly #closed = new AbortController()
  readonly #changed: Notifier
  readonly #onClose: () => void
  /** The next read starts at the earliest of these. `undefined` stands for the start of the journal. */
  #anchors: (Anchor | undefined)[] = []
  #status: StoredStatus | undefined
  /** The run may have been cancelled or have failed since its history was read. */
  #mayHaveStopped = false

  constructor(client: JobClient, id: string, onClose: () => void) {
    const { tasks, timers } = client.options.node.runtime
    this.#client = client
    this.#id = id
    this.#onClose = onClose
    this.#changed = notifier(timers)
    const both = () => Promise.all([this.#watch(), this.#readReplies()])
    tasks.spawn(`replies of ${client.subject}`, async () => {
      await both().catch((error: unknown) => this.#close({ error }))
    })
  }

  wait(
    key: string,
    from: Anchor | undefined,
    signal: AbortSignal | undefined,
  ): Promise<ReplyResult> {
    let abort = (): void => {}
    return new Promise<ReplyResult>((resolve, reject) => {
      const waiter = { key, resolve, reject }
      const waiters = this.#waiters.get(key) ?? new Set()
      this.#waiters.set(key, waiters.add(waiter))
      this.#anchors.push(from)
      this.#mayHaveStopped = true
      this.#changed.notify()
      abort = () => {
        reject(abortedWaitError(signal as AbortSignal))
        if (waiters.delete(waiter) && waiters.size === 0) this.#waiters.delete(key)
        if (this.#waiters.size === 0) this.#close()
      }
      if (signal?.aborted) abort()
      else signal?.addEventListener('abort', abort, { once: true })
    }).finally(() => signal?.removeEventListener('abort', abort))
  }

  async #watch(): Promise<void> {
    for await (const { status } of this.#client.changes(this.#id, {
      signal: this.#closed.signal,
    })) {
      this.#mayHaveStopped ||= status !== this.#status
      this.#status = status
      // A later caller may ask a new run with this id.
      if (hasEnded(status)) this.#onClose()
      this.#changed.notify()
    }
  }

  async #readReplies(): Promise<void> {
    const { node } = this.#client.options
    const { signal } = this.#closed
    const health = trackOutage(node, {
      task: `waiting for a reply of ${this.#client.subject}`,
      signal,
    })
    const isFinal = (error: unknown): boolean => outcomeOf(error) === 'invalid'
    const retry = { outage: health, signal, backoff, stream: 'workflow-replies', isFinal }
    const fromMs = node.runtime.clock.monotonicMs()
    for (let rereadAfterMs = rereadMs; !signal.aborted;) {
      this.#changed.clear()
      const waitedMs = node.runtime.clock.monotonicMs() - fromMs
      if (waitedMs >= rereadAfterMs) {
        rereadAfterMs = Math.min(2 * waitedMs, waitedMs + 10 * rereadMs)
        this.#anchors.push(undefined)
      }
      await retryUntilDone(node.runtime, retry, () => this.#read())
      if (this.#waiters.size === 0) this.#close()
      else await this.#changed.wait({ signal })
    }
  }

  async #read(): Promise<void> {
    if (this.#status !== undefined && hasEnded(this.#status)) {
      const history = await readHistory(this.#client, this.#id)
      const { status = 'completed' } = (await this.#client.getStored(this.#id)) ?? {}
      this.#deliver(history.stored)
      this.#close(hasEnded(status) ? { history } : { error: new Error('the run was replaced') })
      return
    }
    if (this.#mayHaveStopped && (this.#status === 'compensating' || this.#status === 'parked'))
      await this.#refuseUnread()
    const anchors = [...this.#anchors]
    const awaited = [...this.#waiters.keys()]
    let after = anchors.reduce((least, anchor) => Math.min(least, anchor?.at ?? 0), Infinity)
    let entries = await this.#client.journal(this.#id, after)
    const isInPlace = (anchor: Anchor | undefined): boolean => {
      const current = entries[(anchor?.at ?? 0) - after]
      return current?.value === anchor?.entry.value && current?.key === anchor?.entry.key
    }
    if (after > 0 && !anchors.every(isInPlace)) {
      after = 0
      entries = await this.#client.journal(this.#id)
    }
    const entry = entries.at(-1)
    // The last entry read replaces the anchors that this read has covered. Those that were added meanwhile stay.
    this.#anchors.splice(0, anchors.length, entry && { at: after + entries.length - 1, entry })
    this.#deliver(entries)
    if (after > 0 || this.#findLostRequests(awaited, entries).length === 0) return
    // Read again, because the pages of one read can overlap a continuation.
    const history = await readHistory(this.#client, this.#id)
    this.#deliver(history.stored)
    for (const key of this.#findLostRequests(awaited, history.stored))
      this.#resolve(key, { history })
  }

  /** Returns the awaited keys whose request has left the journal, because the run was replaced or has dropped an old reply. */
  #findLostRequests(awaited: readonly string[], journal: readonly JournalEntry[]): string[] {
    const stored = new Set(journal.map(({ key }) => key && replyKey(key)))
    return awaited.filter((key) => this.#waiters.has(key) && !stored.has(key))
  }

  /** A run that has stopped reads no more requests, but may take long to end. */
  async #refuseUnread(): Promise<void> {
    this.#mayHaveStopped = false
    const history = await readHistory(this.#client, this.#id).catch((error: unknown) => {
      this.#mayHaveStopped = true
      throw error
    })
    for (const { at, isRead } of history.stop === undefined ? [] : history.messages.values()) {
      if (!isRead) this.#resolve(replyKey(history.stored[at]?.key ?? ''), { history })
    }
  }

  #resolve(key: string, result: ReplyResult): void {
    for (const { resolve } of this.#waiters.get(key) ?? []) resolve(result)
    this.#waiters.delete(key)
  }

  #deliver(entries: readonly JournalEntry[]): void {
    for (const reply of entries) this.#resolve(reply.key ?? '', { reply })
  }

  /** @param end settles the remaining waiters. */
  #close(end?: { readonly history: History } | { readonly error: unknown }): void {
    if (this.#closed.signal.aborted) return
    this.#closed.abort()
    this.#onClose()
    for (const waiter of [...this.#waiters.values()].flatMap((waiters) => [...waiters])) {
      if (end !== undefined && 'history' in end) waiter.resolve(end)
      else waiter.reject(end?.error)
    }
  }
}
