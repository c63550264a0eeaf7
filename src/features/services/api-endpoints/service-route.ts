/**
 * A service route: the procedures that a gateway exposes to clients without Holdfast. The option `doors` lists its protocols.
 * A procedure that no route names cannot be called, and appears in no API description.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireList,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import type { Limiter } from '../../../core/resilience/limiter/limiter.ts'
import { type AccessOptions, requireAccess } from '../access/access-control.ts'
import type { Allow } from '../access/allow-list.ts'
import type { BearerTokens } from '../access/bearer-tokens.ts'
import type { CorsOptions } from '../http/cors.ts'
import { type Procedures, requireService, type Service } from '../rpc/service.ts'
import { isStream } from '../rpc/streaming/stream-schema.ts'

export type EndpointProtocol = 'http' | 'connect' | 'grpc'

/** A gateway route that exposes procedures of a service over HTTP, Connect or gRPC. */
export interface ServiceRoute {
  /** The definition that `service()` returned. */
  readonly service: Service<Procedures>
  /**
   * The 1 to 1_000 procedures to expose. Outputs may be streams; inputs may not. A procedure without an input schema
   * gets no input.
   */
  readonly procedures: readonly string[]
  /**
   * The protocols to serve. `connect` and `grpc` need the packages `@connectrpc/connect` and `@bufbuild/protobuf`.
   * @defaultValue `['http']`
   */
  readonly doors?: readonly EndpointProtocol[]
  /**
   * Up to 100 names of request headers or gRPC metadata. The handler gets them in `call.headers`, with names in lower case.
   * Together they may have 8 KiB.
   * @defaultValue none
   */
  readonly headers?: readonly string[]
  /**
   * Returns the `key` of a call, from its validated input or the listed `headers`. Ordered procedures need one, and
   * balancers and rollouts use it. 1 to 200 characters.
   * @defaultValue none
   */
  key?(
    input: unknown,
    call: { readonly procedure: string; readonly headers: Readonly<Record<string, string>> },
  ): string | undefined
  /**
   * Requires a bearer token, and forwards it to the service.
   * @defaultValue none: the route is public, and calls have the permissions of the gateway
   */
  readonly tokens?: BearerTokens
  /**
   * The permitted callers of each procedure: `token:SUBJECT`, `token:*` or `scope:SCOPE`. It needs `tokens`.
   * @defaultValue with `tokens`, every call is denied
   */
  readonly allow?: Allow<Procedures>
  /**
   * The exact origins of web pages that may call, such as `https://shop.example`, or `*` for all. It sends no CORS headers.
   * @defaultValue none
   */
  readonly origins?: readonly string[]
  /**
   * CORS, which a page of another origin needs. Its origins may call.
   * @defaultValue the gateway's `cors`
   */
  readonly cors?: CorsOptions | false
  /**
   * The deadline of a call with all its attempts, or of a whole stream. gRPC and Connect callers may ask for less. 1 to
   * 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
  /**
   * A rate limiter, keyed by client address (the /64 network for IPv6). Excess calls get 429.
   * @defaultValue none
   */
  readonly limiter?: Limiter
}

export function accessOf({ service, procedures, allow, tokens }: ServiceRoute): AccessOptions {
  return { service: service.name, procedures, allow, tokens, hasCertificates: false }
}

/** @throws {InvalidArgumentError} */
export function requireServiceRoute(subject: string, route: ServiceRoute): void {
  const { service, procedures, doors: protocols = ['http'], origins } = route
  requireService(service)
  requireList(`procedures of ${subject}`, procedures, 1_000)
  for (const name of procedures) {
    requireOneOf(`a procedure of ${subject}`, name, Object.keys(service.procedures))
    if (!isStream(service.procedures[name]?.input)) continue
    throw new InvalidArgumentError(`"${name}" of ${subject} takes a stream; expected one input`)
  }
  requireAccess(accessOf(route))
  if (route.key !== undefined) requireFunction(`key of ${subject}`, route.key)
  const { headers = [] } = route
  if (!Array.isArray(headers) || headers.length > 0)
    requireList(`headers of ${subject}`, headers, 100)
  for (const header of headers) {
    requireText(`one of the headers of ${subject}`, header, 200)
    if (/^[a-z\d][\w.-]*$/i.test(header)) continue
    throw new InvalidArgumentError(
      `one of the headers of ${subject} is "${header}"; expected a name such as x-tenant`,
    )
  }
  requireList(`\`doors\` of ${subject}`, protocols, 3)
  for (const protocol of protocols)
    requireOneOf(`a protocol in \`doors\` of ${subject}`, protocol, ['http', 'connect', 'grpc'])
  if (origins !== undefined) requireList(`origins of ${subject}`, origins, 1_000)
  for (const origin of origins ?? []) requireText(`an origin of ${subject}`, origin, 300)
}
