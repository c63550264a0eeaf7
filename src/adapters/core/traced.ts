/**
 * The server span of a request over `node:http`. It is no step: the handler must be called from within the span, or it
 * would not inherit its context.
 */
import { httpServerSpan } from '../../observability/tracing/conventions.ts'
import { requireNode } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { closed, type NodeRequest, type NodeResponse } from './node-exchange.ts'

interface RoutedRequest extends NodeRequest {
  readonly protocol?: string
  /** Express's: the pattern within its router. The path at which that is mounted may hold ids, so it is left out. */
  readonly route?: { readonly path: unknown }
  /** Fastify's. */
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
      return closed(raw).then(() => ({
        status: raw.headersSent ? raw.statusCode : undefined,
        route: request.routeOptions?.url ?? request.route?.path?.toString(),
      }))
    })
  }
}
