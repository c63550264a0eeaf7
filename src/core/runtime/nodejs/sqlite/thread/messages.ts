/**
 * The messages between the caller's thread and the SQLite thread. Both run the same build, so the protocol needs no version.
 * The messages of one tick are sent together, because a hop between threads costs more than most batches. See `encoding.ts`
 * for their encoding.
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import {
  CancelledError,
  ClosedError,
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../../../errors/errors.ts'
import type { SqlBatch, SqlOutcome } from '../../../sql.ts'
import type { ShutdownFlags } from '../../thread-shutdown.ts'

export interface WorkerSettings {
  readonly path: string
  readonly bootId: string
  readonly gate: ShutdownFlags
}

export type Request =
  | {
      readonly kind: 'open'
      readonly id: number
      readonly migrations: readonly string[]
      readonly hasExternalCheckpoints?: boolean | undefined
      readonly busyMs: number
    }
  | {
      readonly kind: 'run'
      readonly id: number
      readonly batch: SqlBatch
      readonly busyMs: number
    }
  /** The complete set of topics that this process listens to. */
  | { readonly kind: 'listen'; readonly topics: readonly string[] }
  | { readonly kind: 'close'; readonly id: number }

export type Reply =
  | { readonly kind: 'done'; readonly id: number; readonly outcome?: SqlOutcome }
  | { readonly kind: 'failed'; readonly id: number; readonly error: WireError }
  /** Another process committed under these topics. */
  | { readonly kind: 'hinted'; readonly topics: readonly string[] }
  /** An event for the observer, about a degradation that no caller sees as an error. */
  | { readonly kind: 'noted'; readonly event: string; readonly reason: string }

export interface WireError {
  readonly code: string
  readonly message: string
  readonly details: Readonly<Record<string, unknown>>
}

const classes: Readonly<
  Record<
    string,
    new (
      message: string,
      options: { readonly details: WireError['details'] },
    ) => HoldfastError
  >
> = {
  'invalid-argument': InvalidArgumentError,
  configuration: ConfigurationError,
  'corrupt-data': CorruptDataError,
  'format-too-new': FormatTooNewError,
  unavailable: UnavailableError,
  busy: StoreBusyError,
  'limit-exceeded': LimitExceededError,
  cancelled: CancelledError,
  closed: ClosedError,
  'outcome-unknown': OutcomeUnknownError,
}

/** Errors lose their class between threads, so `decodeError` restores it from the code. */
export function encodeError(error: unknown): WireError {
  if (isHoldfastError(error)) {
    return { code: error.code, message: error.message, details: error.details }
  }
  const message = errorMessage(error)
  return { code: 'outcome-unknown', message: `unexpected: ${message}`, details: {} }
}

export function decodeError({ code, message, details }: WireError): HoldfastError {
  const ErrorClass = classes[code] ?? OutcomeUnknownError
  return new ErrorClass(message, { details })
}
