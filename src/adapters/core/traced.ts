/**
 * The server span of a request over `node:http`. It cannot be a step, because the handler must be called inside the span to
 * inherit its context.
 */
import { httpServerSpan } from '../../core/observability/tracing/conventions.ts'
import { requireNode } from '../../core/options/arguments.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { type NodeRequest, type NodeResponse, waitForClose } from './node-exchange.ts'

interface RoutedRequest extends NodeRequest {
  readonly protocol?: string
  /** The route pattern within an Express router. The mount path may contain ids, so it is left out. */
  readonly route?: { readonly path: unknown }
  /** The route pattern in Fastify. */
  readonly routeOptions?: { readonly url?: string | undefined }
}

export function tracedMiddleware(
  node: HoldfastNode,
): (request: RoutedRequest, response: NodeResponse, next: () => void) => void {
  requireNode(node)
  return (request, response, next) => {
    const raw = 'raw' in response ? response.raw : response
    const served = {
      method: request.method ?? 'GET',
      target: request.originalUrl ?? request.url ?? '/',
      isSecure: request.protocol === 'https',
      header: (name: string) => request.headers[name]?.toString(),
    }
    void httpServerSpan(node.observer, served, () => {
      next()
      return waitForClose(raw).then(() => ({
        status: raw.headersSent ? raw.statusCode : undefined,
        route: request.routeOptions?.url ?? request.route?.path?.toString(),
      }))
    })
  }
}
