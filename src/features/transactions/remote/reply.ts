/**
 * The one table that reads a callee's HTTP reply, for transactions and messages. It is pure.
 */
import {
  type HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type {
  BranchProgress,
  BranchResponse,
} from '../../../core/primitives/remote-branch/types.ts'
import { retryAfterMs } from '../../../core/runtime/http/retry-after.ts'
import type { HttpClientResponse } from '../../../core/runtime/network.ts'
import {
  bodyBytesMax,
  databaseHeader,
  encodeParameter,
  fromBody,
  outcomeHeader,
  refusalHeader,
  stateHeader,
  versionHeader,
} from './wire.ts'

export interface ReplyContext {
  readonly address: string
  readonly isMessage: boolean
  /** The option `inspectBody`. */
  readonly inspectsBody: boolean
  /** For a `Retry-After` that is a date. */
  readonly wallMs: number
  /** Removed from a message, because a callee may quote its request. */
  secrets(): readonly string[]
}

interface Body {
  readonly text: string
  readonly json: unknown
  /** Set if it is not JSON. */
  readonly plainText: string | undefined
}

const decoder = new TextDecoder()
/** For a body that is almost JSON: Python writes `NaN`, and PHP prints its warnings first. */
const verdictPattern = /"dtm_result"\s*:\s*"(FAILURE|ONGOING)"/
const resultName = /^dtm[_-]?result$/i
/** Not the content type, which Flask and Express also give to a plain "ok". */
const pagePattern = /^(?=<).{0,1024}?<(?:!doctype html|html)[\s>]/is
const deliveredStatuses = [201, 202, 204]
const rejectedStatuses = [400, 413, 415, 422]
const states: readonly BranchProgress[] = ['not-applied', 'applied', 'committed']
const retryAfterMinMs = 1_000

/** @returns an error, for the caller to throw, if the request has failed. */
export function readReply(
  reply: HttpClientResponse,
  context: ReplyContext,
): BranchResponse | HoldfastError {
  const { status, headers } = reply
  const failure = (detail: string) => toFailure(reply, context, detail)
  if ((reply.body?.length ?? 0) > bodyBytesMax)
    return failure(` and more than ${bodyBytesMax} bytes`)
  // A `branch` says everything with its status and headers, so its results are only data.
  const isBranch = headers[versionHeader] !== undefined
  const isSuccess = status === 200 || (context.isMessage && deliveredStatuses.includes(status))
  const isInspected = isSuccess && context.inspectsBody && !isBranch
  const body = parseBody(reply, isBranch)
  const [verdict, otherVerdict] = new Set(verdictsOf(body, isInspected))
  if (otherVerdict !== undefined) return failure(' and several values of dtm_result; expected one')
  if (status === 425 || verdict === 'ONGOING') {
    const state = states.find((one) => one === headers[stateHeader])
    return { status: 'ongoing', ...(state && { state }) }
  }
  if (status === 409 || verdict === 'FAILURE') {
    const { details } = Object(body.json)
    return {
      status: 'refused',
      reason: messageOf(body.json, body.plainText, context) || `${context.address} refused`,
      ...(details?.constructor === Object && { details }),
      ...(headers[refusalHeader] === 'final' && { isFinal: true }),
      ...(headers[refusalHeader] === 'in-doubt' && { isInDoubt: true }),
    }
  }
  if (!isSuccess) {
    const message = messageOf(body.json, undefined, context)
    return failure(message && `: ${message}`)
  }
  if (body.plainText && (headers['content-encoding'] ?? 'identity') !== 'identity')
    return failure(' and a compressed body; expected it to follow accept-encoding')
  if (isInspected && pagePattern.test(body.plainText ?? ''))
    return failure(' and an HTML page; check the URL, or set inspectBody to false if this is right')
  const databaseId = headers[databaseHeader]?.slice(0, 64)
  return { status: 'done', result: body.json, ...(databaseId && { databaseId }) }
}

function parseBody({ body }: HttpClientResponse, isBranch: boolean): Body {
  const text = decoder.decode(body)
  try {
    return { text, json: fromBody(text, isBranch) ?? undefined, plainText: undefined }
  } catch {
    return { text, json: undefined, plainText: text.trim() }
  }
}

function verdictsOf({ text, json, plainText }: Body, isInspected: boolean): unknown[] {
  if (plainText !== undefined) return [verdictPattern.exec(plainText)?.[1] ?? plainText]
  // In the text, as DTM does: a callee escapes these words where they are data.
  if (!isInspected || !/FAILURE|ONGOING/.test(text)) return [Object(json).dtm_result]
  if (typeof json === 'string') return [verdictPattern.exec(json)?.[1] ?? json]
  return outermostResults(json)
}

/** An envelope may hold the result. Whatever lies deeper than that is data, such as the results of earlier attempts. */
function outermostResults(json: unknown): unknown[] {
  for (let level = [json]; level.length > 0;) {
    const members = level.flatMap((value) =>
      typeof value === 'object' && value !== null ? Object.entries(value) : [],
    )
    const results = members.filter(([name, value]) => resultName.test(name) && value !== null)
    if (results.length > 0) return results.map(([, value]) => value)
    level = members.map(([, value]) => value)
  }
  return []
}

function toFailure(
  reply: HttpClientResponse,
  { address, wallMs }: ReplyContext,
  detail: string,
): HoldfastError {
  const { status, headers } = reply
  const message = `${address} responded with HTTP ${status}${detail}`
  const rejected = { details: { status, rejectedWith: status } }
  // Not `invalid`, because a deploy of the callee can make the same request succeed.
  if (status >= 400 && status < 500 && headers[outcomeHeader] === 'not-applied')
    return new UnavailableError(message, rejected)
  if (rejectedStatuses.includes(status)) return new OutcomeUnknownError(message, rejected)
  const isBusy = (status === 429 || status === 503) && headers['retry-after'] !== undefined
  const delay = isBusy && { retryAfterMs: Math.max(retryAfterMinMs, retryAfterMs(reply, wallMs)) }
  return new OutcomeUnknownError(message, { details: { status, ...delay } })
}

function messageOf(json: unknown, plainText: string | undefined, context: ReplyContext): string {
  const { detail, reason, message, error } = Object(json)
  const candidates: unknown[] = [detail, reason, message, error, json, plainText]
  let text = candidates.find((one) => typeof one === 'string') ?? ''
  for (const secret of context.secrets()) {
    if (secret.length < 4) continue
    text = text.replaceAll(secret, '***').replaceAll(encodeParameter(secret), '***')
  }
  return text.slice(0, 300).replace(/[\p{Cc}\p{Cs}]/gu, ' ')
}
