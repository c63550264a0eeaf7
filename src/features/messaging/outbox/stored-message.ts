/**
 * A message that is stored now and sent later, by an outbox or as a transactional message.
 */

import { CorruptDataError, SchemaMismatchError } from '../../../core/errors/errors.ts'
import {
  childSpanOptions,
  creationContext,
  type TraceHeaders,
} from '../../../core/observability/tracing/propagation.ts'
import { requireLength, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames } from '../../../core/options/option-names.ts'
import { encryptedBodyBytesMax, requireEncryptable } from '../../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { joinTypes, splitTypes } from '../../../core/values/json/text.ts'
import { restoreValue } from '../../../core/values/serializer.ts'
import { type SenderInternals, senders } from '../dispatch/senders.ts'
import { checkMessage } from '../queue/message-options.ts'
import { versionHeader } from '../queue/payloads.ts'
import type { Destination, SentLater } from './destination.ts'

export interface StoredMessage {
  readonly payload: unknown
  /** The annotations of the payload. */
  readonly types?: string
  readonly options: SentLater
  readonly trace?: TraceHeaders
  /** The payload's version and codec, as in the header of a message. Absent in 0.2. */
  readonly form?: string
}

export interface StoredRow {
  readonly id: string
  /** JSON of a `StoredMessage`. */
  readonly message: string
  /** When it was written, on this process's wall clock. */
  readonly at: number
  /** As in `SenderInternals.sendInGroup`. */
  readonly group?: object
}

export interface PreparedMessage {
  /** JSON of a `StoredMessage`. */
  readonly text: string
  /** The pending validation of an asynchronous schema. Its rejection may be left unhandled. */
  readonly checking: Promise<unknown> | undefined
}

/** As long as the body of a message may be. */
const messageLengthMax = 262_144

/** Every queue and topic that `addressOf` accepts has them. */
const internalsOf = (to: Destination<never, never>): SenderInternals =>
  senders.get(to) as SenderInternals

/** @throws {InvalidArgumentError} */
export function checkDeferredSendOptions(
  node: HoldfastNode,
  subject: string,
  to: Destination<never, never>,
  options: SentLater,
): void {
  requireOptions('options', options)
  internalsOf(to).checkOptions?.(options)
  checkOptionNames(node, subject, options, internalsOf(to).optionNames)
  checkMessage(to.name, options)
}

/**
 * Encodes and validates the payload as its destination will.
 * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, cannot be encoded, or is too long.
 */
export function prepareMessage(
  { observer, encryption }: HoldfastNode,
  to: Destination<never, never>,
  {
    id,
    payload,
    options,
  }: { readonly id: string; readonly payload: unknown; readonly options: SentLater },
): PreparedMessage {
  const { payloads, isForOthers } = internalsOf(to)
  const { body, checking } = payloads.encodeNow(payload)
  checking?.catch(() => {}) // if the caller does not await it, the relay validates again and dead-letters it
  // The relay would find it only after the commit.
  if (isForOthers?.()) catchRejection(payloads.forOthers(body.text), () => {})
  const { form } = body
  const { text: json, types } = splitTypes(body.text)
  // The annotations take more room in the body than in the row.
  if (types !== undefined) requireRoom(body.text)

  function requireRoom(text: string): void {
    requireLength('payload, as JSON', text, messageLengthMax)
    if (encryption.isOn) requireEncryptable('payload, as JSON', text, encryptedBodyBytesMax)
  }

  function textWith(trace: TraceHeaders | undefined): string {
    const rest = JSON.stringify({ types, options: knownOptions(to, options), trace })
    const text = `{"payload":${json},${rest.slice(1)}`
    requireRoom(text)
    return `${text.slice(0, -1)},"form":"${form}"}`
  }

  const trace = creationContext(observer, to.name, id)
  try {
    return { text: textWith(trace), checking }
  } catch {
    // A message that leaves no room for its trace goes without it. Any other failure repeats here.
    return { text: textWith(undefined), checking }
  }
}

/** Drops `id` and unknown options. Those were reported to the sender, and must not make the relay reject the message. */
function knownOptions(to: Destination<never, never>, options: SentLater): SentLater {
  const { known } = internalsOf(to).optionNames
  return Object.fromEntries(
    Object.entries(options).filter(([name]) => name !== 'id' && known.has(name)),
  )
}

/** @throws {CorruptDataError} the text is no stored message. */
export function parseOrderKey(message: string): string | undefined {
  try {
    return (JSON.parse(message) as StoredMessage).options.key
  } catch {
    // Without the cause, which quotes the payload.
    throw new CorruptDataError('the row does not hold a message that Holdfast has written')
  }
}

/**
 * The payload as a consumer would receive it.
 * @throws {SchemaMismatchError} this process lacks its version or codec, or it does not match.
 */
export async function decodeStoredPayload(
  to: Destination<unknown>,
  id: string,
  message: string,
): Promise<unknown> {
  const { payloads } = internalsOf(to)
  const { payload, types, form = payloads.plainForm } = JSON.parse(message) as StoredMessage
  const body =
    payloads.contentType !== undefined && form === payloads.plainForm
      ? await payloads.encode(restoreValue('the payload', payload, types)) // an asynchronous byte codec: the row holds JSON
      : payloads.encoded(joinTypes({ text: JSON.stringify(payload), types }), form)
  const readable = { id, body: body.text, headers: { [versionHeader]: body.form } }
  if (payloads.canDecode(readable)) return payloads.decode(readable)
  throw new SchemaMismatchError(
    `message ${id} has the version or codec "${body.form}", which this process cannot read`,
  )
}

/** A queue that is down must not delay the caller's work for long. */
const cancelCheckMs = 250

/** Whether the id may have been cancelled already. A queue that does not answer counts as yes; the delivery reports its failure. */
export async function mayBeCancelled(
  { runtime }: HoldfastNode,
  to: Destination<never, never>,
  id: string,
): Promise<boolean> {
  const check = internalsOf(to).cancelledAgoMs?.(id)
  if (check === undefined) return false
  let isCancelled = true
  const answer = check.then((agoMs) => {
    isCancelled = agoMs !== undefined
  })
  await settledWithin(runtime.timers, cancelCheckMs, answer)
  return isCancelled
}

/**
 * Sends it in the trace of the transaction that wrote it. A delay counts from the call of `send`, not from here.
 * @param mayRepeat it may have been sent before. The queue drops such a repeat, unless `cancel` has freed the id since.
 */
export async function sendStored(
  { runtime, observer }: HoldfastNode,
  to: Destination<unknown>,
  row: StoredRow,
  mayRepeat: boolean,
): Promise<void> {
  const { payloads, cancelledAgoMs, sendInGroup } = internalsOf(to)
  const ageMs = Math.max(0, runtime.clock.wallMs() - row.at)
  const agoMs = mayRepeat ? await cancelledAgoMs?.(row.id) : undefined
  // Both times are whole milliseconds. If they are too close to order, the message is sent.
  if (agoMs !== undefined && agoMs + 1 < ageMs) {
    return observer.event('cancelledMessageSkipped', { queue: to.name, id: row.id })
  }
  const {
    payload,
    types,
    options,
    trace,
    form = payloads.plainForm,
  } = JSON.parse(row.message) as StoredMessage
  // Another version, or the form of a codec, goes as it was written.
  const sent =
    form === payloads.plainForm
      ? restoreValue('the payload', payload, types)
      : payloads.encoded(joinTypes({ text: JSON.stringify(payload), types }), form)
  const { delayMs = 0, ...others } = knownOptions(to, options)
  const remainingMs = Math.max(0, Math.round(delayMs - ageMs))
  const span = childSpanOptions(trace, 'consumer', { 'messaging.message.id': row.id })
  const sendOptions = {
    ...others,
    id: row.id,
    ...(remainingMs === 0 ? {} : { delayMs: remainingMs }),
  }
  await observer.span(`relay ${to.name}`, span, () =>
    sendInGroup && row.group ? sendInGroup(sent, row.group, ageMs) : to.send(sent, sendOptions),
  )
}
