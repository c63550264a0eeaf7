/**
 * Options of `rabbitmq()`, and their checks.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'

/** A queue or an exchange that other programs own. Holdfast never creates or changes what is named here. */
export interface ExistingRabbitmqQueue {
  /** The queue to consume. Without `exchange`, `send` also publishes to it. */
  readonly queue?: string
  /** The exchange that `send` publishes to. */
  readonly exchange?: string
  /**
   * The routing key of every message that is sent to `exchange`.
   * @defaultValue the message's header `amqp-routing-key`, or else `''`
   */
  readonly routingKey?: string
  /**
   * `copy` stores a retry in a delay queue, and acknowledges the original. `hold` keeps the message unacknowledged in
   * the consumer until it is due, which needs no permission to write.
   * @defaultValue 'copy'
   */
  readonly retries?: 'copy' | 'hold'
  /**
   * A queue without consumers, whose dead-letter exchange leads to `queue`. Retries and delayed messages expire in it.
   * @defaultValue queues that Holdfast creates
   */
  readonly delayQueue?: string
  /**
   * `copy` stores a dead letter with its reason in `deadLetterQueue`. `reject` leaves it to the dead-letter exchange of
   * `queue`; RabbitMQ discards the message if the queue has none.
   * @defaultValue 'copy'
   */
  readonly deadLetters?: 'copy' | 'reject'
  /**
   * The queue that holds the dead letters, for `deadLetters`, `redrive` and `stats`.
   * @defaultValue a queue that Holdfast creates
   */
  readonly deadLetterQueue?: string
  /**
   * A quorum queue counts deliveries, so listing replaces each dead letter with a copy. A `classic` queue is only read.
   * @defaultValue 'quorum'
   */
  readonly deadLetterQueueType?: 'classic' | 'quorum'
}

export interface RabbitmqOptions {
  /** Maps the name in `queue(node, name)` to an existing queue or exchange. A string names a queue. */
  readonly existing?: Readonly<Record<string, string | ExistingRabbitmqQueue>>
  /**
   * Whether Holdfast's own queues carry binary bodies as bytes, as existing ones do. Otherwise they carry Base64.
   * @defaultValue false
   */
  readonly rawBodies?: boolean
}

const names = optionNames<RabbitmqOptions>(
  { existing: true, rawBodies: true },
  { queues: 'existing' },
)
const existingNames = optionNames<ExistingRabbitmqQueue>(
  {
    queue: true,
    exchange: true,
    routingKey: true,
    retries: true,
    delayQueue: true,
    deadLetters: true,
    deadLetterQueue: true,
    deadLetterQueueType: true,
  },
  { name: 'queue', key: 'routingKey', retryQueue: 'delayQueue', deadLetterExchange: 'deadLetters' },
)

const subjectOf = (name: string): string => `existing[${JSON.stringify(name)}] of rabbitmq()`

/** @throws {InvalidArgumentError} an option is unknown. */
export function checkRabbitmqOptionNames(context: MisuseContext, options: RabbitmqOptions): void {
  checkOptionNames(context, 'rabbitmq()', options, names)
  for (const [name, entry] of Object.entries(options.existing ?? {})) {
    if (typeof entry === 'object') checkOptionNames(context, subjectOf(name), entry, existingNames)
  }
}

/** @returns the entries of `existing`. @throws {InvalidArgumentError} */
export function requireRabbitmqOptions(
  options: RabbitmqOptions,
): ReadonlyMap<string, ExistingRabbitmqQueue> {
  requireOptions('options of rabbitmq()', options)
  const { existing, rawBodies = false } = options
  requireBoolean('rawBodies of rabbitmq()', rawBodies)
  requireOptions('existing of rabbitmq()', existing)
  const entries = Object.entries(existing ?? {})
  return new Map(entries.map(([name, entry]) => [name, parseEntry(subjectOf(name), entry)]))
}

function parseEntry(subject: string, value: string | ExistingRabbitmqQueue): ExistingRabbitmqQueue {
  if (typeof value !== 'string') requireOptions(subject, value ?? null)
  const entry = typeof value === 'string' ? { queue: value } : { ...value }
  for (const option of ['queue', 'exchange', 'delayQueue', 'deadLetterQueue'] as const) {
    requireShortText(`${option} in ${subject}`, entry[option], 1)
  }
  requireShortText(`routingKey in ${subject}`, entry.routingKey, 0)
  const { retries = 'copy', deadLetters = 'copy', deadLetterQueueType = 'quorum' } = entry
  requireOneOf(`retries in ${subject}`, retries, ['copy', 'hold'])
  requireOneOf(`deadLetters in ${subject}`, deadLetters, ['copy', 'reject'])
  requireOneOf(`deadLetterQueueType in ${subject}`, deadLetterQueueType, ['classic', 'quorum'])
  const mistake = findMistake(entry)
  if (mistake !== undefined) throw new InvalidArgumentError(`${subject} ${mistake}`)
  return entry
}

function findMistake(entry: ExistingRabbitmqQueue): string | undefined {
  const { queue, exchange, routingKey, delayQueue, deadLetterQueue, deadLetterQueueType } = entry
  if (queue === undefined && exchange === undefined)
    return 'names nothing; expected queue or exchange'
  if (routingKey !== undefined && exchange === undefined)
    return 'has routingKey and no exchange; expected both'
  if (deadLetterQueueType !== undefined && deadLetterQueue === undefined)
    return 'has deadLetterQueueType and no deadLetterQueue; expected both'
  const queues = [queue, delayQueue, deadLetterQueue].filter((name) => name !== undefined)
  return new Set(queues).size < queues.length
    ? 'names one queue twice; expected different queues for queue, delayQueue and deadLetterQueue'
    : undefined
}

function requireShortText(subject: string, value: unknown, bytesMin: number): void {
  if (value === undefined) return
  const bytes = typeof value === 'string' && value.isWellFormed() ? Buffer.byteLength(value) : -1
  if (bytes >= bytesMin && bytes <= 255) return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected text of ${bytesMin} to 255 bytes`,
  )
}
