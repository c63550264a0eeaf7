/**
 * The outcome of a failed call to Spark. Spark has no transactions of its own: a write that fails while it runs can leave files
 * behind, or have removed the old ones. So only a write that was refused during parsing or analysis is known to have no effect.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Effects } from '../sql/effects.ts'
import { parseErrorInfo } from './spark-messages.ts'

export const grpcCodes = {
  cancelled: 1,
  deadlineExceeded: 4,
  permissionDenied: 7,
  unimplemented: 12,
  unavailable: 14,
  unauthenticated: 16,
} as const

const messageLengthMax = 2_000

export class CallFailure extends Error {
  override readonly name = 'CallFailure'
  readonly grpcCode: number
  /** Spark's name for the error, such as `TABLE_OR_VIEW_NOT_FOUND`. */
  readonly errorClass: string
  readonly sqlState: string
  /** The Java class of the exception and its superclasses. */
  readonly classes: string
  /** The request never left this process. */
  readonly isUnsent: boolean = false
  /** Nothing arrived for a long time, which is also the case while Spark plans a statement. */
  readonly isSilence: boolean = false

  constructor(
    grpcCode: number,
    message: string,
    { cause, details }: { readonly cause?: unknown; readonly details?: Uint8Array } = {},
  ) {
    super(message.slice(0, messageLengthMax), cause === undefined ? undefined : { cause })
    const info = parseErrorInfo(details ?? new Uint8Array())
    this.grpcCode = grpcCode
    this.errorClass = info.get('errorClass') ?? /^\[([A-Z_.]+)\]/.exec(message)?.[1] ?? ''
    this.sqlState = info.get('sqlState') ?? /SQLSTATE: (\w{5})/.exec(message)?.[1] ?? ''
    this.classes = info.get('classes') ?? ''
  }
}

const transportCodes: readonly number[] = [
  grpcCodes.unavailable,
  grpcCodes.cancelled,
  grpcCodes.deadlineExceeded,
]
const setupProblems: Readonly<Record<number, string>> = {
  [grpcCodes.unauthenticated]: 'refused the token',
  [grpcCodes.permissionDenied]: 'denied access',
  [grpcCodes.unimplemented]: 'is not a Spark Connect server',
}
/** Unsupported, cardinality, bad data, constraints, unknown schemas, syntax and access, limits, and `raise_error`. */
const permanentStates = /^(0A|21|22|23|2B|3F|42|54|P0)/
const permanentClasses =
  /^(FAILED_READ_FILE\.(CANNOT_READ_FILE_FOOTER|PARQUET_COLUMN)|MALFORMED_RECORD)/

/** The statement may still be running, and can be reattached. */
export function isDisconnection(error: unknown): error is CallFailure {
  if (!(error instanceof CallFailure)) return false
  return (
    transportCodes.includes(error.grpcCode) || error.errorClass === 'INVALID_CURSOR.DISCONNECTED'
  )
}

/** @param effects those that the statement may have had so far: `none` until it is sent. */
export function translateSparkError(cause: unknown, address: string, effects: Effects): Error {
  if (!(cause instanceof CallFailure)) {
    if (effects !== 'none') return new OutcomeUnknownError(errorMessage(cause), { cause })
    return isHoldfastError(cause) ? cause : new UnavailableError(errorMessage(cause), { cause })
  }
  const { grpcCode, errorClass, sqlState, classes } = cause
  const options = { cause, details: { errorClass, sqlState } }
  const setupProblem = setupProblems[grpcCode]
  const problem = setupProblem ?? (isDisconnection(cause) ? 'is unavailable' : 'failed')
  const message = `Spark at ${address} ${problem}: ${cause.message}`
  const isRefused = /\.(Analysis|Parse)Exception"/.test(classes)
  if (effects === 'script' || (effects === 'write' && !isRefused))
    return new OutcomeUnknownError(message, options)
  if (setupProblem !== undefined) return new ConfigurationError(message, options)
  const isPermanent =
    isRefused ||
    permanentStates.test(sqlState) ||
    permanentClasses.test(errorClass) ||
    /java\.lang\.(IllegalArgument|UnsupportedOperation)Exception"/.test(classes)
  return new (isPermanent ? InvalidArgumentError : UnavailableError)(message, options)
}
