/**
 * One attempt at a step: calls the user's code with a deadline, and classifies the result as done, refused, interrupted or
 * failed. The code may keep running after its deadline, so a timeout has an unknown outcome.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { innerOutcomeOf } from '../../errors/inner-outcome.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isRefusal,
  type Refusal,
} from '../../errors.ts'
import type { Serializer } from '../../ports/values/serializer.ts'
import type { Clock } from '../../runtime/clock.ts'
import type { Deadline, Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import { type SagaOwnership, type SagaState, stepError } from './state.ts'
import type { Ending } from './transitions.ts'

const resultLengthMax = 16_384
/** Input and results together, in bytes of JSON. A record holds at least 1_000_000. */
const stateBytesMax = 786_432
/** Results below this length cannot fill the record, so they skip the size check. */
const smallResultLength = 200

export interface AttemptOptions {
  readonly clock: Clock
  readonly deadlines: Deadlines
  readonly timeoutMs: number
  readonly own: Pick<SagaOwnership, 'heed' | 'stopped'>
  /** Encodes the result. Absent: the result is one of our own, and is plain JSON. */
  readonly values?: Serializer | undefined
  /** Whether the attempt should be interrupted. It is checked whenever the ownership reports a change. */
  isCancelled(): boolean
}

/** `cut` means that the attempt was interrupted from outside. It may have taken effect. */
export type AttemptEnding = (Ending & { readonly thrown?: unknown }) | { readonly kind: 'cut' }

export async function attempt(
  work: (limit: AttemptLimit) => unknown,
  options: AttemptOptions,
): Promise<AttemptEnding> {
  // Do not start a call if the process is stopping or the ownership is lost.
  if (options.own.stopped !== undefined) return { kind: 'cut' }
  const limit = new AttemptLimit(options)
  try {
    const answer = work(limit)
    const value = isPromise(answer) ? await limit.within(answer) : answer
    return isRefusal(value) ? refused(value) : done(value, options.values)
  } catch (error) {
    if (limit.isCut) return { kind: 'cut' }
    if (isRefusal(error)) return refused(error)
    // The outcome of the error is that of one call. The step may have made others before it.
    const isFinal = innerOutcomeOf(error) === 'invalid'
    return { kind: 'failed', error: stepError(error, 'unknown'), isFinal, thrown: error }
  }
}

function refused({ message, outcome }: Refusal): Ending {
  return { kind: 'refused', reason: message, isInDoubt: outcome === 'unknown' }
}

/** The deadline and abort signal of one attempt. It is a class because closures would cost more than an empty step. */
export class AttemptLimit implements Deadline {
  before: Deadline | undefined = undefined
  after: Deadline | undefined = undefined
  atMs: number
  over: Error | undefined
  isCut = false
  readonly #options: AttemptOptions
  #controller: AbortController | undefined
  #isSettled = false
  #reject: ((reason: Error) => void) | undefined

  constructor(options: AttemptOptions) {
    this.#options = options
    this.atMs = options.clock.monotonicMs() + options.timeoutMs
    this.over = undefined
  }

  /** Created lazily. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.over !== undefined) this.#controller.abort(this.over)
    }
    return this.#controller.signal
  }

  reached(): void {
    const { timeoutMs } = this.#options
    this.#end(new DeadlineExceededError('unknown', `no answer within ${timeoutMs} ms`))
  }

  within<Value>(answer: PromiseLike<Value>): Promise<Value> {
    const { deadlines, own } = this.#options
    return new Promise((resolve, reject) => {
      this.#reject = reject
      deadlines.add(this)
      own.heed(() => this.#look())
      this.#look()
      answer.then(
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

  #look(): void {
    const { own, isCancelled } = this.#options
    const reason = own.stopped ?? (isCancelled() ? cancelled : undefined)
    if (reason === undefined || this.over !== undefined) return
    this.isCut = true
    this.#end(reason)
  }

  #end(reason: Error): void {
    if (this.over !== undefined) return
    this.over = reason
    this.#settle()
    this.#reject?.(reason)
    this.#controller?.abort(reason)
  }

  /** It runs only once, because afterwards the listener belongs to the next attempt. */
  #settle(): void {
    if (this.#isSettled) return
    this.#isSettled = true
    const { deadlines, own } = this.#options
    deadlines.remove(this)
    own.heed(undefined)
  }
}

/** Shared by all attempts, because its stack is irrelevant. */
const cancelled = new Error('the saga was cancelled')

function isPromise(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as { then?: unknown } | null | undefined)?.then === 'function'
}

/** Later steps see what a step would see after a restart: the result as JSON. */
function done(value: unknown, values: Serializer | undefined): Ending {
  if (values === undefined || value === null || typeof value === 'boolean') {
    return { kind: 'done', result: value ?? null }
  }
  let text: string
  try {
    text = values.stringify(value) ?? 'null'
  } catch (error) {
    return unkept(errorMessage(error))
  }
  if (text.length <= resultLengthMax) return { kind: 'done', result: JSON.parse(text) }
  return unkept(`its result is ${text.length} characters long; at most ${resultLengthMax} are kept`)
}

/** Rejects a result that would make the saga outgrow its record. The limit leaves room to record a full rollback. */
export function withinRecord(state: SagaState, ending: AttemptEnding): AttemptEnding {
  if (ending.kind !== 'done' || typeof ending.result === 'number') return ending
  const result = JSON.stringify(ending.result)
  if (result.length < smallResultLength) return ending
  const size = bytesOf(JSON.stringify(state)) + bytesOf(result) + (state.inputLength ?? 0)
  if (size <= stateBytesMax) return ending
  const limit = `at most ${stateBytesMax} are kept`
  return unkept(`with its result the saga has ${size} bytes; ${limit}`)
}

const bytesOf = (text: string): number => new TextEncoder().encode(text).length

/** The failure is final, because the effect has happened and another attempt would return the same result. */
function unkept(why: string): Ending & { readonly thrown: unknown } {
  const thrown = new InvalidArgumentError(`the step is done, but ${why}`)
  return { kind: 'failed', error: stepError(thrown, 'unknown'), isFinal: true, thrown }
}
