/**
 * One attempt at a step: calls the user's code with a deadline, and classifies the result as done, refused, interrupted or
 * failed. The code may keep running after its deadline, so a timeout has an unknown outcome.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isOwnRefusal,
  isRefusal,
  type Refusal,
} from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { adoptRefusal, innerOutcomeOf } from '../../../core/errors/inner-outcome.ts'
import { refusalLengthMax, shorten } from '../../../core/errors/shorten.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import type { Deadline, Deadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import { embed, recordBytes } from '../../../core/values/json/embedded.ts'
import { type EncodedJson, encodedLength } from '../../../core/values/json/encode.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import { toStepError } from '../steps/step-record.ts'
import type { StepResult } from './progress/results.ts'
import type { SagaOwnership, SagaState } from './state.ts'

export const resultLengthMax = 16_384
/** Input and results together, in bytes of JSON. A record holds at least 1_000_000. */
export const stateBytesMax = 786_432
const itemRunBytes = 100
const itemUndoBytes = 100
/** Results below this length cannot fill the record, so they skip the size check. */
const smallResultLength = 200

export interface AttemptOptions {
  readonly clock: Clock
  readonly deadlines: Deadlines
  readonly timeoutMs: number
  readonly ownership: Pick<SagaOwnership, 'heed' | 'stopped'>
  /** Encodes the result. Absent: the result is one of our own, and is plain JSON. */
  readonly values?: Serializer | undefined
  /** Another service chooses the size of its result, so only the room in the record limits it. The caller checks that. */
  readonly isRemote?: boolean
  /** Whether the attempt should be interrupted. It is checked whenever the ownership reports a change. */
  isCancelled(): boolean
}

/** `cut` means that the attempt was interrupted from outside. It may have taken effect. `isGraceful`: it is no sign of a crash. */
export type AttemptResult =
  | (StepResult & { readonly thrown?: unknown })
  | { readonly kind: 'cut'; readonly isGraceful?: true }

export async function attemptStep(
  work: (limit: AttemptLimit) => unknown,
  options: AttemptOptions,
): Promise<AttemptResult> {
  // Do not start a call if the process is stopping or the ownership is lost.
  if (options.ownership.stopped !== undefined) return { kind: 'cut' }
  const limit = new AttemptLimit(options)
  try {
    const returned = work(limit)
    const value = checkResponse(isPromise(returned) ? await limit.race(returned) : returned)
    return isRefusal(value) ? refusalResult(adoptRefusal(value)) : successResult(value, options)
  } catch (error) {
    if (limit.isInterrupted) return { kind: 'cut' }
    if (isRefusal(error)) return refusalResult(error)
    // The outcome of the error is that of one call. The step may have made others before it.
    const isFinal = innerOutcomeOf(error) === 'invalid'
    return { kind: 'failed', error: toStepError(error, 'unknown'), isFinal, thrown: error }
  }
}

/** For a handler without a result, such as a compensation. It can still fail by what it returns. */
export function discardResult(returned: unknown): Refusal | undefined {
  checkResponse(returned)
  return isRefusal(returned) ? returned : undefined
}

function refusalResult(refusal: Refusal): StepResult {
  return {
    kind: 'refused',
    reason: shorten(refusal.message, refusalLengthMax),
    isInDoubt: !isOwnRefusal(refusal),
  }
}

/** The deadline and abort signal of one attempt. It is a class because closures would cost more than an empty step. */
export class AttemptLimit implements Deadline {
  before: Deadline | undefined = undefined
  after: Deadline | undefined = undefined
  atMs: number
  abortReason: Error | undefined = undefined
  isInterrupted = false
  readonly #options: AttemptOptions
  #controller: AbortController | undefined
  #isSettled = false
  #reject: ((reason: Error) => void) | undefined

  constructor(options: AttemptOptions) {
    this.#options = options
    this.atMs = options.clock.monotonicMs() + options.timeoutMs
  }

  /** Created lazily. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.abortReason !== undefined) this.#controller.abort(this.abortReason)
    }
    return this.#controller.signal
  }

  reached(): void {
    const { timeoutMs } = this.#options
    this.#abort(new DeadlineExceededError('unknown', `no answer within ${timeoutMs} ms`))
  }

  race<Value>(returned: PromiseLike<Value>): Promise<Value> {
    const { deadlines, ownership } = this.#options
    return new Promise((resolve, reject) => {
      this.#reject = reject
      deadlines.add(this)
      ownership.heed(() => this.#checkInterrupted())
      this.#checkInterrupted()
      returned.then(
        (value) => {
          this.#settle()
          resolve(value)
        },
        (error) => {
          this.#settle()
          reject(error)
        },
      )
    })
  }

  #checkInterrupted(): void {
    const { ownership, isCancelled } = this.#options
    const reason = ownership.stopped ?? (isCancelled() ? cancelledError : undefined)
    if (reason === undefined || this.abortReason !== undefined) return
    this.isInterrupted = true
    this.#abort(reason)
  }

  #abort(reason: Error): void {
    if (this.abortReason !== undefined) return
    this.abortReason = reason
    this.#settle()
    this.#reject?.(reason)
    this.#controller?.abort(reason)
  }

  /** It runs only once, because afterwards the listener belongs to the next attempt. */
  #settle(): void {
    if (this.#isSettled) return
    this.#isSettled = true
    const { deadlines, ownership } = this.#options
    deadlines.remove(this)
    ownership.heed(undefined)
  }
}

/** Shared by all attempts, because its stack is irrelevant. */
const cancelledError = new Error('the saga was cancelled')

function isPromise(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as { then?: unknown } | null | undefined)?.then === 'function'
}

/** Later steps see what a step would see after a restart: a copy of the result. */
function successResult(value: unknown, { values, isRemote }: AttemptOptions): StepResult {
  if (values === undefined || value === null || typeof value === 'boolean') {
    return { kind: 'done', result: value ?? null }
  }
  let encoded: EncodedJson
  try {
    encoded = values.stringify(value) ?? { text: 'null' }
  } catch (error) {
    return unstorableResult(errorMessage(error))
  }
  const length = encodedLength(encoded)
  if (isRemote || length <= resultLengthMax) return { kind: 'done', result: embed(encoded) }
  return unstorableResult(
    `its result is ${length} characters long; at most ${resultLengthMax} are kept`,
  )
}

/** Rejects a result that would make the saga outgrow its record. The limit leaves room to record a full rollback. */
export function enforceSizeLimit(state: SagaState, ending: AttemptResult): AttemptResult {
  if (ending.kind !== 'done' || typeof ending.result === 'number') return ending
  const bytes = recordBytes(ending.result)
  if (bytes < smallResultLength) return ending
  return requireRoom(stateBytes(state) + bytes, ending)
}

export function requireRoom(bytes: number, ending: AttemptResult): AttemptResult {
  if (bytes <= stateBytesMax) return ending
  return unstorableResult(
    `with its result the saga has ${bytes} bytes; at most ${stateBytesMax} are kept`,
  )
}

/** Includes room for the progress that items have yet to record. */
export function stateBytes(state: SagaState): number {
  let bytes = recordBytes(state) + (state.inputLength ?? 0)
  for (const { items = [] } of state.steps)
    for (const { status } of items)
      bytes += status === 'done' ? itemUndoBytes : itemRunBytes + itemUndoBytes
  return bytes
}

/** The failure is final, because the effect has happened and another attempt would return the same result. */
function unstorableResult(reason: string): StepResult & { readonly thrown: unknown } {
  const thrown = new InvalidArgumentError(`the step is done, but ${reason}`)
  return { kind: 'failed', error: toStepError(thrown, 'unknown'), isFinal: true, thrown }
}
