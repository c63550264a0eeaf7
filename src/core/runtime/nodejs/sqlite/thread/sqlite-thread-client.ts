/**
 * The client of the SQLite thread. It numbers requests and limits how many are pending. If the thread dies, a write that was
 * sent may have been committed, so it fails with an unknown outcome. The next request starts a new thread.
 *
 * The thread keeps the process alive only while a request is pending.
 *
 * A request is in `pending` from its call until its reply. It is also in `outbox` until the end of the tick, when all of them
 * are posted together. The death of a thread fails only those that have left the outbox, and the others go to its successor.
 */

import type { Worker } from 'node:worker_threads'
import { errorMessage } from '../../../../errors/describe-error.ts'
import {
  type HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../errors/errors.ts'
import { topicSubscribers } from '../../../notifier.ts'
import type { SqlBatch, SqlOutcome } from '../../../sql.ts'
import { requireBatch, requireTopic } from '../../../sqlite/sql-limits.ts'
import { decodeReplies, requestEncoder, type Wire } from './encoding.ts'
import {
  decodeError,
  type Reply,
  type Request,
  type WireError,
  type WorkerSettings,
} from './messages.ts'
import { endThread, type StartThread } from './sqlite-thread.ts'

export interface SqliteThreadClient {
  open(
    migrations: readonly string[],
    busyMs: number,
    hasExternalCheckpoints?: boolean,
  ): Promise<void>
  run(batch: SqlBatch, busyMs: number): Promise<SqlOutcome>
  listen(topic: string, wake: () => void): () => void
  close(): Promise<void>
}

/** The limits for one file in one process. */
const waitingBatchesMax: number = 10_000
const waitingBytesMax: number = 67_108_864

/** The id of the request that reopens the file in a new thread. No caller awaits its reply. */
const reopenId = 0

interface PendingRequest {
  readonly kind: Request['kind']
  readonly batch?: SqlBatch
  readonly sizeBytes: number
  resolve(outcome: SqlOutcome | undefined): void
  reject(error: HoldfastError): void
}

/** Reports events that belong to no request, such as the death of the thread. */
export type EventReporter = (event: string, fields: Readonly<Record<string, unknown>>) => void

export function sqliteThreadClient(
  settings: Omit<WorkerSettings, 'gate'>,
  start: StartThread,
  notice: EventReporter = () => {},
): SqliteThreadClient {
  const pending = new Map<number, PendingRequest>()
  const listeners = topicListeners(sendTopics)
  let thread: Worker | undefined
  /** Replaced with each thread, because a new thread has cached no SQL. */
  let encode = requestEncoder()
  let outbox: Request[] = []
  let nextId = 1
  let waitingBytes = 0
  /** How the file was opened, to open it again in a new thread. */
  let openOptions: Omit<Request & { readonly kind: 'open' }, 'kind' | 'id'> | undefined
  let closing: Promise<void> | undefined

  function send(request: Request): void {
    outbox.push(request)
    // The first request of a turn schedules one message for all.
    if (outbox.length > 1) return
    queueMicrotask(() => {
      const requests = outbox
      outbox = []
      post(requests)
    })
  }

  function post(requests: readonly Request[]): void {
    const worker = ensureThread()
    for (const wire of encode(requests)) {
      if (typeof wire === 'object' && 'copied' in wire) postCopied(worker, wire.copied)
      else worker.postMessage(wire)
    }
  }

  function postCopied(worker: Worker, requests: readonly Request[]): void {
    try {
      worker.postMessage({ copied: requests } satisfies Wire<Request>)
    } catch (cause) {
      // One request cannot be cloned, perhaps for a detached buffer. Send them separately so that only it fails.
      if (requests.length > 1) {
        for (const request of requests) postCopied(worker, [request])
        return
      }
      const [request] = requests
      if (!request || !('id' in request)) return
      const error = new InvalidArgumentError(`the batch cannot be copied: ${errorMessage(cause)}`)
      settle(request.id)?.reject(error)
    }
  }

  function ensureThread(): Worker {
    if (thread) return thread
    const started = start(settings)
    thread = started
    encode = requestEncoder()
    started.on('message', (wire: Wire<Reply>) => decodeReplies(wire).forEach(receive))
    // An uncaught error ends the thread. `exit` follows, and rejects the pending requests.
    let reason = 'it ended'
    started.on('error', (error) => {
      reason = errorMessage(error)
    })
    started.on('exit', () => onThreadExit(started, reason))
    if (pending.size === 0) started.unref()
    if (openOptions) postCopied(started, reopenRequests(openOptions))
    return started
  }

  /** Restores the open file and the topics in a replacement thread. */
  function reopenRequests(options: NonNullable<typeof openOptions>): readonly Request[] {
    const { topics } = listeners
    const open: Request = { kind: 'open', id: reopenId, ...options }
    return topics.length > 0 ? [open, { kind: 'listen', topics }] : [open]
  }

  function onThreadExit(worker: Worker, reason: string): void {
    if (thread !== worker) return
    thread = undefined
    // The thread has exited after a normal close.
    if (closing !== undefined && pending.size === 0) return
    const message = `the thread that owns "${settings.path}" died: ${reason}`
    notice('sqlThreadDied', { path: settings.path, reason })
    rejectSent(({ kind, batch }) =>
      kind === 'run' && batch?.mode !== 'read'
        ? new OutcomeUnknownError(message)
        : new UnavailableError(message),
    )
  }

  function rejectSent(toError: (entry: PendingRequest) => HoldfastError): void {
    const unsent = new Set(outbox.map((request) => ('id' in request ? request.id : reopenId)))
    for (const [id, entry] of pending) {
      if (!unsent.has(id)) settle(id)?.reject(toError(entry))
    }
  }

  /** A replacement thread could not open the file, so it has applied nothing. The next request tries again. */
  function abandon(error: WireError): void {
    const failedThread = thread
    thread = undefined
    rejectSent(() => decodeError(error))
    if (failedThread) endThread(failedThread)
  }

  function settle(id: number): PendingRequest | undefined {
    const entry = pending.get(id)
    if (!entry) return undefined
    pending.delete(id)
    waitingBytes -= entry.sizeBytes
    if (pending.size === 0) thread?.unref()
    return entry
  }

  function receive(reply: Reply): void {
    if (reply.kind === 'hinted') {
      listeners.wake(reply.topics)
      return
    }
    if (reply.kind === 'noted') {
      notice(reply.event, { path: settings.path, reason: reply.reason })
      return
    }
    const entry = settle(reply.id)
    if (reply.kind === 'failed') {
      entry?.reject(decodeError(reply.error))
      if (reply.id === reopenId) abandon(reply.error)
      return
    }
    entry?.resolve(reply.outcome)
    const hints = reply.outcome?.refusedAt === undefined ? entry?.batch?.hints : undefined
    if (hints && entry?.batch?.mode !== 'read') listeners.wake(hints)
  }

  function call(
    createRequest: (id: number) => Request,
    sizeBytes = 0,
    batch?: SqlBatch,
  ): Promise<SqlOutcome | undefined> {
    return new Promise((resolve, reject) => {
      const id = nextId++
      const request = createRequest(id)
      const entry = { kind: request.kind, sizeBytes, resolve, reject }
      pending.set(id, batch ? { ...entry, batch } : entry)
      waitingBytes += sizeBytes
      if (pending.size === 1) thread?.ref()
      send(request)
    })
  }

  function sendTopics(): void {
    if (!closing) send({ kind: 'listen', topics: listeners.topics })
  }

  async function close(): Promise<void> {
    if (!thread && outbox.length === 0) return
    const worker = ensureThread()
    const exited = new Promise<void>((resolve) => worker.once('exit', () => resolve()))
    await call((id) => ({ kind: 'close', id })).catch(() => {})
    thread = undefined
    worker.ref() // keep the process alive until the thread exits
    await exited
  }

  return {
    async open(migrations, busyMs, isExternal) {
      const options = {
        migrations,
        busyMs,
        hasExternalCheckpoints: isExternal || openOptions?.hasExternalCheckpoints,
      }
      await call((id) => ({ kind: 'open', id, ...options }))
      openOptions = options
    },
    async run(batch, busyMs) {
      const sizeBytes = requireBatch(batch)
      if (pending.size >= waitingBatchesMax || waitingBytes + sizeBytes > waitingBytesMax) {
        throw new LimitExceededError(
          `${pending.size} batches of ${waitingBytes} bytes wait for "${settings.path}"; ` +
            `at most ${waitingBatchesMax} of ${waitingBytesMax} bytes may`,
          { details: { batches: pending.size, bytes: waitingBytes } },
        )
      }
      const outcome = await call((id) => ({ kind: 'run', id, batch, busyMs }), sizeBytes, batch)
      return outcome ?? { results: [] }
    },
    listen: listeners.listen,
    close() {
      closing ??= close()
      return closing
    },
  }
}

// The listeners of this process, by topic.

/** The limit for one file in one process. */
const topicsMax: number = 10_000

interface TopicListeners {
  readonly topics: readonly string[]
  /**
   * @returns a function that stops listening.
   * @throws {LimitExceededError} too many topics.
   */
  listen(topic: string, wake: () => void): () => void
  wake(topics: readonly string[]): void
}

function topicListeners(onTopicsChanged: () => void): TopicListeners {
  const listeners = topicSubscribers(onTopicsChanged)
  return {
    get topics() {
      return listeners.topics
    },
    listen(topic, listener) {
      requireTopic(topic)
      if (!listeners.has(topic) && listeners.size >= topicsMax) {
        throw new LimitExceededError(`${topicsMax} topics are listened to already`)
      }
      return listeners.add(topic, () => {
        try {
          listener()
        } catch (error) {
          // A listener must not throw. It is reported as uncaught, but the others are woken.
          queueMicrotask(() => {
            throw error
          })
        }
      })
    },
    wake(topics) {
      for (const topic of topics) listeners.notify(topic)
    },
  }
}
