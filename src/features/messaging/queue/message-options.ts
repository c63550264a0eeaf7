/**
 * Validates the options of a message, and converts them to the store's form.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Span } from '../../../core/observability/observer.ts'
import {
  requireBoolean,
  requireInteger,
  requireText,
  shownType,
  shownValue,
} from '../../../core/options/arguments.ts'
import { type OptionNames, optionNames } from '../../../core/options/option-names.ts'
import { isReservedHeader } from '../../../core/ports/data/queue-message.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { QueueMessage } from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { versionHeader } from './payloads.ts'

export interface MessageOptions {
  /**
   * Messages with the same key are handled one at a time, in FIFO order. 1 to 200 characters.
   * @defaultValue no order
   */
  readonly key?: string
  /**
   * Deduplication id: a message that is sent again within the queue's `retainMs` is stored once. The same id with another
   * payload or key fails with `id-reused`. 1 to 200 characters.
   * @defaultValue a new id for each call
   */
  readonly id?: string
  /**
   * The message is not delivered before this time has passed. 0 to 100 years. Cannot be combined with `key`.
   * @defaultValue 0
   */
  readonly delayMs?: number
  /**
   * Delivers the message before all that are not urgent. Cannot be combined with `key`.
   * @defaultValue false
   */
  readonly urgent?: boolean
  /**
   * Drops the message only if one with the same `id` is still waiting. It is kept while the earlier one is being handled,
   * because that handler may have read older data. Needs `id`.
   * @defaultValue false
   */
  readonly coalesce?: boolean
  /**
   * Keeps the first message with this `id`, and drops the others within the queue's `retainMs`, whatever their payloads.
   * Needs `id`, and cannot be combined with `coalesce`.
   * @defaultValue false
   */
  readonly throttle?: boolean
  /**
   * Metadata for handlers and dead letters. At most 30 pairs and 8_000 characters in total. Names that begin with
   * `holdfast-`, and those that brokers set themselves, such as `x-death`, are refused.
   */
  readonly headers?: Readonly<Record<string, string>>
}

export interface RoomOptions extends Waiting {
  /**
   * How long to wait for capacity in a full queue before failing with `limit-exceeded`. Calls that wait at the same time
   * do not keep their order. If it is above 0 and the server has not answered a second later, the call fails with
   * `outcome-unknown`. 0 to 86_400_000.
   * @defaultValue 0
   */
  readonly waitMs?: number
}

const messageFields = {
  key: true,
  id: true,
  delayMs: true,
  urgent: true,
  coalesce: true,
  throttle: true,
  headers: true,
} as const
const capacityFields = { waitMs: true, signal: true } as const
const aliases = {
  jobId: 'id',
  jobKey: 'id',
  messageId: 'id',
  deduplication: 'id',
  singletonKey: 'id',
  idempotencyKey: 'id',
  priority: 'urgent',
  startAfter: 'delayMs',
  runAt: 'delayMs',
  groupId: 'key',
  orderingKey: 'key',
} as const
export const messageOptionNames: OptionNames = optionNames<MessageOptions>(messageFields, aliases)
export const capacityOptionNames: OptionNames = optionNames<RoomOptions>(capacityFields)
export const sendOptionNames: OptionNames = optionNames<MessageOptions & RoomOptions>(
  { ...messageFields, ...capacityFields },
  aliases,
)
export const listedMessageNames: OptionNames = optionNames<MessageOptions & { payload: unknown }>(
  { ...messageFields, payload: true },
  { ...aliases, data: 'payload' },
)

const centuryMs = 36_525 * 86_400_000
const headersMax = 30
const headersLengthMax = 8_000

/** @throws {InvalidArgumentError} names the queue, the option, the value and the expectation. */
export function checkMessage(queue: string, options: MessageOptions): void {
  const { id, key, delayMs, urgent, coalesce, throttle, headers } = options
  if (id !== undefined) requireText(`id of a message for queue "${queue}"`, id, 200)
  if (key !== undefined) requireText(`key of a message for queue "${queue}"`, key, 200)
  if (delayMs !== undefined) requireInteger('delayMs', delayMs, 0, centuryMs)
  if (urgent !== undefined) requireBoolean('urgent', urgent)
  if (coalesce !== undefined) requireBoolean('coalesce', coalesce)
  if (throttle !== undefined) checkThrottle(`queue "${queue}"`, options)
  if (headers !== undefined) checkHeaders(`queue "${queue}"`, headers)
  if (coalesce && id === undefined) {
    throw new InvalidArgumentError(
      `a message for queue "${queue}" has coalesce and no id; expected an id that identifies the messages to merge`,
    )
  }
  if (coalesce && throttle) {
    throw new InvalidArgumentError(
      `a message for queue "${queue}" has coalesce and throttle; expected one of them`,
    )
  }
  if (key === undefined || !(urgent || delayMs)) return
  throw new InvalidArgumentError(
    `a message for queue "${queue}" has a key and is ${urgent ? 'urgent' : 'delayed'}; expected one of them: it would break the order`,
  )
}

/** @throws {InvalidArgumentError} */
export function checkThrottle(to: string, { id, throttle = false }: MessageOptions): void {
  requireBoolean('throttle', throttle)
  if (!throttle || id !== undefined) return
  throw new InvalidArgumentError(
    `a message for ${to} has throttle and no id; expected an id that identifies the messages to throttle`,
  )
}

/** @param to for messages: `queue "orders"`. @throws {InvalidArgumentError} */
export function checkHeaders(to: string, headers: Readonly<Record<string, string>>): void {
  const subject = `headers of a message for ${to}`
  if (typeof headers !== 'object' || headers === null || Array.isArray(headers)) {
    throw new InvalidArgumentError(`${subject} are ${shownType(headers)}; expected an object`)
  }
  const pairs = Object.entries(headers)
  requireInteger(`number of ${subject}`, pairs.length, 0, headersMax)
  let length = 0
  for (const [name, value] of pairs) {
    requireText(`name in ${subject}`, name, 200)
    if (isReservedHeader(name) || typeof value !== 'string') {
      throw new InvalidArgumentError(
        `${subject} have ${shownValue(name)}: ${shownType(value)}; expected text, under a name that Holdfast and brokers do not reserve`,
      )
    }
    length += name.length + value.length
  }
  requireInteger(`characters in ${subject}`, length, 0, headersLengthMax)
}

/** The headers that are stored: the sender's, those of its span, and what a reader must know about the body. */
export function buildHeaders(
  userHeaders: MessageOptions['headers'],
  { traceparent, tracestate }: Span,
  form: string,
  contentType: string | undefined,
): QueueMessage['headers'] {
  const isPlain = form === '1' && contentType === undefined
  if (isPlain && userHeaders === undefined && traceparent === undefined) return undefined
  const own =
    contentType === undefined ? userHeaders : { 'content-type': contentType, ...userHeaders }
  const headers: Record<string, string> = { ...own }
  // The consumer's span continues this trace, however much later it starts.
  if (traceparent !== undefined) headers.traceparent = traceparent
  if (tracestate !== undefined && fitsHeaderLimits({ ...own, tracestate }))
    headers.tracestate = tracestate
  if (form !== '1') headers[versionHeader] = form
  return headers
}

function fitsHeaderLimits(headers: Readonly<Record<string, string>>): boolean {
  const pairs = Object.entries(headers)
  return pairs.length <= headersMax && pairs.flat().join('').length <= headersLengthMax
}

/** For options that are read after an `await`, when the caller may have changed them. */
export function copyOptions<Options extends MessageOptions>(options: Options): Options {
  const { headers } = options
  return { ...options, ...(headers !== undefined && { headers: { ...headers } }) }
}

type MutableMessage = { -readonly [Name in keyof QueueMessage]: QueueMessage[Name] }

/** Only a message with a caller's id is deduplicated, because that costs a stored marker. */
export function toQueueMessage(id: string, body: string, options: MessageOptions): MutableMessage {
  const stored: MutableMessage = { id, body }
  if (options.id !== undefined) stored.once = options.coalesce ? 'while-waiting' : 'remembered'
  if (options.key !== undefined) stored.key = options.key
  if (options.delayMs) stored.delayMs = options.delayMs
  if (options.urgent) stored.urgent = true
  return stored
}

/**
 * The id of a message that was sent without one: the time, then 80 random bits, as 32 hex digits. Ids of one moment are
 * neighbours in an index. Purely random ids would cost a page of the disk each, once many messages wait.
 */
export function messageId({ clock, random }: Pick<Runtime, 'clock' | 'random'>): string {
  const ms = Math.abs(Math.floor(clock.wallMs()))
  // In two halves: small integers become text much faster.
  return sixDigits(ms / 2 ** 24) + sixDigits(ms) + random.id('message').slice(0, 20)
}

const sixDigits = (value: number): string => (value & 0xff_ffff).toString(16).padStart(6, '0')
