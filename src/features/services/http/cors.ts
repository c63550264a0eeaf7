/**
 * CORS, as the Fetch standard defines it: which pages of other origins may send requests and read the responses.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireList,
  requireObject,
  shownValue,
} from '../../../core/options/arguments.ts'
import { type OptionNames, optionNames } from '../../../core/options/option-names.ts'
import type {
  HttpExchange,
  HttpHeaders,
  ResponseHeaders,
} from '../../../core/runtime/http/exchange.ts'
import { type Problem, problem } from './problem.ts'

/** Which web pages of other origins may call a gateway's routes. */
export interface CorsOptions {
  /** 1 to 1_000 exact origins, such as `https://shop.example`, or `*` for all. */
  readonly origins: readonly string[]
  /**
   * Allows requests with cookies. It cannot be combined with `*`.
   * @defaultValue false
   */
  readonly credentials?: boolean
  /**
   * The methods that a preflight allows.
   * @defaultValue GET, HEAD, POST, PUT, PATCH and DELETE
   */
  readonly methods?: readonly string[]
  /**
   * The request headers that a preflight allows.
   * @defaultValue all that it asks for
   */
  readonly headers?: readonly string[]
  /**
   * Response headers that pages may read, in addition to `Retry-After`, `Idempotent-Replayed`, `holdfast-code` and
   * `holdfast-outcome`.
   * @defaultValue none
   */
  readonly exposeHeaders?: readonly string[]
  /**
   * How long a browser may cache a preflight. 0 to 86_400_000.
   * @defaultValue 600_000
   */
  readonly maxAgeMs?: number
}

export interface CorsPolicy {
  /** Gives the response its CORS headers, in place of those of an endpoint. */
  apply(exchange: HttpExchange): void
  /** The headers of the answer to a preflight, or why it is refused. */
  preflight(exchange: HttpExchange): { readonly allowed: HttpHeaders } | Problem
  /** Whether the page that sent this request may write. */
  admits(exchange: HttpExchange): boolean
}

export const corsNames: OptionNames = optionNames<CorsOptions>(
  {
    origins: true,
    credentials: true,
    methods: true,
    headers: true,
    exposeHeaders: true,
    maxAgeMs: true,
  },
  {
    origin: 'origins',
    allowedHeaders: 'headers',
    exposedHeaders: 'exposeHeaders',
    maxAge: 'maxAgeMs',
  },
)

const alwaysExposed = ['retry-after', 'idempotent-replayed', 'holdfast-code', 'holdfast-outcome']
const token = /^[\w!#$%&'*+.^`|~-]{1,100}$/
/** As browsers send it: in lower case and without a path. */
const originForm = /^(?:\*|[a-z][a-z\d+.-]{0,30}:\/\/[a-z\d_.:[\]-]{1,260})$/

/** @param subject `of the gateway "front"`. @throws {InvalidArgumentError} */
export function requireCors(subject: string, cors: CorsOptions | undefined): void {
  if (cors === undefined) return
  requireObject(`cors ${subject}`, cors)
  const { origins, credentials = false, maxAgeMs = 0 } = cors
  requireEach(`cors.origins ${subject}`, origins, originForm, 'https://shop.example, or *')
  requireBoolean(`cors.credentials ${subject}`, credentials)
  requireInteger(`cors.maxAgeMs ${subject}`, maxAgeMs, 0, 86_400_000)
  for (const field of ['methods', 'headers', 'exposeHeaders'] as const) {
    const list = cors[field]
    if (list !== undefined) requireEach(`cors.${field} ${subject}`, list, token, 'one name')
  }
  if (credentials && origins.includes('*')) {
    throw new InvalidArgumentError(
      `cors ${subject} has credentials and the origin *, so every site could act as a logged-in user; expected a list of origins`,
    )
  }
}

function requireEach(
  subject: string,
  list: readonly string[],
  form: RegExp,
  expected: string,
): void {
  requireList(subject, list, 1_000)
  for (const item of list) {
    if (typeof item === 'string' && form.test(item)) continue
    throw new InvalidArgumentError(`${subject} has ${shownValue(item)}; expected ${expected}`)
  }
}

export function isPreflight(exchange: HttpExchange): boolean {
  return (
    exchange.method === 'OPTIONS' &&
    exchange.header('origin') !== undefined &&
    exchange.header('access-control-request-method') !== undefined
  )
}

const refusal = (what: string): Problem =>
  problem(403, 'forbidden', 'not-applied', `CORS does not allow this ${what}.`)

export function corsPolicy(options: CorsOptions): CorsPolicy {
  const { credentials = false, exposeHeaders = [], maxAgeMs = 600_000 } = options
  const { methods: named = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'] } = options
  const methods = named.map((method) => method.toUpperCase())
  const headers = options.headers?.map((name) => name.toLowerCase())
  const origins = new Set(options.origins)
  const isOpen = origins.has('*')
  const exposed = [...alwaysExposed, ...exposeHeaders].join(', ')
  const allows = (list: readonly string[], name: string): boolean =>
    list.includes(name) || list.includes('*')

  /** The value of `Access-Control-Allow-Origin`. */
  function allowedOrigin(exchange: HttpExchange): string | undefined {
    if (isOpen) return '*'
    const origin = exchange.header('origin') ?? ''
    return origins.has(origin) ? origin : undefined
  }

  return {
    admits: (exchange) =>
      allowedOrigin(exchange) !== undefined &&
      (credentials || exchange.header('cookie') === undefined),
    apply: (exchange) =>
      exchange.filterResponse((original) => {
        const isPreflightResponse = isPreflight(exchange)
        const kept = Object.entries(original).filter(
          ([name]) => isPreflightResponse || !name.startsWith('access-control-'),
        )
        const result: ResponseHeaders = Object.fromEntries(kept)
        // Also without an Origin, or a cache would give that response to a page.
        if (!isOpen) result.vary = withOrigin(result.vary?.toString())
        const origin = allowedOrigin(exchange)
        if (origin === undefined) return result
        result['access-control-allow-origin'] = origin
        if (credentials) result['access-control-allow-credentials'] = 'true'
        if (!isPreflightResponse) result['access-control-expose-headers'] = exposed
        return result
      }),
    preflight(exchange) {
      const method = exchange.header('access-control-request-method') ?? ''
      const list = exchange.header('access-control-request-headers')?.toLowerCase() ?? ''
      const requested = list.split(',').flatMap((name) => name.trim() || [])
      if (allowedOrigin(exchange) === undefined) return refusal('origin')
      if (!token.test(method) || !allows(methods, method)) return refusal('method')
      if (!requested.every((name) => token.test(name) && allows(headers ?? ['*'], name)))
        return refusal('header')
      return {
        allowed: {
          'access-control-allow-methods': methods.includes('*') ? method : methods.join(', '),
          ...(requested.length > 0 && { 'access-control-allow-headers': requested.join(', ') }),
          'access-control-max-age': String(Math.floor(maxAgeMs / 1_000)),
          vary: 'Access-Control-Request-Method, Access-Control-Request-Headers',
        },
      }
    },
  }
}

function withOrigin(vary: string | undefined): string {
  if (!vary) return 'Origin'
  const names = vary.split(',').map((name) => name.trim().toLowerCase())
  return names.includes('origin') || names.includes('*') ? vary : `${vary}, Origin`
}
