/**
 * A service route: the procedures of a service that a gateway opens to clients without Holdfast. A door is one protocol
 * by which they come in. What no route names cannot be called and appears in no description.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireList, requireOneOf, requireText } from '../../ports/arguments.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import { type AccessOptions, requireAccess } from '../access/access-control.ts'
import type { Allow } from '../access/allow-list.ts'
import type { BearerTokens } from '../access/bearer-tokens.ts'
import { type Procedures, requireService, type Service } from '../rpc/service.ts'
import { isStream } from '../rpc/streaming/stream-schema.ts'

export type Door = 'http' | 'connect' | 'grpc'

export interface ServiceRoute {
  readonly service: Service<Procedures>
  /** Their output may be a stream; their input may not. One without an input schema gets no input. */
  readonly procedures: readonly string[]
  /** Default `['http']`. The others need the packages `@connectrpc/connect` and `@bufbuild/protobuf`. */
  readonly doors?: readonly Door[]
  /** Callers need a token, which goes on to the service. Without this, everybody may call, with the gateway's rights. */
  readonly tokens?: BearerTokens
  /** Who may call what: `token:SUBJECT`, `token:*` or `scope:SCOPE`. With `tokens` the default is nobody. */
  readonly allow?: Allow<Procedures>
  /** The web pages that may call, served by this gateway: `https://shop.example`. Default: none. */
  readonly origins?: readonly string[]
  /** For a call with all its attempts, or a whole stream. Callers may ask for less. 1 to 3_600_000, default 30_000. */
  readonly timeoutMs?: number
  /** Each call takes one under the address of its client (of IPv6, the network), or gets 429. */
  readonly limiter?: Limiter
}

export function accessOf({ service, procedures, allow, tokens }: ServiceRoute): AccessOptions {
  return { service: service.name, procedures, allow, tokens, hasCertificates: false }
}

/** @throws {InvalidArgumentError} */
export function requireServiceRoute(subject: string, route: ServiceRoute): void {
  const { service, procedures, doors = ['http'], origins } = route
  requireService(service)
  requireList(`procedures of ${subject}`, procedures, 1_000)
  for (const name of procedures) {
    requireOneOf(`a procedure of ${subject}`, name, Object.keys(service.procedures))
    if (!isStream(service.procedures[name]?.input)) continue
    throw new InvalidArgumentError(`"${name}" of ${subject} takes a stream; expected one input`)
  }
  requireAccess(accessOf(route))
  requireList(`doors of ${subject}`, doors, 3)
  for (const door of doors) requireOneOf(`a door of ${subject}`, door, ['http', 'connect', 'grpc'])
  if (origins !== undefined) requireList(`origins of ${subject}`, origins, 1_000)
  for (const origin of origins ?? []) requireText(`an origin of ${subject}`, origin, 300)
}
