/**
 * OpenSearch client port: REST requests over the user's client, and what their failures mean.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { DeadlineExceededError, UnavailableError } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { scheduleTimeout } from '../../core/runtime/sleep.ts'
import { noResponseError, responseError } from './errors.ts'

/** The part of the client used here. */
export interface OpensearchClient {
  readonly transport: {
    request(
      request: RestRequest,
      options: { maxRetries?: number },
    ): PromiseLike<{ readonly body: unknown }>
  }
}

export interface RestRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  readonly path: string
  readonly querystring?: string
  readonly body?: Record<string, unknown>
  /** Only writes of documents have it. */
  readonly bulkBody?: Record<string, unknown>[]
}

export type Send = <Reply>(request: RestRequest) => Promise<Reply>

const notSent = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|^connect E|certificate/
/** The client takes the next node after a failure. */
const connectAttemptsMax = 4

export function opensearchRequests(client: OpensearchClient, timers: Timers): Send {
  // The client's own timeout is for silence before the first byte of each attempt. Twice that leaves room for a second node.
  const { requestTimeout } = client.transport as { readonly requestTimeout?: unknown }
  const timeoutMs =
    2 * (Number(requestTimeout) > 0 ? Math.min(Number(requestTimeout), 1e9) : 30_000)

  return <Reply>(request: RestRequest) => {
    const isWrite = request.bulkBody !== undefined
    let call: ReturnType<OpensearchClient['transport']['request']> & { abort?(): unknown }

    async function attempt(number: number): Promise<Reply> {
      try {
        // The failure of a second attempt would say nothing about the first.
        call = client.transport.request({ ...request }, isWrite ? { maxRetries: 0 } : {})
        return (await call).body as Reply
      } catch (cause) {
        const { statusCode, meta, name } = Object(cause)
        // The error holds the connection and the request, and with them the `authorization` header.
        if (meta?.meta) meta.meta = { attempts: meta.meta.attempts }
        if (statusCode >= 300) {
          throw responseError(
            { status: statusCode, error: meta?.body?.error ?? meta?.body, cause },
            isWrite,
          )
        }
        const message = errorMessage(cause)
        if (name !== 'NoLivingConnectionsError' && !notSent.test(message))
          throw noResponseError(cause, isWrite)
        if (isWrite && number < connectAttemptsMax) return attempt(number + 1)
        throw new UnavailableError(`OpenSearch could not be reached: ${message}`, { cause })
      }
    }

    return new Promise<Reply>((resolve, reject) => {
      const timer = scheduleTimeout(timers, timeoutMs, () => {
        const message = `OpenSearch did not answer within ${timeoutMs} ms`
        reject(new DeadlineExceededError(isWrite ? 'unknown' : 'not-applied', message))
        call?.abort?.()
      })
      attempt(1)
        .finally(() => timer.cancel())
        .then(resolve, reject)
    })
  }
}
