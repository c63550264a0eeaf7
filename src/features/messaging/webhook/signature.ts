/**
 * Webhook signatures after Standard Webhooks (standardwebhooks.com): HMAC-SHA256 over id, time and body, one for each
 * secret, so that secrets can change while both are in use.
 */

import { Webhook as Signer } from 'standardwebhooks'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireList, requireObject } from '../../../core/options/arguments.ts'
import { readBody, requestChunks } from '../../../core/runtime/http/bounded-body.ts'
import { requireJsonDepth } from '../../../core/values/nesting.ts'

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
  /** If it is an unread stream, it is read in place of `text`, and only up to the limit. */
  readonly body?: unknown
  readonly bodyUsed?: boolean
  /** The raw body. A server that parses bodies must keep the original text. */
  text(): Promise<string>
}

const secretsMax = 10
const bodyBytesMax = 16 * 1_048_576
const headerNames = ['webhook-id', 'webhook-timestamp', 'webhook-signature']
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
 * @throws {InvalidArgumentError} none of the secrets signed it, its timestamp is off by more than five minutes, or its
 * body is over 16 MiB or nested too deeply. Answer 400 or 401.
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
    headerNames.map((name) => [name, request.headers.get(name) ?? '']),
  )
  const missing = headerNames.find((name) => headers[name] === '')
  if (missing !== undefined)
    throw new InvalidArgumentError(`the webhook failed verification: it has no header ${missing}`)
  const text = await readText(request)
  requireSignature(secrets, text, headers)
  const sentAt = new Date(Number(headers['webhook-timestamp']) * 1_000)
  return { id: headers['webhook-id'] ?? '', sentAt, body: parseBody(text) }
}

async function readText(request: WebhookRequest): Promise<string> {
  const contentLength = request.headers.get('content-length')
  if (Number(contentLength) > bodyBytesMax) throw tooLargeError()
  if (request.bodyUsed || !isUnreadStream(request.body)) {
    // The server has read it, within its own limit.
    const text = await request.text()
    if (text.length > bodyBytesMax) throw tooLargeError()
    return text
  }
  const bytes = await readBody(requestChunks(request.body), bodyBytesMax)
  if (bytes === 'too-large') throw tooLargeError()
  return new TextDecoder().decode(bytes)
}

const isUnreadStream = (body: unknown): body is ReadableStream<Uint8Array> =>
  typeof Object(body).getReader === 'function' && !Object(body).locked

const tooLargeError = (): InvalidArgumentError =>
  new InvalidArgumentError(`the webhook was not verified: its body is over ${bodyBytesMax} bytes`)

function requireSignature(
  secrets: readonly string[],
  text: string,
  headers: Record<string, string>,
): void {
  let failure: unknown
  for (const secret of secrets) {
    try {
      new Signer(secret).verify(text, headers, { jsonParse: false })
      return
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
  let body: unknown
  try {
    body = JSON.parse(text)
  } catch {
    return text // the signature covers any body, such as a form
  }
  // The payload is one level down, in `data`.
  requireJsonDepth('the body of the webhook', body, text, 1)
  return body
}
