/**
 * The options that sagas, TCC and the commit protocols share, and the options of their calls.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type { BeginOptions } from '../../ports/durable.ts'
import type { Waiting } from '../../ports/node.ts'
import { type OptionNames, optionNames } from '../../ports/options/option-names.ts'
import { requireSchema, type Schema } from '../../ports/schema.ts'
import type { Codec } from '../../ports/values/codec.ts'

export interface TransactionOptions<Input> {
  /**
   * 1 to 1_000_000. Raise it when steps are added, removed or reordered: an instance ends on the version that it
   * began with, so keep the old definition until none is left.
   */
  readonly version: number
  /** Validates the input once, at the beginning, in the form in which it is stored. Steps get its output. */
  readonly input?: Schema<Input>
  /**
   * Rolls back if the pivot has not begun this long after the start, by the wall clocks of the machines
   * involved; a step that runs then is cut short. 1 to one year. Default: never.
   */
  readonly timeoutMs?: number
  /** How many run at a time in this process. 1 to 1_000. Default 16. */
  readonly concurrency?: number
  /**
   * How long after a crash another process takes over. 100 to 3_600_000. Default 10_000. Shorter: faster
   * takeover, more renewals, and more takeovers of processes that were only slow.
   */
  readonly ttlMs?: number
}

/** Of sagas and TCC. The recovery of a two-phase commit needs its decisions for the whole default. */
export interface RetainedOptions<Input> extends TransactionOptions<Input> {
  /** How long an ended one is remembered. After that its id begins a new one. 1_000 to 7 days, the default. */
  readonly retainMs?: number
  /** `lossless` from `holdfast/codecs` keeps a `Date`, `Map` or `bigint` in input and results. Default: JSON. */
  readonly codec?: Codec
}

export const transactionOptions = {
  version: true,
  input: true,
  timeoutMs: true,
  concurrency: true,
  ttlMs: true,
} as const
const aliases = { schema: 'input', holdMs: 'ttlMs' } as const

export const transactionOptionNames: OptionNames = optionNames<TransactionOptions<unknown>>(
  transactionOptions,
  aliases,
)
export const retainedOptionNames: OptionNames = optionNames<RetainedOptions<unknown>>(
  { ...transactionOptions, retainMs: true, codec: true },
  aliases,
)
/** `begin` and `wait` take them too, so that one object serves all three. `attempt` and `results`: a step's context may be passed on. */
export const runOptionNames: OptionNames = optionNames<
  BeginOptions & Waiting & { attempt?: never; results?: never }
>(
  { id: true, signal: true, attempt: true, results: true },
  { key: 'id', workflowId: 'id', workflowID: 'id', idempotencyKey: 'id', jobId: 'id' },
)

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]*$/

/** Name and options, as all ways to commit take them. @throws {InvalidArgumentError} */
export function requireTransaction(
  way: string,
  name: string,
  options: TransactionOptions<unknown>,
): void {
  requireName(`name of the ${way}`, name)
  const { version, timeoutMs, concurrency, ttlMs, input } = options ?? {}
  const of = `of the ${way} "${name}"`
  requireInteger(`version ${of}`, version, 1, 1_000_000)
  if (timeoutMs !== undefined) requireInteger(`timeoutMs ${of}`, timeoutMs, 1, 365 * 86_400_000)
  if (concurrency !== undefined) requireInteger(`concurrency ${of}`, concurrency, 1, 1_000)
  if (ttlMs !== undefined) requireInteger(`ttlMs ${of}`, ttlMs, 100, 3_600_000)
  requireSchema(`input ${of}`, input)
}

/** @throws {InvalidArgumentError} */
export function requireName(subject: string, name: string): void {
  requireText(subject, name, 100)
  if (namePattern.test(name)) return
  throw new InvalidArgumentError(
    `${subject} is "${name}"; expected letters, digits, ".", "_" and "-"`,
  )
}
