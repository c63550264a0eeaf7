/**
 * The options that sagas, TCC and the commit protocols share, and the options of their calls.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions, requireText } from '../../../core/options/arguments.ts'
import { type OptionNames, optionNames } from '../../../core/options/option-names.ts'
import { requireTags } from '../../../core/options/tags.ts'
import type { BeginOptions, TagOptions, UntilOptions } from '../../../core/ports/durable.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Codec } from '../../../core/values/codec.ts'
import { requireSchema, type Schema } from '../../../core/values/schema.ts'

export interface TransactionOptions<Input> {
  /**
   * The version of the definition, 1 to 1_000_000. Raise it when you add, remove or reorder steps. A transaction finishes
   * on the version that it began with, so keep the old definition until none is left.
   * @defaultValue 1
   */
  readonly version: number
  /** Validates the input once, at the beginning, in the form in which it is stored. Steps get its output. */
  readonly input?: Schema<Input>
  /**
   * Time limit from the start to the pivot of a saga, or to the commit decision. After it the running step is aborted and
   * the transaction rolls back. Measured by wall clocks. 1 to one year.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number
  /**
   * How many transactions of this name run at a time in this process. Takeovers and retries of a second phase have as many
   * slots again. So do all decided sagas and TCC transactions, once a caller has used `until: 'decided'`. 1 to 1_000.
   * @defaultValue 16
   */
  readonly concurrency?: number
  /**
   * How long after the last heartbeat another process takes over. A lower value recovers sooner, but costs more heartbeats
   * and also takes over from processes that were only slow. 100 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
  /**
   * The delay between attempts of a parked transaction. A lower value finishes sooner after an outage, but sends more calls
   * during it. 100 to 86_400_000.
   * @defaultValue 300_000
   */
  readonly parkedRetryMs?: number
}

/** The options of sagas and TCC. Two-phase commit has no `retainMs`, because its recovery reads old decisions. */
export interface RetainedOptions<Input> extends TransactionOptions<Input> {
  /**
   * How long an ended transaction is kept. After that, its id starts a new one. 1_000 to 7 days.
   * @defaultValue 604_800_000
   */
  readonly retainMs?: number
  /**
   * Replaces the default encoding, such as to keep your own classes.
   */
  readonly codec?: Codec
}

export const transactionOptions = {
  version: true,
  input: true,
  timeoutMs: true,
  concurrency: true,
  ttlMs: true,
  parkedRetryMs: true,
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
const runOptions = { id: true, signal: true, until: true } as const
const idAliases = {
  key: 'id',
  workflowId: 'id',
  workflowID: 'id',
  idempotencyKey: 'id',
  jobId: 'id',
} as const
/** `begin` and `wait` take them too, so that one object serves all three. */
export const runOptionNames: OptionNames = optionNames<BeginOptions & UntilOptions>(
  runOptions,
  idAliases,
)
/** For the transactions that are stored. */
export const taggedRunOptionNames: OptionNames = optionNames<
  BeginOptions & TagOptions & UntilOptions
>({ ...runOptions, tags: true }, idAliases)

/** Copies them, because the caller may change the object while its call waits. @returns `undefined` for none. */
export function parseTags(label: string, options: TagOptions | undefined): JobTags | undefined {
  if (options?.tags === undefined) return undefined
  requireTags(`tags of ${label}`, options.tags)
  return Object.keys(options.tags).length === 0 ? undefined : { ...options.tags }
}

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]*$/

/**
 * Validates the name and the options that all kinds of transaction share.
 * @throws {InvalidArgumentError}
 */
export function requireTransaction(
  kind: string,
  name: string,
  options: TransactionOptions<unknown>,
): void {
  requireName(`name of the ${kind}`, name)
  const suffix = `of the ${kind} "${name}"`
  requireOptions(`options ${suffix}`, options)
  const { version, timeoutMs, concurrency, ttlMs, parkedRetryMs, input } = options ?? {}
  requireInteger(`version ${suffix}`, version, 1, 1_000_000)
  if (timeoutMs !== undefined) requireInteger(`timeoutMs ${suffix}`, timeoutMs, 1, 365 * 86_400_000)
  if (concurrency !== undefined) requireInteger(`concurrency ${suffix}`, concurrency, 1, 1_000)
  if (ttlMs !== undefined) requireInteger(`ttlMs ${suffix}`, ttlMs, 100, 3_600_000)
  if (parkedRetryMs !== undefined)
    requireInteger(`parkedRetryMs ${suffix}`, parkedRetryMs, 100, 86_400_000)
  requireSchema(`input ${suffix}`, input)
}

/** @throws {InvalidArgumentError} */
export function requireName(subject: string, name: string): void {
  requireText(subject, name, 100)
  if (namePattern.test(name)) return
  throw new InvalidArgumentError(
    `${subject} is "${name}"; expected letters, digits, ".", "_" and "-"`,
  )
}
