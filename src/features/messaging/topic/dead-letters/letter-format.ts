/**
 * The form of a topic's message in the queue of its group. Headers carry what has happened to it in its partition, and
 * `originals.ts` keeps what a queue does not accept.
 */

import { traceHeaders } from '../../../../core/observability/tracing/propagation.ts'
import { encryptedBodyBytesMax } from '../../../../core/ports/data/encryption.ts'
import type { LogEntry, StoredEntry } from '../../../../core/ports/log-store.ts'
import { parseValue, stringifyValue } from '../../../../core/values/json/text.ts'
import { idHeader } from '../../dispatch/consumed-queues.ts'
import type { DeadLetter } from '../../queue/dead-letters.ts'
import { versionHeader } from '../../queue/payloads.ts'
import type { EntryFailure } from '../types.ts'
import { type OutgoingLetter, turnHeader } from './letter-sender.ts'
import type { Original, OriginalStore } from './originals.ts'

/** Only the messages of a group's queue have it. */
export const reasonHeader = 'group-reason'
/** The attempts in the partition: 0 for a message that only follows another of its key. */
export const attemptsHeader = 'group-attempts'
/** Only if the message is to be retried: the delay that its error has asked for. */
export const retryHeader = 'group-retry'
/** The key of the message, which the letter may lack. */
const keyHeader = 'group-key'
const originalVersionHeader = 'group-version'
/** Holds the rest of the original message. See `originals.ts`. */
export const originalHeader = 'group-original'
/** The version of a dead letter whose body is truncated. */
const shortened = 'shortened'
const letterHeaders = new Set([
  reasonHeader,
  attemptsHeader,
  retryHeader,
  idHeader,
  turnHeader,
  versionHeader,
  keyHeader,
  originalVersionHeader,
  originalHeader,
])
const bodyLengthMax = 262_144
const traceLengthMax = 600
const followerReason = 'an earlier message of its key has failed'

export type Letter = Pick<DeadLetter, 'id' | 'key' | 'headers' | 'payload'>
type RestoredMessage = Omit<Letter, 'payload'> & { readonly body: string }

export const messageIdOf = ({ id, headers }: Pick<Letter, 'id' | 'headers'>): string =>
  headers[idHeader] ?? id

/** The message as it was in the topic. Handlers pass headers on, so those of the letter, with its stack trace, are left out. */
export async function restore(
  originalStore: OriginalStore,
  letter: Letter,
): Promise<RestoredMessage> {
  const { key, headers, payload } = letter
  const id = messageIdOf(letter)
  const reference = headers[originalHeader]
  const userHeaders = Object.fromEntries(
    Object.entries(headers).filter(([header]) => !letterHeaders.has(header)),
  )
  const original = reference === undefined ? {} : await originalStore.load(id, reference)
  const version = headers[originalVersionHeader]
  const hasVersion = version !== undefined && version !== shortened
  return {
    id,
    key: original.key ?? headers[keyHeader] ?? key,
    body: original.body ?? (original.isText ? String(payload) : stringifyPayload(payload)),
    headers: {
      ...userHeaders,
      ...(hasVersion && { [versionHeader]: version }),
      ...original.headers,
    },
  }
}

/** @param failure absent for a message that only follows another of its key. */
export async function toOutgoing(
  originalStore: OriginalStore,
  isEncrypted: boolean,
  entry: StoredEntry,
  failure?: EntryFailure,
): Promise<OutgoingLetter> {
  const { id, position } = entry
  const { reason = followerReason, attempts = 0, retryAfterMs } = failure ?? {}
  const { body, key, headers, original } = splitForQueue(entry, isEncrypted)
  const isWhole = Object.keys(original).length === 0
  const allHeaders = {
    ...(key !== undefined && { [keyHeader]: key }),
    ...headers,
    [reasonHeader]: reason,
    [attemptsHeader]: String(attempts),
    ...(retryAfterMs !== undefined && { [retryHeader]: String(retryAfterMs) }),
    ...(isWhole ? {} : { [originalHeader]: await originalStore.store(id, position, original) }),
  }
  const isPending = failure === undefined || retryAfterMs !== undefined
  return { id, key, body, headers: allHeaders, isPending }
}

/** Divides a message into what a queue accepts, with a body of JSON, and the rest. */
function splitForQueue({ key, headers = {}, body }: LogEntry, isEncrypted: boolean) {
  const { [versionHeader]: version, traceparent: _, tracestate: __, ...others } = headers
  const trace = traceHeaders(headers) ?? {}
  const parsed = reserialize(body)
  const json = parsed === undefined ? JSON.stringify(body) : body
  const fits = isEncrypted
    ? new TextEncoder().encode(json).length <= encryptedBodyBytesMax
    : json.length <= bodyLengthMax
  const keyFits = key !== undefined && key.length <= 200 && key.trim() !== ''
  const traceFits = Object.values(trace).join('').length <= traceLengthMax
  const hasMore = Object.keys(others).length > 0 || !traceFits || !fits
  const isExact = fits && (parsed === undefined || parsed === body)
  const original: Original = {
    ...(hasMore && { headers }),
    ...(key !== undefined && !keyFits && { key }),
    ...(isExact ? parsed === undefined && { isText: true } : { body }),
  }
  const form = fits ? version : shortened
  return {
    body: fits ? json : JSON.stringify(`${body.slice(0, 1_000)}…`),
    key: keyFits ? key : undefined,
    headers: {
      ...(traceFits && trace),
      ...(form !== undefined && { [originalVersionHeader]: form }),
    },
    original,
  }
}

const stringifyPayload = (payload: unknown): string =>
  stringifyValue('the payload', payload) as string

/** The body as it will be after a queue has parsed it. `undefined`: it is not JSON. */
function reserialize(body: string): string | undefined {
  try {
    return stringifyPayload(parseValue(body))
  } catch {
    return undefined
  }
}
