/**
 * Downloads an issuer's JWK Set, from a given URL or by OpenID Connect Discovery 1.0.
 *
 * It uses `fetch` and real time, not `Runtime`: a verifier is made without a node, and does not run in the simulator.
 */

import {
  ConfigurationError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireText, shownValue } from '../../../core/options/arguments.ts'
import { readBody } from '../../../core/runtime/http/bounded-body.ts'
import { isLoopback } from '../../../core/runtime/tls/credentials.ts'

const bodyBytesMax = 1_048_576

export interface KeyLocation {
  readonly issuer: string
  /** Without it, the URL is discovered. */
  readonly url: string | undefined
  readonly timeoutMs: number
  /** `false` allows `http:` beyond loopback. */
  readonly tls: boolean
}

/** The message does not show the text, which may hold a password. @throws {InvalidArgumentError} */
export function requireKeyUrl(subject: string, text: string, tls: boolean, otherwise = ''): void {
  requireText(subject, text, 2_000)
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (!url || !/^https?:$/.test(url.protocol) || url.username + url.password !== '') {
    throw new InvalidArgumentError(
      `${subject} is not a usable URL; expected https://… without a user or password${otherwise}`,
    )
  }
  if (!tls || url.protocol === 'https:' || isLoopback(`${url.hostname}:80`)) return
  throw new InvalidArgumentError(
    `${subject} does not use TLS, so anyone on its network path could forge tokens; expected https://…, or tls: false in a network that you trust`,
  )
}

/** Discovery is repeated with each download, so a changed `jwks_uri` is followed. */
export async function downloadKeySet({
  issuer,
  url,
  timeoutMs,
  tls,
}: KeyLocation): Promise<unknown> {
  const signal = AbortSignal.timeout(timeoutMs)
  return getJson(url ?? (await discoverUrl(issuer, tls, signal)), signal)
}

async function discoverUrl(issuer: string, tls: boolean, signal: AbortSignal): Promise<string> {
  const location = `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`
  const { issuer: named, jwks_uri: url } = Object(await getJson(location, signal))
  if (named !== issuer) {
    throw new ConfigurationError(
      `${location} names the issuer ${typeof named === 'string' ? JSON.stringify(named.slice(0, 200)) : shownValue(named)}; expected exactly "${issuer}", the issuer of jwks()`,
    )
  }
  const isSecure = new URL(location).protocol === 'https:'
  requireKeyUrl(`jwks_uri in ${location}`, url, tls && !isSecure)
  if (isSecure && new URL(url).protocol !== 'https:') {
    throw new ConfigurationError(`jwks_uri in ${location} does not use TLS; expected https://…`)
  }
  return url
}

/** Follows no redirect, which could lead away from TLS or from the issuer. */
async function getJson(url: string, signal: AbortSignal): Promise<unknown> {
  try {
    const headers = { accept: 'application/json, application/jwk-set+json' }
    const response = await fetch(url, { headers, signal, redirect: 'manual' })
    if (response.status !== 200) {
      await response.body?.cancel()
      throw new Error(`the status is ${response.status}; expected 200`)
    }
    return JSON.parse(await boundedText(response))
  } catch (cause) {
    const { origin, pathname } = new URL(url)
    throw new UnavailableError(`could not read JSON from ${origin}${pathname}`, { cause })
  }
}

async function boundedText({ body }: Response): Promise<string> {
  const bytes = await readBody(body ?? [], bodyBytesMax)
  if (bytes === 'too-large') throw new Error(`the body has more than ${bodyBytesMax} bytes`)
  return new TextDecoder().decode(bytes)
}
