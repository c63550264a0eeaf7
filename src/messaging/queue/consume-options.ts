/**
 * Options of a consumer, with their defaults and limits.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireFunction, requireGiven, requireInteger } from '../../ports/arguments.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../ports/options/option-names.ts'
import { type Backoff, requireBackoff } from '../../resilience/backoff.ts'

/** What single messages and batches share. */
export interface ConsumerOptions {
  /**
   * How long after this process's death do its messages go to somebody else? Kept alive while it works. Shorter:
   * faster recovery, more signs of life. 100 to 86_400_000, or what the engine allows. Default 30_000.
   */
  readonly ttlMs?: number
  /** Deliveries before a message becomes a dead letter, whatever ended them. 1 to 1_000_000. Default 10. */
  readonly attemptsMax?: number
  /**
   * A handler that has not ended by then has failed, and its place is free; its signal aborts. 1 to 864_000_000.
   * Default 900_000 (15 minutes).
   */
  readonly holdMaxMs?: number
  /**
   * The pause before a failed message comes again: it doubles from `baseMs` up to `capMs`. An error with
   * `details.retryAfterMs` asks for a longer one. Default 200 and 60_000: ten attempts take about two minutes.
   */
  readonly backoff?: Backoff
  /** With `everyMs`: so many messages begin at most in any such time, in this process. 1 to 10_000. */
  readonly count?: number
  /** 1 to 86_400_000. */
  readonly everyMs?: number
}

export interface ConsumeOptions extends ConsumerOptions {
  /** Messages in hand at most, in this process. 1 to 10_000. */
  readonly concurrency: number
}

export interface ConsumeAllOptions extends ConsumerOptions {
  /** Messages in one call of the handler at most. It never waits for more to come. 1 to 10_000. */
  readonly batchMax: number
}

export type KnownOptions = Required<Omit<ConsumerOptions, 'count' | 'everyMs'>> & {
  readonly pace: { readonly count: number; readonly everyMs: number } | undefined
}

const ofAll = { ttlMs: true, attemptsMax: true, holdMaxMs: true, backoff: true } as const
const ofPace = { count: true, everyMs: true } as const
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
  { ...ofAll, ...ofPace, concurrency: true },
  { ...aliases, limiter: 'count', prefetch: 'concurrency' },
)
export const consumeAllNames: OptionNames = optionNames<ConsumeAllOptions>(
  { ...ofAll, ...ofPace, batchMax: true },
  { ...aliases, limiter: 'count', batchSize: 'batchMax' },
)
export const groupConsumeNames: OptionNames = optionNames<
  Omit<ConsumeOptions, 'count' | 'everyMs'>
>({ ...ofAll, concurrency: true }, aliases)
const backoffNames = optionNames<Backoff>(
  { baseMs: true, capMs: true, jitter: true },
  { delay: 'baseMs', maxDelay: 'capMs' },
)

/** @param subject `consume() of queue "orders"`. @throws {InvalidArgumentError} the node is strict. */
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
export function checkConsumer(
  queue: string,
  handler: unknown,
  options: ConsumerOptions,
): KnownOptions {
  requireFunction(`handler of queue "${queue}"`, handler)
  requireGiven(`options of the consumer of queue "${queue}"`, options)
  const { ttlMs = 30_000, attemptsMax = 10, holdMaxMs = 900_000, count, everyMs } = options
  const { backoff = { baseMs: 200, capMs: 60_000 } } = options
  requireInteger(`ttlMs of queue "${queue}"`, ttlMs, 100, 86_400_000)
  requireInteger(`attemptsMax of queue "${queue}"`, attemptsMax, 1, 1_000_000)
  requireInteger(`holdMaxMs of queue "${queue}"`, holdMaxMs, 1, 864_000_000)
  requireGiven(`backoff of queue "${queue}"`, backoff)
  requireBackoff(backoff)
  const known = { ttlMs, attemptsMax, holdMaxMs, backoff }
  if (count === undefined && everyMs === undefined) return { ...known, pace: undefined }
  if (count === undefined || everyMs === undefined) {
    throw new InvalidArgumentError(
      `consumer of queue "${queue}" has only one of count and everyMs; expected both or none`,
    )
  }
  requireInteger(`count of queue "${queue}"`, count, 1, 10_000)
  requireInteger(`everyMs of queue "${queue}"`, everyMs, 1, 86_400_000)
  return { ...known, pace: { count, everyMs } }
}
