/**
 * The context of one call of a step.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { StepContext } from './step.ts'

/** Marks the context of a call whose transaction can still roll back. Copies of the context have it too. */
export const undecided: unique symbol = Symbol.for('holdfast.undecided')

/** @throws {InvalidArgumentError} the options of a new transaction are such a context. */
export function requireIndependent(label: string, callOptions: unknown): void {
  if (undecided in Object(callOptions)) {
    throw new InvalidArgumentError(
      `${label} was started with the context of a step that can still roll back, but would commit on its own; add its steps to the outer transaction, call join() in a branch, or pass only { id, signal } if it is independent`,
    )
  }
}

/** What the engine knows of a call beyond its public context. */
export interface StepCaller {
  /** The id of the saga, without its name. */
  readonly sagaId: string
  /** Grows with every takeover. */
  readonly epoch: number
}

/** Its `signal` is an enumerable property, but is created only when it is read. */
export class CallContext implements StepContext<unknown> {
  static readonly #signal = {
    enumerable: true,
    get(this: CallContext): AbortSignal {
      return this.#limit.signal
    },
  }
  readonly id: string
  readonly idempotencyKey: string
  readonly attempt: number
  readonly results: unknown
  declare readonly signal: AbortSignal
  declare result?: unknown
  readonly #limit: { readonly signal: AbortSignal }
  readonly #caller: StepCaller

  constructor(
    call: Omit<StepContext<unknown>, 'signal'> & StepCaller,
    limit: { readonly signal: AbortSignal },
  ) {
    this.id = call.id
    this.idempotencyKey = call.idempotencyKey
    this.attempt = call.attempt
    this.results = call.results
    this.#limit = limit
    this.#caller = call
    Object.defineProperty(this, 'signal', CallContext.#signal)
  }

  static callerOf(context: StepContext<unknown>): StepCaller {
    return (context as CallContext).#caller
  }
}

/** @param context as a saga step got it, not a copy. */
export function callOf(context: StepContext<unknown>): StepCaller {
  return CallContext.callerOf(context)
}
