/**
 * Request and reply for publishes and acknowledgements. The client's own `request` makes a random token, a timer, several
 * promises and by default two stack traces for each call. Here all calls share one subscription and one timer.
 */
import type { Timer } from '../../core/runtime/clock.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import {
  type NatsConnection,
  type NatsMessage,
  type NatsSubscription,
  responseTimeoutMs,
  type WireHeaders,
} from './connection.ts'
import { requestError } from './errors.ts'

export interface Replies {
  /** Sends synchronously. */
  request(
    subject: string,
    data: string | Uint8Array,
    headers: WireHeaders | undefined,
  ): Promise<NatsMessage>
  /** The server has refused one message to this subject. */
  refused(subject: string, error: Error): void
  /** Rejects all pending requests. */
  fail(cause: unknown): void
  close(): Promise<void>
}

interface PendingRequest {
  readonly subject: string
  readonly deadlineMs: number
  resolve(reply: NatsMessage): void
  reject(error: Error): void
}

const noResponders = 503
const closeWithinMs = 1_000

export function natsReplies(
  connection: NatsConnection,
  { clock, timers }: Runtime,
  inbox: string,
): Replies {
  /** In the order of their deadlines. */
  const pending = new Map<number, PendingRequest>()
  const idle = notifier(timers)
  let tokens = 0
  let subscription: NatsSubscription | undefined
  let timer: Timer | undefined

  function take(token: number): PendingRequest | undefined {
    const request = pending.get(token)
    pending.delete(token)
    if (pending.size === 0) {
      timer?.cancel()
      timer = undefined
      idle.notify()
    }
    return request
  }

  function reject(token: number, cause: unknown): void {
    const request = take(token)
    request?.reject(requestError(request.subject, cause, true))
  }

  function fail(cause: unknown): void {
    for (const token of pending.keys()) reject(token, cause)
  }

  function expire(): void {
    for (const [token, { deadlineMs }] of pending) {
      const leftMs = deadlineMs - clock.monotonicMs()
      if (leftMs > 0) {
        timer = timers.schedule(leftMs, expire)
        return
      }
      reject(token, new Error('timeout'))
    }
  }

  function unsubscribe(cause: unknown): void {
    subscription?.unsubscribe()
    subscription = undefined
    fail(cause)
  }

  function callback(error: Error | null, reply: NatsMessage): undefined {
    if (error) return void unsubscribe(error)
    const token = Number(
      (reply as NatsMessage & { subject: string }).subject.slice(inbox.length + 1),
    )
    if (reply.headers?.code === noResponders) reject(token, new Error('no responders'))
    else take(token)?.resolve(reply)
  }

  return {
    fail,
    async close() {
      idle.clear()
      if (pending.size > 0) await idle.wait({ timeoutMs: closeWithinMs })
      unsubscribe(new Error('the driver was closed'))
    },
    refused(subject, error) {
      for (const [token, request] of pending) {
        if (request.subject === subject) return take(token)?.reject(error)
      }
    },
    request: (subject, data, headers) =>
      new Promise((resolve, failed) => {
        const token = tokens++
        pending.set(token, {
          subject,
          deadlineMs: clock.monotonicMs() + responseTimeoutMs,
          resolve,
          reject: failed,
        })
        timer ??= timers.schedule(responseTimeoutMs, expire)
        try {
          subscription ??= connection.subscribe(`${inbox}.*`, { callback })
          // Every client takes bytes here too. `Buffer.from` uses a pool, where the client would allocate.
          const bytes = typeof data === 'string' ? Buffer.from(data) : data
          const options = { reply: `${inbox}.${token}`, headers }
          connection.publish(subject, bytes as unknown as string, options)
        } catch (cause) {
          reject(token, cause)
        }
      }),
  }
}
