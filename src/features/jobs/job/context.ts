/**
 * The two arguments of a job's handler: its input and its context. Each attempt has its own context, so the signal and the
 * functions are created only on use.
 */
import { errorFields, errorMessage, errorText } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  type Outcome,
  outcomeOf,
  SchemaMismatchError,
} from '../../../core/errors/errors.ts'
import { redact } from '../../../core/errors/redact.ts'
import { requireInteger, shownValue } from '../../../core/options/arguments.ts'
import { internalsByLimiter } from '../../../core/resilience/limiter/limits.ts'
import type { Claim, JobClient } from '../core/internal-types.ts'
import { durationMaxMs } from '../core/options.ts'
import type { JobTags } from '../core/types.ts'
import { versionOf } from '../core/values.ts'
import { type JobEntry, logLinesMax } from './journal.ts'
import type { JobContext, JobOptions, RunLater } from './types.ts'

const runLaterKey = 'holdfast.runLater'
const lineLengthMax = 2_000
const noTags: JobTags = Object.freeze({})

export function runLater(delayMs: number): RunLater {
  requireInteger('delayMs of runLater()', delayMs, 0, durationMaxMs)
  return { [runLaterKey]: delayMs } as unknown as RunLater
}

/** @returns the delay, if the value came from `runLater`. */
export function getRunLaterMs(value: unknown): number | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  try {
    const delayMs: unknown = (value as Record<string, unknown>)[runLaterKey]
    return typeof delayMs === 'number' ? delayMs : undefined
  } catch {
    return undefined // a proxy or a getter threw
  }
}

export class AttemptContext implements JobContext {
  readonly id: string
  readonly group: string | undefined
  readonly tags: JobTags
  readonly attempt: number
  readonly attemptsMax: number
  readonly createdAtMs: number
  readonly dueAtMs: number
  readonly runLater: JobContext['runLater'] = runLater
  readonly #client: JobClient
  readonly #claim: Claim
  #abort: AbortController | undefined
  #reason: Error | undefined
  #isOver = false
  #hasDroppedProgress = false
  #lineCount: number

  constructor(client: JobClient, claim: Claim, attemptsMax: number) {
    const { id, group, tags = noTags, attempt, entries, createdAtMs, readyAtMs } = claim.job
    this.id = id
    this.group = group === '' ? undefined : group
    this.tags = tags
    this.attempt = attempt
    this.attemptsMax = attemptsMax
    this.createdAtMs = createdAtMs
    this.dueAtMs = readyAtMs ?? createdAtMs
    this.#client = client
    this.#claim = claim
    this.#lineCount = entries
  }

  /** Other systems store it, so its derivation never changes. */
  get idempotencyKey(): string {
    const { node, name } = this.#client.options
    const parts = JSON.stringify([node.namespace, name, this.id])
    return node.runtime.cryptography.hmac(new Uint8Array(32), parts)
  }

  get lastProgress(): unknown {
    const { progress } = this.#claim.job
    return progress === undefined
      ? undefined
      : this.#client.values.decodeProgress(this.id, progress)
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.#reason !== undefined) this.#abort.abort(this.#reason)
    }
    return this.#abort.signal
  }

  get progress(): JobContext['progress'] {
    return (value) => {
      try {
        return this.#write({ progress: this.#client.values.encodeProgress(this.id, value) })
      } catch (error) {
        AttemptContext.reportDroppedProgress(this, error)
        return Promise.resolve()
      }
    }
  }

  get log(): JobContext['log'] {
    return (text) => {
      if (++this.#lineCount > logLinesMax) return Promise.resolve()
      const isLast = this.#lineCount === logLinesMax
      const message = typeof text === 'string' ? text : errorText(text)
      const line = isLast
        ? 'the log is full; later lines are dropped'
        : redact(message.slice(0, 2 * lineLengthMax)).slice(0, lineLengthMax)
      const atMs = Math.round(this.#client.options.node.runtime.clock.wallMs())
      const entry: JobEntry = { type: 'log', attempt: this.attempt, atMs, line }
      return this.#write({
        entries: [this.#client.values.encodeEntry(this.id, 'a log line', entry)],
      })
    }
  }

  get refund(): JobContext['refund'] {
    return (limiter, key, options) => {
      const subject = `refund() of ${this.#client.subject}`
      const cost = options?.cost
      if (!Number.isFinite(cost))
        throw new InvalidArgumentError(
          `cost of ${subject} is ${shownValue(cost)}; expected a number`,
        )
      const internals = internalsByLimiter.get(limiter)
      const refunding = internals && this.#claim.refundQuota?.(internals, key, cost)
      if (refunding !== undefined) return refunding
      throw new InvalidArgumentError(
        `${subject} names no quota of this job; expected a limiter and key that quotas returned`,
      )
    }
  }

  /** Warns once for each attempt. Progress is only for display, so a value that cannot be stored does not fail the job. */
  static reportDroppedProgress(context: AttemptContext, error: unknown): void {
    if (context.#hasDroppedProgress) return
    context.#hasDroppedProgress = true
    const { node, name, kind } = context.#client.options
    node.observer.event('jobProgressDropped', { kind, name, id: context.id, ...errorFields(error) })
  }

  /** How many log lines the handler has sent to the journal. */
  static linesWritten(context: AttemptContext): number {
    return Math.max(0, Math.min(context.#lineCount, logLinesMax) - context.#claim.job.entries)
  }

  /** Drops the handler's later writes, and aborts its signal if there is a reason. */
  static end(context: AttemptContext, reason?: Error): void {
    context.#isOver = true
    if (reason === undefined || context.#reason !== undefined) return
    context.#reason = reason
    context.#abort?.abort(reason)
  }

  #write(write: Parameters<Claim['write']>[0]): Promise<void> {
    // A write fails only if the job was lost or cancelled, and the signal says that.
    return this.#isOver ? Promise.resolve() : this.#claim.write(write).then(ignore, ignore)
  }
}

function ignore(): void {}

/** What a worker needs to decode an input and upgrade it to the current version. */
export interface InputConfig {
  readonly client: JobClient
  readonly definition: JobOptions<unknown>
  readonly upgrades: ReadonlyMap<number, (old: unknown) => unknown>
}

/** The decoded input, a reason to leave the job to another process, or an error that fails the job. */
export type InputResult =
  | { input: unknown }
  | { skipReason: string; version?: number }
  | { error: unknown; finalOutcome: Outcome }

export function readInput(
  { client, definition, upgrades }: InputConfig,
  claim: Claim,
): InputResult {
  const version = versionOf(claim.meta)
  const upgrade =
    version === (definition.version ?? 1) ? (input: unknown) => input : upgrades.get(version)
  if (upgrade === undefined)
    return { skipReason: `this process does not know version ${version}`, version }
  try {
    return { input: upgrade(client.values.decodeInput(claim.job)) }
  } catch (cause) {
    if (outcomeOf(cause) === 'not-applied') return { skipReason: errorMessage(cause) }
    const message = `input of ${client.subject} cannot be read: ${errorMessage(cause)}`
    return {
      error: isHoldfastError(cause) ? cause : new SchemaMismatchError(message, { cause }),
      finalOutcome: 'invalid',
    }
  }
}
