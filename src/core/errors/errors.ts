/**
 * Holdfast's error classes, grouped by whether the failed operation took effect (see `Outcome`). Never treat an `unknown`
 * outcome as a failure: the operation may have happened, or may still happen.
 *
 * Expected negative results, such as a held lock, a missing record or a version conflict, are return values and not errors.
 */

import { concealValues } from './foreign-values.ts'
import { redact } from './redact.ts'

/**
 * Whether a failed operation took effect. `not-applied`: it did not, and retrying is safe. `unknown`: it may have, so
 * retry only with the same id. `invalid`: it cannot succeed until the arguments, configuration or data change.
 */
export type Outcome = 'not-applied' | 'unknown' | 'invalid'

export interface ErrorOptions {
  readonly cause?: unknown
  /** Structured data such as names, limits and values. It must contain no secrets, and at most a few hundred bytes. */
  readonly details?: Readonly<Record<string, unknown>>
}

// The registry of symbols is global, so errors are recognised across two copies of the package.
const brand: unique symbol = Symbol.for('holdfast.error')

/** The base of every error thrown on purpose. `code` is stable; `message` may change. */
export class HoldfastError extends Error {
  readonly code: string
  readonly outcome: Outcome
  readonly details: Readonly<Record<string, unknown>>

  constructor(code: string, outcome: Outcome, message: string, options: ErrorOptions = {}) {
    // A refusal's message belongs to the application, so it reaches the caller unredacted.
    const shown = code === 'refused' || typeof message !== 'string' ? message : redact(message)
    super(shown, options.cause === undefined ? undefined : { cause: options.cause })
    concealValues(options.cause)
    this.name = new.target.name
    this.code = code
    this.outcome = outcome
    this.details = options.details ?? {}
    Object.defineProperty(this, brand, { value: true })
  }
}

// `instanceof` also accepts an error of another copy of the package (the CommonJS build beside the ES module build)
// whose class has the same name. It is defined outside the class, so that TypeScript narrows as usual.
Object.defineProperty(HoldfastError, Symbol.hasInstance, {
  value(this: typeof HoldfastError, value: unknown): boolean {
    if (inherits(value, this)) return true
    if (!isHoldfastError(value) || inherits(value, HoldfastError)) return false
    for (
      let prototype = Object.getPrototypeOf(value);
      prototype !== null;
      prototype = Object.getPrototypeOf(prototype)
    ) {
      if (prototype.constructor?.name === this.name) return true
    }
    return false
  },
})

function inherits(value: unknown, base: typeof HoldfastError): boolean {
  return Function.prototype[Symbol.hasInstance].call(base, value)
}

/** Tests whether a value is a Holdfast error, also one from another copy of the package. */
export function isHoldfastError(error: unknown): error is HoldfastError {
  try {
    return typeof error === 'object' && error !== null && brand in error
  } catch {
    return false // a revoked proxy
  }
}

/**
 * Returns whether the operation that threw this error took effect. It is `unknown` for any error that is not from
 * Holdfast.
 */
export function outcomeOf(error: unknown): Outcome {
  return isHoldfastError(error) ? error.outcome : 'unknown'
}

// ── invalid: it cannot happen as asked ─────────────────────────────────────────────────────────────

/** An argument is outside its range. The message names the argument, the value and the expectation. */
export class InvalidArgumentError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('invalid-argument', 'invalid', message, options)
  }
}

/** A payload does not match its schema; `details.issues` lists where, and never quotes the value. */
export class SchemaMismatchError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('schema-mismatch', 'invalid', message, options)
  }
}

/** The driver cannot give a guarantee that the feature needs. Choose another engine for that port. */
export class CapabilityMissingError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('capability-missing', 'invalid', message, options)
  }
}

/** Holdfast is set up in a way that cannot work: a network file system, a missing package, a missing path. */
export class ConfigurationError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('configuration', 'invalid', message, options)
  }
}

/** Stored bytes are damaged. Nothing was changed; the message says what can still be done. */
export class CorruptDataError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('corrupt-data', 'invalid', message, options)
  }
}

/** Stored by a newer version of Holdfast than this one. Nothing was changed; upgrade this process. */
export class FormatTooNewError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('format-too-new', 'invalid', message, options)
  }
}

/** An idempotency key or operation id was used again with different content. */
export class KeyReusedError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('id-reused', 'invalid', message, options)
  }
}

// ── not applied: it did not happen ─────────────────────────────────────────────────────────────────

/** The other side could not be reached, or refused before doing anything. */
export class UnavailableError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('unavailable', 'not-applied', message, options)
  }
}

/** The store stayed busy for the whole time allowed: another process holds its write lock. */
export class StoreBusyError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('busy', 'not-applied', message, options)
  }
}

/** A stated limit was reached: queue full, too many waiters, payload too large. */
export class LimitExceededError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('limit-exceeded', 'not-applied', message, options)
  }
}

/** The caller aborted before anything was done. */
export class CancelledError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('cancelled', 'not-applied', message, options)
  }
}

/** The object was closed, or is closing and takes no new work. */
export class ClosedError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('closed', 'not-applied', message, options)
  }
}

/** The lease (a lock, leadership or ownership) was lost. Stop the protected work; fences refuse the old token. */
export class LeaseLostError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('lease-lost', 'not-applied', message, options)
  }
}

/** The application's answer "no", such as sold out or card declined. It is not a fault, and is not retried. */
export class Refusal extends HoldfastError {
  constructor(reason: string, options?: ErrorOptions) {
    super('refused', 'not-applied', reason, options)
  }
}

/**
 * Creates a refusal: the application's answer "no", which is not retried. Return or throw it, and only before your
 * function has had an effect. A refusal that merely escapes from another call says nothing about your function.
 * @example
 * if (order.cents > 100_000) throw refuse('over the limit', { limitCents: 100_000 })
 */
export function refuse(reason: string, details: Readonly<Record<string, unknown>> = {}): Refusal {
  return new Refusal(reason, { details })
}

/** Tests whether a value is a refusal, also one from another process or another copy of the package. */
export function isRefusal(value: unknown): value is Refusal {
  return isHoldfastError(value) && value.code === 'refused'
}

/** Set on a refusal that a call has thrown to its caller, or that a participant has made. */
export const refusalOrigin: unique symbol = Symbol.for('holdfast.refusalOrigin')

export function originOf(refusal: Refusal): 'call' | 'participant' | undefined {
  return (refusal as { [refusalOrigin]?: 'call' | 'participant' })[refusalOrigin]
}

/**
 * Whether what a user's function threw proves that the function had no effect. The refusal of a call inside it proves that
 * only of the call. Pass the function's result through `throwIfRefusal` first: a refusal that it returns is its own.
 */
export function isOwnRefusal(thrown: unknown): boolean {
  return isRefusal(thrown) && thrown.outcome === 'not-applied' && originOf(thrown) !== 'call'
}

// ── unknown: it may have happened ──────────────────────────────────────────────────────────────────

/** The request was sent and no response arrived, so it may have taken effect. */
export class OutcomeUnknownError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('outcome-unknown', 'unknown', message, options)
  }
}

/**
 * The time allowed ran out. `outcome` is `not-applied` if the work had provably not begun, else
 * `unknown`: a timeout alone never proves that nothing happened.
 */
export class DeadlineExceededError extends HoldfastError {
  constructor(outcome: 'not-applied' | 'unknown', message: string, options?: ErrorOptions) {
    super('deadline-exceeded', outcome, message, options)
  }
}
