/**
 * A procedure that a gateway exposes. For every protocol, it authorizes the caller, validates the input and calls the service.
 *
 * The order in `call` matters: the origin and the token are checked before the input is validated, so that a caller without
 * access learns nothing about the schema. What the gateway refuses by itself is a `Rejected` with its response.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import { isTooDeep, nestingError } from '../../../core/values/nesting.ts'
import { accessControl } from '../access/access-control.ts'
import { forbiddenOrigin } from '../access/cross-site.ts'
import type { EndpointSource } from '../endpoint.ts'
import { originOf } from '../gateway/forwarding.ts'
import { identifyCaller, randomUuid } from '../http/caller.ts'
import { networkOf } from '../http/client-address.ts'
import { type Problem, problem, problemOf } from '../http/problem.ts'
import { isCustomCredential } from '../http/sender-headers.ts'
import { type Procedures, registeredName } from '../rpc/service.ts'
import { isStream, messageSchema } from '../rpc/streaming/stream-schema.ts'
import { type Client, client } from '../service/client.ts'
import { parseJsonInput } from './json-input.ts'
import { type JsonSchema, jsonSchemaOf } from './json-schema.ts'
import { accessOf, type EndpointProtocol, type ServiceRoute } from './service-route.ts'

export interface ExposedProcedure {
  readonly route: ServiceRoute
  readonly name: string
  readonly doors: readonly EndpointProtocol[]
  readonly timeoutMs: number
  /** `undefined` if it takes no input. */
  readonly input: JsonSchema | undefined
  /** For a stream, the schema of each item. */
  readonly output: JsonSchema
  readonly isStream: boolean
  /** Whether the service has a process. */
  isServed(): Promise<boolean>
  /** @param read gives the input, once the caller is admitted. */
  call(exchange: HttpExchange, read: () => unknown, limits: CallLimits): Promise<unknown>
}

export interface CallLimits {
  readonly signal: AbortSignal
  /** The timeout that the caller requested. */
  readonly timeoutMs?: number | undefined
}

/** The gateway itself has rejected the request. */
export class Rejected extends Error {
  readonly problem: Problem

  constructor(reason: Problem) {
    super(reason.body.detail)
    this.problem = reason
    rejections.add(this)
  }
}

/** `instanceof` throws for a revoked proxy. */
const rejections = new WeakSet<object>()

function isRejected(error: unknown): error is Rejected {
  return rejections.has(error as object)
}

export function toEndpointProblem(error: unknown): Problem {
  if (isRejected(error)) return error.problem
  // The service's own refusal names certificates, which must not be revealed to outside callers.
  const access = isHoldfastError(error) && error.code === 'refused' && error.details.access
  if (access === 'forbidden') return forbidden
  if (access === 'unauthenticated') return unauthenticated
  // The input has passed its schema here, so this may be about the output of a call that was applied.
  const isMismatch = isHoldfastError(error) && error.code === 'schema-mismatch'
  return problemOf(isMismatch ? new OutcomeUnknownError(error.message) : error)
}

const forbidden = problem(403, 'forbidden', 'not-applied', 'The caller may not do this.')
const noToken = problem(401, 'unauthenticated', 'not-applied', 'A valid bearer token is needed.')
const unauthenticated = {
  ...noToken,
  headers: { ...noToken.headers, 'www-authenticate': 'Bearer' },
}

/** @throws {Rejected} */
type Admit = (
  procedure: string,
  exchange: HttpExchange,
) => Promise<{ readonly caller: string; readonly authorization: string }>

/** @returns `undefined` if the route is public. */
export function createAuthorizer(
  node: HoldfastNode,
  route: ServiceRoute,
  proxyHops: number,
): Admit | undefined {
  const authorize = accessControl(node, accessOf(route))
  if (authorize === undefined) return undefined
  return async (procedure, exchange) => {
    const authorization = exchange.header('authorization') ?? ''
    const host = networkOf(originOf(exchange, proxyHops).address)
    const access = await authorize(procedure, { host }, authorization)
    if (access.status === 'allowed') return { caller: access.caller, authorization }
    throw new Rejected(access.status === 'forbidden' ? forbidden : unauthenticated)
  }
}

interface ClientPart {
  readonly methods?: Client<Procedures>
  readonly source?: EndpointSource & { isFollowed(): boolean; follow(): Promise<void> }
}

/** The first lists of clients whose watch a health check has started. */
const firstLists = new WeakMap<object, Promise<unknown>>()

/** A client watches its service only from its first call. A health check starts that watch, and waits briefly for a list. */
async function hasEndpoint(node: HoldfastNode, { source }: ClientPart = {}): Promise<boolean> {
  if (source === undefined) return false
  const isListed = (): boolean => source.endpoints().some(({ weight }) => weight > 0)
  if (!source.isFollowed()) {
    const listed = notifier(node.runtime.timers)
    const unsubscribe = source.subscribe(() => isListed() && listed.notify())
    firstLists.set(
      source,
      source
        .follow()
        .then(() => listed.wait({ timeoutMs: 500 }))
        .finally(unsubscribe),
    )
  }
  if (!isListed()) await firstLists.get(source)
  return isListed()
}

export function exposedProcedure(
  node: HoldfastNode,
  route: ServiceRoute & { readonly timeoutMs: number; readonly proxyHops: number },
  name: string,
  admit: Admit | undefined,
  onFailure: (exchange: HttpExchange, cause: unknown, status: number) => void,
): ExposedProcedure {
  const { service, doors: protocols = ['http'], timeoutMs } = route
  const { input, output } = service.procedures[name] ?? {}
  const origins = new Set([...(route.origins ?? []), ...(route.cors ? route.cors.origins : [])])
  /** The request headers that the route passes on to the service. */
  const listed = route.headers?.map((header) => header.toLowerCase()) ?? []
  const credentialNames = listed.filter(isCustomCredential).sort()
  // A process has one client of a service. If the program has defined it, its balancer and endpoints count.
  const findClient = () =>
    node.findPart('client', registeredName(service)) as ClientPart | undefined
  const method = (findClient()?.methods ?? client(node, service, { timeoutMs }))[name]
  if (method === undefined) {
    throw new ConfigurationError(`the client of "${service.name}" in this process lacks "${name}"`)
  }
  /** On a public route, what separates this caller's idempotency keys from those of others. A random UUID needs no credentials for that. */
  function publicScope(exchange: HttpExchange, key: string): readonly string[] | undefined {
    const { address } = originOf(exchange, route.proxyHops)
    const { scope } = identifyCaller((name) => exchange.header(name), key, address)
    if (scope === undefined) return undefined
    const names = randomUuid.test(key) ? [] : credentialNames
    const credentials = names.flatMap((name) => exchange.header(name) ?? [])
    // A list, so that it cannot equal the name of a verified caller.
    return [scope, ...credentials]
  }
  function reportBug(error: unknown): void {
    node.observer.event('callFailed', {
      service: service.name,
      procedure: name,
      ...errorFields(error),
    })
  }
  async function keyOf(value: unknown, headers: Readonly<Record<string, string>>) {
    try {
      return await route.key?.(value, { procedure: name, headers })
    } catch (error) {
      if (isRefusal(error)) throw error
      reportBug(error)
      throw new Rejected(problem(500, 'internal', 'not-applied'))
    }
  }
  /** Reports a failure that is not the caller's fault, and throws it again. */
  function fail(exchange: HttpExchange, error: unknown): never {
    // The caller gets only a 500 for these, and no service has reported them.
    if (!isRejected(error) && !isHoldfastError(error)) reportBug(error)
    const { status } = toEndpointProblem(error)
    if (status >= 500 && !exchange.isOver) onFailure(exchange, error, status)
    throw error
  }
  async function* reported(exchange: HttpExchange, items: unknown): AsyncIterable<unknown> {
    try {
      yield* items as AsyncIterable<unknown>
    } catch (error) {
      fail(exchange, error)
    }
  }
  const call: ExposedProcedure['call'] = async (
    exchange,
    read,
    { signal, timeoutMs: requestedMs = timeoutMs },
  ) => {
    // Browsers send `Origin` with every POST, also after DNS rebinding.
    const origin = exchange.header('origin')
    if (origin !== undefined && !origins.has(origin) && !origins.has('*'))
      throw new Rejected(forbiddenOrigin)
    const admitted = admit && (await admit(name, exchange))
    const key = exchange.header('idempotency-key')
    if (key !== undefined) requireText('Idempotency-Key', key, 200)
    const sent = await read()
    if (isTooDeep(sent)) throw new Rejected(problemOf(nestingError(`input of ${name}`)))
    const value = await parseJsonInput(input, sent, `input of ${name}`).catch((error: unknown) => {
      throw new Rejected(problemOf(error))
    })
    const headers: Record<string, string> = {}
    for (const header of listed) {
      const text = exchange.header(header)
      if (text !== undefined) headers[header] = text
    }
    if (admitted) headers.authorization = admitted.authorization
    const callKey = route.key && (await keyOf(value, headers))
    return method(value, {
      signal,
      timeoutMs: Math.max(1, Math.min(timeoutMs, Math.floor(requestedMs))),
      ...(key !== undefined && {
        id: deriveCallId([key, admitted?.caller ?? publicScope(exchange, key)]),
      }),
      ...((admitted || listed.length > 0) && { headers }),
      ...(callKey !== undefined && { key: callKey }),
    })
  }
  return {
    route,
    name,
    doors: protocols,
    timeoutMs,
    input: input && jsonSchemaOf(input, 'input'),
    output: jsonSchemaOf(messageSchema(output), 'output'),
    isStream: isStream(output),
    isServed: () =>
      hasEndpoint(node, findClient()).catch((error: unknown) => {
        node.observer.event('endpointsLost', { service: service.name, ...errorFields(error) })
        return false
      }),
    call: (exchange, read, limits) =>
      call(exchange, read, limits).then(
        (result) => (isStream(output) ? reported(exchange, result) : result),
        (error: unknown) => fail(exchange, error),
      ),
  }
}

/** A hash, so that a client cannot forge the call id of another caller or of a service. */
function deriveCallId(parts: readonly unknown[]): string {
  return `door-${sha256Hex(JSON.stringify(parts))}`
}
