/**
 * Options of a consumer, with their defaults and limits.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireHandler, requireInteger, requireObject } from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { type Backoff, requireBackoff } from '../../../core/resilience/backoff.ts'

/** The options that `consume` and `consumeAll` share. */
export interface ConsumerOptions {
  /**
   * Visibility timeout: how long after a consumer's last heartbeat its messages are redelivered. Heartbeats are automatic,
   * so a handler may run longer. A lower value recovers sooner, but a stalled process causes more duplicates. 100 to
   * 86_400_000; an engine may need more than 100.
   * @defaultValue 30_000
   */
  readonly ttlMs?: number
  /**
   * Attempts before a message becomes a dead letter, including the first and those that end in a crash. 1 to 1_000_000.
   * @defaultValue 10, or 50 for a message that holds its key
   */
  readonly attemptsMax?: number
  /**
   * Timeout of one attempt. After it the attempt has failed, its signal aborts, and the consumer takes another message. 1
   * to 864_000_000.
   * @defaultValue 900_000 (15 minutes)
   */
  readonly holdMaxMs?: number
  /**
   * Exponential backoff between attempts: the delay doubles from `baseMs` up to `capMs`, with `equal` jitter unless you
   * name another. A Holdfast error with `details.retryAfterMs` extends it. By default, ten attempts take under two
   * minutes, and the 50 of a message that holds its key about five hours.
   * @defaultValue `{ baseMs: 200, capMs: 60_000 }`, with `capMs: 600_000` for a message that holds its key
   */
  readonly backoff?: Backoff
  /**
   * Rate limit of this consumer: at most this many messages start in any window of `everyMs`. 1 to 10_000.
   * @defaultValue no limit
   */
  readonly count?: number
  /** The window of the rate limit. Required with `count`. 1 to 86_400_000. */
  readonly everyMs?: number
}

export interface ConsumeOptions extends ConsumerOptions {
  /**
   * The most messages that this consumer handles at the same time. 1 to 10_000.
   * @defaultValue 1
   */
  readonly concurrency: number
  /**
   * How many more messages the consumer takes in advance, which speeds up short handlers. No other consumer gets them
   * meanwhile, and an urgent message waits behind them. A crash costs each of them an attempt, so `attemptsMax` must be at
   * least 2. At most 10_000 together with `concurrency`.
   * @defaultValue 0
   */
  readonly prefetch?: number
}

export interface ConsumeAllOptions extends ConsumerOptions {
  /** The most messages in one call of the handler. The consumer does not wait for a batch to fill, and ends one at about 20 MB. 1 to 10_000. */
  readonly batchMax: number
}

export type Retries = Required<Pick<ConsumerOptions, 'attemptsMax' | 'backoff'>>

export type ResolvedConsumerOptions = Required<Omit<ConsumerOptions, 'count' | 'everyMs'>> & {
  /** For a message whose dead letter would stop its key. An outage must not stop every key. */
  readonly holding: Retries
  readonly pace: { readonly count: number; readonly everyMs: number } | undefined
}

const commonNames = { ttlMs: true, attemptsMax: true, holdMaxMs: true, backoff: true } as const
const rateLimitNames = { count: true, everyMs: true } as const
const aliases = {
  attempts: 'attemptsMax',
  retries: 'attemptsMax',
  retryLimit: 'attemptsMax',
  retryDelay: 'backoff',
  lockDuration: 'ttlMs',
  visibilityTimeout: 'ttlMs',
  timeout: 'holdMaxMs',
  timeoutMs: 'holdMaxMs',
} as const
export const consumeNames: OptionNames = optionNames<ConsumeOptions>(
  { ...commonNames, ...rateLimitNames, concurrency: true, prefetch: true },
  { ...aliases, limiter: 'count', localQueue: 'prefetch' },
)
export const consumeAllNames: OptionNames = optionNames<ConsumeAllOptions>(
  { ...commonNames, ...rateLimitNames, batchMax: true },
  { ...aliases, limiter: 'count', batchSize: 'batchMax' },
)
export const groupConsumeNames: OptionNames = optionNames<
  Omit<ConsumeOptions, 'count' | 'everyMs' | 'prefetch'>
>({ ...commonNames, concurrency: true }, aliases)
const backoffNames = optionNames<Backoff>(
  { baseMs: true, capMs: true, jitter: true },
  { delay: 'baseMs', maxDelay: 'capMs' },
)

/** @param subject `consume() of queue "orders"`. @throws {InvalidArgumentError} an option is unknown. */
export function checkConsumerNames(
  context: MisuseContext,
  subject: string,
  options: ConsumerOptions | undefined,
  names: OptionNames,
): void {
  checkOptionNames(context, subject, options, names)
  checkOptionNames(context, `backoff in ${subject}`, options?.backoff, backoffNames)
}

/** @throws {InvalidArgumentError} names the option, the value and the expectation. */
export function resolveConsumerOptions(
  queue: string,
  handler: unknown,
  options: ConsumerOptions,
): ResolvedConsumerOptions {
  requireHandler(`handler of queue "${queue}"`, handler)
  requireObject(`options of the consumer of queue "${queue}"`, options)
  const { ttlMs = 30_000, attemptsMax = 10, holdMaxMs = 900_000, count, everyMs } = options
  const { backoff = { baseMs: 200, capMs: 60_000 } } = options
  requireInteger(`ttlMs of queue "${queue}"`, ttlMs, 100, 86_400_000)
  requireInteger(`attemptsMax of queue "${queue}"`, attemptsMax, 1, 1_000_000)
  requireInteger(`holdMaxMs of queue "${queue}"`, holdMaxMs, 1, 864_000_000)
  requireObject(`backoff of queue "${queue}"`, backoff)
  requireBackoff(backoff)
  const holding = {
    attemptsMax: options.attemptsMax ?? 50,
    backoff: options.backoff ?? { ...backoff, capMs: 600_000 },
  }
  const resolved = { ttlMs, attemptsMax, holdMaxMs, backoff, holding }
  if (count === undefined && everyMs === undefined) return { ...resolved, pace: undefined }
  if (count === undefined || everyMs === undefined) {
    throw new InvalidArgumentError(
      `consumer of queue "${queue}" has only one of count and everyMs; expected both or none`,
    )
  }
  requireInteger(`count of queue "${queue}"`, count, 1, 10_000)
  requireInteger(`everyMs of queue "${queue}"`, everyMs, 1, 86_400_000)
  return { ...resolved, pace: { count, everyMs } }
}

/** @returns how many messages the consumer may hold. @throws {InvalidArgumentError} */
export function checkPrefetch(queue: string, options: ConsumeOptions): number {
  const { concurrency, prefetch = 0, attemptsMax } = options
  requireInteger(
    `prefetch of queue "${queue}" with a concurrency of ${concurrency}`,
    prefetch,
    0,
    10_000 - concurrency,
  )
  if (prefetch === 0 || attemptsMax !== 1) return concurrency + prefetch
  throw new InvalidArgumentError(
    `consumer of queue "${queue}" has prefetch and attemptsMax 1; expected at least 2, or a crash makes dead letters of messages that no handler has seen`,
  )
}

/** @returns a function that names the next consumer as a part of this kind: `mail`, `mail 2` and so on. */
export function consumerLabels(node: HoldfastNode, kind: string, name: string): () => string {
  let count = 0
  return () => {
    for (;;) {
      count += 1
      const label = count === 1 ? name : `${name} ${count}`
      // The second consumer of "mail" and the first of "mail 2" are not the same.
      if (node.findPart(kind, label) === undefined) return label
    }
  }
}
