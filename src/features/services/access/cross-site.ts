/**
 * Protection against cross-site request forgery, WebSocket hijacking and DNS rebinding, by the headers that browsers set
 * and pages cannot change. A request without them comes from no page, and has no cookies of another user.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireList, shownValue } from '../../../core/options/arguments.ts'
import { type Problem, problem } from '../http/problem.ts'

export const forbiddenOrigin: Problem = problem(
  403,
  'forbidden',
  'not-applied',
  'Pages of this origin may not call.',
)

/** @throws {InvalidArgumentError} */
export function requireOrigins(subject: string, origins: readonly string[] | undefined): void {
  if (origins === undefined) return
  requireList(`origins of ${subject}`, origins, 1_000)
  for (const origin of origins) {
    if (typeof origin === 'string' && /^(\*|[a-z-]{1,30}:\/\/[^/*\s]{1,260})$/.test(origin))
      continue
    throw new InvalidArgumentError(
      `an origin of ${subject} is ${shownValue(origin)}; expected https://shop.example, or *`,
    )
  }
}

/** Whether this is a write or a WebSocket from a page of another origin that is not in `origins`. */
export function isForged(
  request: { readonly method: string; header(name: string): string | undefined },
  host: string | undefined,
  origins: readonly string[] | undefined,
): boolean {
  const origin = request.header('origin')
  if (origin === undefined || origins?.includes(origin) || origins?.includes('*')) return false
  // Browsers hide the responses to cross-origin reads.
  const isRead = /^(GET|HEAD|OPTIONS)$/.test(request.method)
  if (isRead && request.header('upgrade') === undefined) return false
  const site = request.header('sec-fetch-site')
  if (site !== undefined) return site !== 'same-origin' && site !== 'none'
  return host === undefined || origin.split('://')[1] !== host
}

/** Whether the host is safe from DNS rebinding: an IP address, `localhost`, or a name without a dot. */
export function isLocalName(host: string): boolean {
  return !host.includes('.') || host.endsWith('.localhost') || /^[\d.]+$/.test(host)
}
