/**
 * The public types of dynamic rules.
 */

/** A number, or for `circuit` the state to force. */
export type RuleValue = number | 'open' | 'closed'

/** By the names of the options in code, such as `{ timeoutMs: 500, circuit: 'open' }`. */
export type RuleValues = Readonly<Record<string, RuleValue>>

export interface SetRuleOptions {
  /**
   * These values expire after this time, also while the store is unavailable. 1 to 31_536_000_000 (365 days).
   * @defaultValue never
   */
  readonly forMs?: number | undefined
  /**
   * Who makes the change, for the list and the history. 1 to 200 characters.
   * @defaultValue the name of this process
   */
  readonly by?: string | undefined
}

export interface UnsetRuleOptions {
  /**
   * The options whose overrides are removed. 1 to 100 names.
   * @defaultValue all of the target
   */
  readonly names?: readonly string[] | undefined
  /**
   * Who makes the change, for the history. 1 to 200 characters.
   * @defaultValue the name of this process
   */
  readonly by?: string | undefined
}

export interface RuleOverride {
  readonly value: RuleValue
  readonly by: string
  readonly setAtMs: number
  readonly expiresAtMs?: number | undefined
}

/** One option of a target. */
export interface RuleSetting {
  readonly name: string
  /** The value in the code, or its default. There are several if the processes differ, and none if the option is off. */
  readonly codeValues: readonly number[]
  readonly override?: RuleOverride | undefined
}

/** What one process has reported about a target. */
export interface RuleProcess {
  readonly process: string
  /** A process that has crashed stays listed for 30 seconds after this time. */
  readonly reportedAtMs: number
  /** For a policy that has a circuit breaker or a forced circuit. */
  readonly circuit?: 'open' | 'half-open' | 'closed' | undefined
  /** Why it does not apply some of the overrides. */
  readonly errors: readonly string[]
}

export interface RuleTarget {
  /** `policy/NAME`, `limiter/NAME`, `job/NAME`, `workflow/NAME`, `upstream/NAME` or `instance/SERVICE/HOST:PORT`. */
  readonly target: string
  readonly settings: readonly RuleSetting[]
  /** The running processes that have this target. Empty if only an override is left of it. */
  readonly processes: readonly RuleProcess[]
}

export interface RuleChange {
  readonly action: 'set' | 'unset'
  readonly target: string
  /** The values that were set or removed. */
  readonly values: RuleValues
  readonly by: string
  readonly atMs: number
  readonly expiresAtMs?: number | undefined
}

/** The overrides of a namespace. A change reaches the other processes within two seconds. */
export interface DynamicRules {
  /**
   * Overrides options of a target in all processes. Its other overrides stay, each with its own expiry.
   * @param target `policy/NAME`, `limiter/NAME`, `job/NAME`, `workflow/NAME`, `upstream/NAME` or `instance/SERVICE/HOST:PORT`.
   * @throws `invalid-argument`: no running process has the target, or none would accept these values.
   */
  set(target: string, values: RuleValues, options?: SetRuleOptions): Promise<RuleChange>
  /**
   * Restores the code's values.
   * @returns whether there was an override.
   */
  unset(target: string, options?: UnsetRuleOptions): Promise<boolean>
  /** Reads every target with the code's values, its overrides and its state in each process. Overridden targets come first. */
  list(): Promise<readonly RuleTarget[]>
  /** Reads the last 50 changes, the newest first. */
  history(): Promise<readonly RuleChange[]>
}
