/**
 * Webhook signatures after Standard Webhooks (standardwebhooks.com): HMAC-SHA256 over id, time and body, one for each
 * secret, so that secrets can change while both are in use.
 */

import { Webhook as Signer } from 'standardwebhooks'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { rejectRequest } from '../../../core/errors/rejected-request.ts'
import { requireList, requireObject } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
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
  /** The raw bytes, or an unread stream of them, which is read only up to the limit. */
  readonly body?: unknown
  readonly bodyUsed?: boolean
  /** Used if `body` is neither. It matches the signature only for UTF-8, with any byte order mark kept. */
  text?(): Promise<string>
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

const verifyNames = optionNames<Parameters<typeof verifyWebhook>[1]>({ secrets: true })

/**
 * Verifies the Standard Webhooks signature and timestamp of a received request.
 *
 * Retries, and replays within five minutes, pass too, so deduplicate by `id`.
 * @throws {InvalidArgumentError} none of the secrets signed it, its timestamp is off by more than five minutes, or its
 * body is over 16 MiB or nested too deeply. `problems()` answers 400, 401 or 413.
 *
 * @example
 * declare const request: Request
 * const { id, body } = await verifyWebhook(request, { secrets: [process.env.WEBHOOK_SECRET ?? ''] })
 */
export async function verifyWebhook(
  request: WebhookRequest,
  options: { readonly secrets: readonly string[] },
): Promise<ReceivedWebhook> {
  if (typeof request?.headers?.get !== 'function') throw notRequestError()
  requireObject('options', options, ['secrets'])
  requireKnownOptions('verifyWebhook()', options, verifyNames)
  const { secrets } = options
  requireSecrets('secrets', secrets)
  const headers = Object.fromEntries(
    headerNames.map((name) => [name, request.headers.get(name) ?? '']),
  )
  const missing = headerNames.find((name) => headers[name] === '')
  if (missing !== undefined) {
    const message = `the webhook failed verification: it has no header ${missing}`
    throw rejectRequest(400, new InvalidArgumentError(message))
  }
  const bytes = await readBytes(request)
  if (bytes === 'too-large' || bytes.length > bodyBytesMax) {
    const message = `the webhook was not verified: its body is over ${bodyBytesMax} bytes`
    throw rejectRequest(413, new InvalidArgumentError(message))
  }
  requireSignature(secrets, bytes, headers)
  const sentAt = new Date(Number(headers['webhook-timestamp']) * 1_000)
  return { id: headers['webhook-id'] ?? '', sentAt, body: parseBody(decode(bytes)) }
}

async function readBytes(request: WebhookRequest): Promise<Uint8Array | 'too-large'> {
  const { body, bodyUsed, headers } = request
  if (Number(headers.get('content-length')) > bodyBytesMax) return 'too-large'
  if (!bodyUsed && isUnreadStream(body)) return readBody(requestChunks(body), bodyBytesMax)
  // The server has read it, within its own limit.
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength)
  if (typeof request.text === 'function') return new TextEncoder().encode(await request.text())
  // A body parser leaves it unset for a request without a body.
  if ('body' in request && body === undefined) return new Uint8Array()
  throw notRequestError()
}

const isUnreadStream = (body: unknown): body is ReadableStream<Uint8Array> =>
  typeof Object(body).getReader === 'function' && !Object(body).locked

const notRequestError = (): InvalidArgumentError =>
  new InvalidArgumentError(
    'request is not a Request; expected an object with headers.get(), and text() or the raw bytes as body',
  )

function requireSignature(
  secrets: readonly string[],
  bytes: Uint8Array,
  headers: Record<string, string>,
): void {
  let failure: unknown
  for (const secret of secrets) {
    try {
      new Signer(secret).verify(bytes, headers, { jsonParse: false })
      return
    } catch (error) {
      failure = error
    }
  }
  const message = `the webhook failed verification: ${errorMessage(failure)}`
  throw rejectRequest(401, new InvalidArgumentError(message, { cause: failure }))
}

function decode(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes)
  } catch (cause) {
    const message = 'the body of the webhook is not UTF-8'
    throw rejectRequest(400, new InvalidArgumentError(message, { cause }))
  }
}

function parseBody(text: string): unknown {
  if (text === '') return undefined
  let body: unknown
  try {
    body = JSON.parse(text)
  } catch {
    return text // the signature covers any body, such as a form
  }
  try {
    // The payload is one level down, in `data`.
    requireJsonDepth('the body of the webhook', body, text, 1)
  } catch (error) {
    throw rejectRequest(400, error as HoldfastError)
  }
  return body
}
