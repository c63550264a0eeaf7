/**
 * OpenSearch client port: REST requests over the user's client, and what their failures mean.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../errors.ts'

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
  readonly method: 'GET' | 'POST' | 'PUT'
  readonly path: string
  readonly querystring?: string
  readonly body?: Record<string, unknown>
  /** Only writes of documents have it. */
  readonly bulkBody?: Record<string, unknown>[]
}

export type Send = <Answer>(request: RestRequest) => Promise<Answer>

export function opensearchRequests(client: OpensearchClient): Send {
  return async <Answer>(request: RestRequest) => {
    const isWrite = request.bulkBody !== undefined
    try {
      // The failure of a second attempt would say nothing about the first.
      const { body } = await client.transport.request(
        { ...request },
        isWrite ? { maxRetries: 0 } : {},
      )
      return body as Answer
    } catch (cause) {
      const { statusCode, meta } = Object(cause)
      // The error holds the connection and the request, and with them the `authorization` header.
      if (meta?.meta) meta.meta = { attempts: meta.meta.attempts }
      const message = errorMessage(cause)
      const options = { cause }
      const text = `OpenSearch: ${message}`
      if (statusCode === 401 || statusCode === 403) throw new ConfigurationError(text, options)
      if (statusCode === 400 || statusCode === 413) throw new InvalidArgumentError(text, options)
      if (statusCode === 429) throw new StoreBusyError(text, options)
      const mayStand = isWrite && !message.includes('ECONNREFUSED')
      throw mayStand ? new OutcomeUnknownError(text, options) : new UnavailableError(text, options)
    }
  }
}
