/**
 * Validates the arguments of a webhook, which may be untrusted: its URL, its id, and the allow list of private addresses.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireList, requireText, shownValue } from '../../../core/options/arguments.ts'
import { literalAddress, mayReach } from './public-address.ts'

const urlLengthMax = 2_048
const addressPattern = /^(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:]+\]):\d{1,5}$/

/**
 * Makes the checks that need no DNS lookup.
 * @throws {InvalidArgumentError}
 */
export function requireUrl(to: string, allow: readonly string[]): void {
  requireText('to', to, urlLengthMax)
  const url = URL.canParse(to) ? new URL(to) : undefined
  const isHttp = url?.protocol === 'https:' || url?.protocol === 'http:'
  if (url === undefined || !isHttp || url.username !== '' || url.password !== '') {
    // It is not quoted: its user information, path or query may be the receiver's secret.
    const fault = isHttp ? 'has a user name or password' : 'is not an HTTP URL'
    throw new InvalidArgumentError(
      `to ${fault}; expected an https: URL without a user name or password`,
    )
  }
  const address = literalAddress(url)
  const isPlain = url.protocol === 'http:' && allow.length === 0
  const isLocal = /(^|\.)localhost\.?$/.test(url.hostname)
  // The addresses of a host name are checked at each attempt.
  const isReachable = address === undefined || mayReach(url, address, allow)
  if (!isPlain && !isLocal && isReachable) return
  throw new InvalidArgumentError(
    `to points to ${url.host}, which is a private address or does not use https:; expected a public https: URL, or its address and port in \`allow\``,
  )
}

/**
 * The id is sent in a header, and full stops separate the signed fields.
 * @throws {InvalidArgumentError}
 */
export function requireWebhookId(id: string): void {
  requireText('id', id, 200)
  if (/^[!-~]+$/.test(id) && !id.includes('.')) return
  throw new InvalidArgumentError(
    `id is ${shownValue(id)}; expected visible ASCII without a full stop, because it is sent in a header`,
  )
}

/**
 * The name is a prefix of record keys, in which a slash is the separator.
 * @throws {InvalidArgumentError}
 */
export function requireKeyName(subject: string, name: string): void {
  requireText(subject, name, 100)
  if (!name.includes('/')) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(name)}; expected one without a slash`)
}

/** @throws {InvalidArgumentError} */
export function requireAllowed(subject: string, allow: readonly string[]): void {
  requireList(subject, allow, 100)
  for (const address of allow) {
    if (typeof address === 'string' && addressPattern.test(address)) continue
    throw new InvalidArgumentError(
      `${subject} has ${shownValue(address)}; expected an address and port, as 10.0.0.5:8080`,
    )
  }
}
