/**
 * The stored form of inputs, results, progress and journal entries: the lossless encoding as JSON text, encrypted if the node
 * has secrets. A ciphertext is bound to its job and field.
 */

import { boundedDetails } from '../../../core/errors/bounded-details.ts'
import { describeError, errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  isOwnRefusal,
  isRefusal,
  type Outcome,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import type { TraceHeaders } from '../../../core/observability/tracing/propagation.ts'
import type { Encryption } from '../../../core/ports/data/encryption.ts'
import type { JournalEntry, StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { lossless } from '../../../core/values/codecs/lossless.ts'
import { withoutInstances } from '../../../core/values/instances.ts'
import {
  isNestingError,
  isStackOverflow,
  nestingError,
  requireEncodedDepth,
} from '../../../core/values/nesting.ts'
import type { AttemptOptions, JobEnd, JobError } from './types.ts'

/** The maximum encoded length of an input, result or journal entry, in characters. */
export const valueLengthMax = 1_048_576
export const progressLengthMax = 16_384

/** Stored format: the settings of a job that only workers interpret. It is unencrypted JSON, which is opaque to drivers. */
export interface JobMeta extends TraceHeaders, AttemptOptions {
  /**
   * The version of the definition; 1 if absent. Read it with `versionOf`. It is negated for a workflow run, and for a job with
   * its own `attemptsMax`, `backoff` or `timeoutMs`.
   */
  readonly version?: number
  /** Replay parks the run at the first difference. Set on every workflow run, unless release 0.3 began it. */
  readonly isStrict?: true
  /** A schema has accepted the input of this run, so a worker whose schema rejects it parks the run. */
  readonly isValidated?: true
  /** When a run with `timeoutMs` times out. */
  readonly deadlineAtMs?: number
  /** The rules of a workflow run: 2 in release 0.6. Absent if release 0.5 or earlier began it, or the run that it is a fork of. */
  readonly rules?: 2 | 3
  /** Ends the ids of a run's steps: a hash of the namespace, or `Runtime.runSalt`. */
  readonly salt?: string
  /** The run and position from which this run was forked. */
  readonly forkOf?: string
  readonly parent?: JobParent
  /** The input may belong to a job of another id, so its ciphertext is not bound to one. */
  readonly isDebounced?: true
  /** It has a debounce key or a unique key, so a job in the outbox may join it. Absent in jobs of 0.4. */
  readonly hasKey?: true
  /** The unique key that it holds until it has ended, and that a retry takes again. Absent in jobs of 0.4. */
  readonly uniqueKey?: string
  /** The option `retainMs`, if it is longer than a day. */
  readonly retainMs?: number
  /** The option `retainFailedMs`, for runs only. */
  readonly retainFailedMs?: number
  /** The message of the outbox that added the job, or last set its debounced input. */
  readonly delivery?: string
  /** Set by `erase`, which has removed its values: how it had ended, and until when its id is kept. */
  readonly erased?: { readonly status: JobEnd<unknown>['status']; readonly untilMs: number }
}

/**
 * When a child ends, `{ type: 'child', key, end }` is appended to the journal of this workflow run under `key`, once, and the
 * run is woken.
 */
export interface JobParent {
  readonly name: string
  readonly id: string
  readonly key: string
  readonly isDetached?: true
}

export interface ChildEntry {
  readonly type: 'child'
  readonly key: string
  readonly end: JobEnd<unknown>
  /** When the parent was notified. */
  readonly atMs: number
}

/** A `JobEnd` as it is stored. */
export interface StoredEnd {
  readonly status: JobEnd<unknown>['status']
  readonly result: string
}

/**
 * Encodes and decodes the values of one name. Encoding throws `InvalidArgumentError` for a value that cannot be stored.
 * Decoding returns a new copy each time, and throws as `Encryption.decrypt` does.
 */
export interface JobValues {
  /** @param id `undefined` for a debounced job. */
  encodeInput(id: string | undefined, input: unknown): string
  decodeInput(job: Pick<StoredJob, 'id' | 'input' | 'meta'>): unknown
  /**
   * A process without the job's secret would add a value that the job's other readers cannot decrypt. A damaged input passes,
   * because the caller may be about to replace it.
   * @throws {UnavailableError}
   */
  requireSecret(job: Pick<StoredJob, 'id' | 'input' | 'meta'>): void
  encodeEnd(id: string, end: JobEnd<unknown>): StoredEnd
  /** The job must have ended. */
  decodeEnd(job: Pick<StoredJob, 'id' | 'status' | 'result'>): JobEnd<unknown>
  encodeProgress(id: string, progress: unknown): string
  decodeProgress(id: string, stored: string): unknown
  /**
   * Entries are also copied, so it does not limit nesting: call `requireDepth` for a user's value that enters here.
   * @param subject for errors: `result of step "charge"`.
   */
  encodeEntry(id: string, subject: string, value: unknown, key?: string): JournalEntry
  decodeEntry(id: string, entry: JournalEntry): unknown
}

/** An entry holds a result of the greatest length, and a few names. */
const entryLengthMax = valueLengthMax + 4_096

/** @param owner names the definition in errors, for example `job "export"`. */
export function createJobValues(encryption: Encryption, name: string, owner: string): JobValues {
  const encrypt = (id: string, field: string, text: string): string =>
    encryption.encrypt(text, ['job', name, id, field])
  const decode = (id: string, field: string, stored: string): unknown =>
    decodeValue(encryption.decrypt(stored, ['job', name, id, field]))
  const decodeInput: JobValues['decodeInput'] = ({ id, input, meta }) =>
    decode(parseMeta(meta).isDebounced ? '' : id, 'input', input)
  return {
    encodeInput: (id, input) => encrypt(id ?? '', 'input', encodeValue(`input of ${owner}`, input)),
    decodeInput,
    requireSecret(job) {
      try {
        decodeInput(job)
      } catch (error) {
        if (outcomeOf(error) === 'not-applied') throw error
      }
    },
    encodeEnd(id, end) {
      if (end.status === 'cancelled') return { status: end.status, result: '' }
      const value = end.status === 'completed' ? end.result : end.error
      return {
        status: end.status,
        result: encrypt(id, 'result', encodeValue(`result of ${owner}`, value)),
      }
    },
    decodeEnd({ id, status, result = '' }) {
      if (status === 'completed') return { status, result: decode(id, 'result', result) }
      if (status === 'failed') return { status, error: decode(id, 'result', result) as JobError }
      return { status: 'cancelled' }
    },
    encodeProgress: (id, progress) =>
      encrypt(id, 'progress', encodeValue(`progress of ${owner}`, progress, progressLengthMax)),
    decodeProgress: (id, stored) => decode(id, 'progress', stored),
    encodeEntry: (id, subject, value, key) => ({
      value: encrypt(id, 'entry', encodeAccepted(`${subject} of ${owner}`, value, entryLengthMax)),
      key,
    }),
    decodeEntry: (id, { value }) => decode(id, 'entry', value),
  }
}

/** @throws {InvalidArgumentError} a part would be lost, such as a function or a promise, or it is too long or too deep. */
export function encodeValue(
  subject: string,
  value: unknown,
  lengthMax: number = valueLengthMax,
): string {
  const text = encodeAccepted(subject, value, lengthMax)
  // The codec leaves only shallow values as plain JSON.
  if (text.startsWith('{"$devalue"')) requireEncodedDepth(subject, value, text)
  return text
}

/** As `encodeValue` without the limit of nesting, for a value that is stored already or was checked when it entered. */
export function encodeAccepted(
  subject: string,
  value: unknown,
  lengthMax: number = valueLengthMax,
): string {
  let text: string
  try {
    text = JSON.stringify(toLossless(subject, value))
  } catch (cause) {
    if (isStackOverflow(cause) || isNestingError(cause)) throw nestingError(subject)
    const advice = value instanceof Promise ? 'await it' : 'pass plain data'
    const message = `${subject} cannot be stored: ${errorMessage(cause)}; ${advice}`
    throw new InvalidArgumentError(message, { cause })
  }
  if (text.length <= lengthMax) return text
  throw new InvalidArgumentError(
    `${subject} has ${text.length} characters when encoded; expected at most ${lengthMax}. Store large data elsewhere and pass a reference`,
    { details: { length: text.length, lengthMax } },
  )
}

/** Most values hold no instance of a class, and are not copied. */
function toLossless(subject: string, value: unknown): unknown {
  try {
    return lossless.encode(value)
  } catch (error) {
    if (isStackOverflow(error)) throw error
    return lossless.encode(withoutInstances(subject, value))
  }
}

/** For a value that can be stored. */
export function holdsInstance(value: unknown): boolean {
  try {
    lossless.encode(value)
    return false
  } catch {
    return true
  }
}

export const decodeValue = (text: string): unknown => lossless.decode(JSON.parse(text))

const noMeta: JobMeta = Object.freeze({})
export const parseMeta = (stored: string): JobMeta =>
  stored === '{}' ? noMeta : JSON.parse(stored)

export const versionOf = ({ version = 1 }: JobMeta): number => Math.abs(version)

/** Converts a thrown value to its stored form. Only a function's own refusal is `not-applied`. Never throws. */
export function toJobError(thrown: unknown, outcome: Outcome = 'unknown'): JobError {
  const description = describeError(thrown)
  if (!isRefusal(thrown)) return { ...description, outcome, ...pickErrorFields(thrown) }
  const error: JobError = {
    ...description,
    outcome: 'not-applied',
    ...boundedDetails(thrown, 8_192),
  }
  return isOwnRefusal(thrown) ? error : withUnknownOutcome(error)
}

/** For an error that follows work which may have taken effect. */
export function withUnknownOutcome(error: JobError): JobError {
  const isRefused = error.outcome === 'not-applied' && error.code?.endsWith('refused')
  return { ...error, outcome: 'unknown', ...(isRefused && { isLateRefusal: true }) }
}

/** Stored format: in a journal every refusal is `not-applied`, and `isLateRefusal` marks one whose outcome is unknown. */
export const toJournalError = (error: JobError): JobError =>
  error.isLateRefusal ? { ...error, outcome: 'not-applied' } : error

const fieldsMax = { count: 20, nameLength: 100 } as const

function pickErrorFields(thrown: unknown): Pick<JobError, 'fields'> {
  if (typeof thrown !== 'object' || thrown === null) return {}
  try {
    if (isHoldfastError(thrown)) return {}
    const fields = Object.entries(thrown)
      .filter(([name]) => name.length <= fieldsMax.nameLength && name !== '__proto__')
      .filter(([, value]) => Number.isFinite(value) || typeof value === 'boolean')
      .slice(0, fieldsMax.count)
    return fields.length === 0 ? {} : { fields: Object.fromEntries(fields) }
  } catch {
    return {} // a getter or a proxy threw; the rest of the description is still of use
  }
}
