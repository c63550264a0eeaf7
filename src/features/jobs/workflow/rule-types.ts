/**
 * The form of the rules in `rules.ts`.
 */

/**
 * What a callback of `then` or `finally` does. `unknown`: only running it shows whether it has an effect. The other kinds are
 * guesses of release 0.5, apart from `converts` for a missing callback.
 */
export type CallbackKind = 'unknown' | 'converts' | 'calls' | 'changes'

/** A member of the input of `continueAsNew` that the schema would convert to another value of the same type. */
export interface ConvertedMember {
  /** What the function got at this place. */
  readonly got: unknown
  readonly passed: unknown
  readonly parsed: unknown
  /** The function passes what it got. */
  readonly isPassedOn: boolean
  /** The conversion gives what the function got, so the function may have undone it. */
  readonly restoresInput: boolean
}

export interface InputFacts {
  readonly converted: readonly ConvertedMember[]
  /** Some member that the schema would change is as the function got it. */
  readonly hasPassedOn: boolean
  /** `raw`: release 0.4 has executed the run. `parsed`: the function has passed the schema's output before. */
  readonly expected: 'raw' | 'parsed' | undefined
}

/** `ambiguous`: the run is parked. */
export type InputVerdict = 'raw' | 'parsed' | 'ambiguous'

export interface RunRules {
  classifyCallback(callback: object): CallbackKind
  /** A callback of a lost wait that only seems to convert its value does not run until its promise is awaited again. */
  readonly defersConverters: boolean
  /** Steps of one name with different descriptions are known to be different work. */
  describeStep(work: object): string
  /** Whether a run that has not continued as new is known to do so later. */
  mayContinue(workflowFunction: object): boolean
  /** For a call of `continueAsNew` without `parse`. */
  judgeInput(facts: InputFacts): InputVerdict
}
