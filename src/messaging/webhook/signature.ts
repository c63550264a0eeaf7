/**
 * Webhook signatures after Standard Webhooks (standardwebhooks.com): HMAC-SHA256 over id, time and body, one for each
 * secret, so that secrets can change while both are in use.
 */

import { Webhook as Signer } from 'standardwebhooks'
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../errors.ts'
import { requireList, requireObject } from '../../ports/arguments.ts'

export interface ReceivedWebhook {
  /** The same in every attempt. Deduplicate by it, for example with an inbox. */
  readonly id: string
  /** When this attempt was signed. */
  readonly sentAt: Date
  /** From a `webhook()` of Holdfast: `{ type, version, timestamp, data }`. A body that is not JSON is given as text. */
  readonly body: unknown
}

/** A `Request`, or the part of it that is needed. */
export interface WebhookRequest {
  readonly headers: Pick<Headers, 'get'>
  /** The raw body. A server that parses bodies must keep the original text. */
  text(): Promise<string>
}

const secretsMax = 10
/** 24 to 64 bytes in base64. */
const secretPattern = /^(whsec_)?[A-Za-z\d+/]{32,86}={0,2}$/

/** Never shows a secret. @throws {InvalidArgumentError} */
export function requireSecrets(subject: string, secrets: readonly string[]): void {
  if (!Array.isArray(secrets))
    throw new InvalidArgumentError(`${subject} are not a list; expected 1 to ${secretsMax} secrets`)
  requireList(subject, secrets, secretsMax)
  for (const [index, secret] of secrets.entries()) {
    if (typeof secret === 'string' && secretPattern.test(secret) && isBase64(secret)) continue
    throw new InvalidArgumentError(
      `${subject} have no valid secret at index ${index}; expected whsec_ and 24 to 64 random bytes in base64`,
    )
  }
}

function isBase64(secret: string): boolean {
  try {
    return new Signer(secret) !== undefined
  } catch {
    return false
  }
}

export function signedHeaders(
  secrets: readonly string[],
  id: string,
  wallMs: number,
  body: string,
): Readonly<Record<string, string>> {
  const at = new Date(wallMs)
  return {
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(wallMs / 1_000)),
    'webhook-signature': secrets.map((secret) => new Signer(secret).sign(id, at, body)).join(' '),
  }
}

/**
 * Verifies the Standard Webhooks signature and timestamp of a received request.
 *
 * Retries, and replays within five minutes, pass too, so deduplicate by `id`.
 * @throws {InvalidArgumentError} none of the secrets signed it, or its timestamp is off by more than five minutes. Answer
 * 400 or 401.
 *
 * @example
 * declare const request: Request
 * const { id, body } = await verifyWebhook(request, { secrets: [process.env.WEBHOOK_SECRET ?? ''] })
 */
export async function verifyWebhook(
  request: WebhookRequest,
  options: { readonly secrets: readonly string[] },
): Promise<ReceivedWebhook> {
  if (typeof request?.headers?.get !== 'function' || typeof request.text !== 'function') {
    throw new InvalidArgumentError(
      'request is not a Request; expected an object with headers.get() and text()',
    )
  }
  requireObject('options', options, ['secrets'])
  const { secrets } = options
  requireSecrets('secrets', secrets)
  const headers = Object.fromEntries(
    ['webhook-id', 'webhook-timestamp', 'webhook-signature'].map((name) => [
      name,
      request.headers.get(name) ?? '',
    ]),
  )
  const text = await request.text()
  let failure: unknown
  for (const secret of secrets) {
    try {
      new Signer(secret).verify(text, headers, { jsonParse: false })
      const sentAt = new Date(Number(headers['webhook-timestamp']) * 1_000)
      return { id: headers['webhook-id'] ?? '', sentAt, body: parseBody(text) }
    } catch (error) {
      failure = error
    }
  }
  throw new InvalidArgumentError(`the webhook failed verification: ${errorMessage(failure)}`, {
    cause: failure,
  })
}

function parseBody(text: string): unknown {
  if (text === '') return undefined
  try {
    return JSON.parse(text)
  } catch {
    return text // the signature covers any body, such as a form
  }
}
