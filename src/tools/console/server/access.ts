/**
 * Access control for the standalone console, which can kill processes. It checks the host name, the origin and the token.
 *
 * Another site cannot reach the console through an operator's browser: unknown host names (DNS rebinding) and cross-origin
 * requests are rejected. Local programs are kept out only by a token, which is optional on loopback.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { isIP } from 'node:net'
import { ConfigurationError } from '../../../core/errors/errors.ts'

export interface AccessOptions {
  /** The address that is listened on. */
  readonly listensOn: string
  /** Names of this machine that browsers may use, beside `localhost` and its addresses. */
  readonly names?: readonly string[]
  /** At least 16 characters. Required beyond loopback; on loopback there is none by default. */
  readonly token?: string | undefined
}

type Request = Pick<IncomingMessage, 'method' | 'headers'>

export interface Access {
  readonly guard: 'loopback' | 'token'
  /** Checks the host and the origin, and responds with 403 if either is not allowed. */
  admits(request: Request, response: ServerResponse): boolean
  /** Like `admits`, but also checks the token, and responds with 401 if it is missing or wrong. */
  admitsOperator(request: Request, response: ServerResponse): boolean
  /** The cookie that an operator's browser gets in exchange for the token. */
  cookie(): string
}

const tokenLengthMin = 16

export function isLoopback(address: string): boolean {
  return address === 'localhost' || address === '::1' || /^127(\.\d{1,3}){3}$/.test(address)
}

/** @throws {ConfigurationError} a token is missing or too short */
export function createAccess({ listensOn, names = [], token }: AccessOptions): Access {
  const isLocal = isLoopback(listensOn)
  if (!isLocal && token === undefined) {
    throw new ConfigurationError(`a console on ${listensOn} can be reached by others: set a token`)
  }
  if (token !== undefined && token.length < tokenLengthMin) {
    throw new ConfigurationError(`the console's token has less than ${tokenLengthMin} characters`)
  }
  const allowedNames = new Set([listensOn, ...names].map((name) => name.toLowerCase()))
  const cookie = token === undefined ? undefined : deriveCookie(token)

  /** DNS rebinding works only on names, so names must be on the allowlist and IP addresses need not. */
  function isAllowedHost(host: string): boolean {
    const [, name = ''] = /^\[?([a-z0-9.:-]+?)\]?(?::\d+)?$/.exec(host) ?? []
    return isLoopback(name) || allowedNames.has(name) || (!isLocal && isIP(name) !== 0)
  }

  function findViolation({
    method,
    headers,
  }: Request): readonly [code: string, why: string] | undefined {
    const host = headers.host?.toLowerCase() ?? ''
    if (!isAllowedHost(host)) {
      return ['foreign-host', `"${host}" is not a name of this machine; add it with --names`]
    }
    const { origin } = headers
    if (origin !== undefined && !isSameHost(origin, host)) {
      return ['cross-origin', 'requests from other sites are refused']
    }
    const site = headers['sec-fetch-site']
    const isWrite = method !== 'GET' && method !== 'HEAD'
    if (isWrite && site !== undefined && site !== 'same-origin' && site !== 'none') {
      return ['cross-origin', 'changes from other sites are refused']
    }
    return undefined
  }

  function admits(request: Request, response: ServerResponse): boolean {
    const violation = findViolation(request)
    if (violation !== undefined) refuse(response, 403, ...violation)
    return violation === undefined
  }

  function isOperator({ headers }: Request): boolean {
    if (token === undefined || cookie === undefined) return true
    const { authorization = '', cookie: sent = '' } = headers
    if (authorization.startsWith('Bearer ')) return safeEqual(authorization.slice(7), token)
    return sent.split(';').some((part) => safeEqual(part.trim(), cookie))
  }

  return {
    guard: token === undefined ? 'loopback' : 'token',
    admits,
    admitsOperator(request, response) {
      if (!admits(request, response)) return false
      const isAuthorized = isOperator(request)
      if (!isAuthorized)
        refuse(response, 401, 'token-required', 'this needs the token of the console')
      return isAuthorized
    },
    cookie: () => `${cookie ?? 'holdfast='}; Path=/; HttpOnly; SameSite=Strict`,
  }
}

/** The cookie does not hold the token. Its name differs by token: all ports of a host share their cookies. */
function deriveCookie(token: string): string {
  const digest = createHmac('sha256', token).update('holdfast console').digest('hex')
  return `holdfast-${digest.slice(0, 8)}=${digest.slice(8)}`
}

/** Compares in constant time. */
function safeEqual(left: string, right: string): boolean {
  const [a, b] = [left, right].map((text) => createHmac('sha256', 'same').update(text).digest())
  return a !== undefined && b !== undefined && timingSafeEqual(a, b)
}

function isSameHost(origin: string, host: string): boolean {
  try {
    return new URL(origin).host === host
  } catch {
    return false
  }
}

function refuse(response: ServerResponse, status: number, code: string, message: string): void {
  response.writeHead(status, {
    'content-type': 'application/json; charset=utf-8',
    'cache-control': 'no-store',
  })
  response.end(JSON.stringify({ error: { code, message, outcome: 'not-applied' } }))
}
