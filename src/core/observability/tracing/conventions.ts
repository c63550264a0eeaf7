/**
 * Semantic conventions: the names that OpenTelemetry gives to spans and their attributes, so that other tools understand
 * ours. No payload, header or query string becomes an attribute.
 * https://opentelemetry.io/docs/specs/semconv/
 */
import { describeError } from '../../errors/describe-error.ts'
import { isHoldfastError, isRefusal } from '../../errors/errors.ts'
import type { Fields, Observer, Span, SpanOptions } from '../observer.ts'

/** @param idOrCount the id of one message, or the size of a batch. */
export function messageAttributes(
  operation: 'create' | 'send' | 'process',
  destination: string,
  idOrCount: string | number,
  delivery?: { readonly attempt: number; readonly group: string | undefined },
): Fields {
  return {
    'messaging.system': 'holdfast',
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.destination.name': destination,
    'messaging.message.id': typeof idOrCount === 'string' ? idOrCount : undefined,
    'messaging.batch.message_count': typeof idOrCount === 'number' ? idOrCount : undefined,
    'messaging.consumer.group.name': delivery?.group,
    'holdfast.attempt': delivery?.attempt,
  }
}

/** @param method `inventory/reserve`. */
export function rpcAttributes(method: string, id: string, attempt?: number): Fields {
  return {
    'rpc.system.name': 'holdfast',
    'rpc.method': method,
    'holdfast.call.id': id,
    'holdfast.attempt': attempt,
  }
}

/**
 * @returns `undefined` for a refusal, which is a normal result. Only a consumer's refusal is a failure, because it
 * dead-letters the message.
 */
export function errorTypeOf(error: unknown, { kind }: SpanOptions): string | undefined {
  if (isRefusal(error) && kind !== 'consumer') return undefined
  if (isHoldfastError(error)) return error.code
  return describeError(error).name ?? '_OTHER'
}

export interface ServedRequest {
  readonly method: string
  /** Path and query. */
  readonly target: string
  readonly isSecure: boolean
  header(name: string): string | undefined
}

export interface ServedResponse {
  /** `undefined`: the client left before the response began. */
  readonly status: number | undefined
  /** The pattern, `/orders/:id`. */
  readonly route: string | undefined
}

const knownMethod = /^(?:GET|POST|PUT|DELETE|HEAD|PATCH|OPTIONS|CONNECT|TRACE|QUERY)$/

/** Runs `serve` as the server span of an HTTP request. */
export function httpServerSpan(
  observer: Pick<Observer, 'span'>,
  request: ServedRequest,
  serve: (span: Span) => Promise<ServedResponse>,
): Promise<void> {
  const { method, target, isSecure } = request
  const name = knownMethod.test(method) ? method : 'HTTP'
  const queryAt = target.indexOf('?')
  const options: SpanOptions = {
    kind: 'server',
    attributes: {
      'http.request.method': name === method ? method : '_OTHER',
      'url.scheme': isSecure ? 'https' : 'http',
      'url.path': target.slice(0, queryAt < 0 ? 256 : Math.min(256, queryAt)),
    },
    parent: request.header('traceparent'),
    tracestate: request.header('tracestate'),
  }
  return observer.span(name, options, (span) =>
    serve(span).then(({ status, route }) => {
      if (route !== undefined) {
        span.rename?.(`${name} ${route}`)
        span.set('http.route', route)
      }
      if (status === undefined) return span.set('holdfast.client_left', true)
      span.set('http.response.status_code', status)
      if (status >= 500) span.set('error.type', String(status))
    }),
  )
}
