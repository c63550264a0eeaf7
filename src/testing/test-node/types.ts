/**
 * The public types of `testNode` and `crashAtEveryStep`.
 */

import type { HoldfastNode } from '../../core/ports/node.ts'
import type { HoldfastOptions } from '../../node/options.ts'

type NodeOption =
  'namespace' | 'process' | 'release' | 'secrets' | 'observe' | 'strict' | 'database'

/** As for `holdfast()`. The default namespace is `test`. */
export interface TestNodeOptions extends Partial<Pick<HoldfastOptions, NodeOption>> {
  /**
   * The virtual time at which the node begins, as a `Date` or in milliseconds since 1970.
   * @defaultValue the real time
   */
  readonly now?: Date | number
}

/** A node in memory and in virtual time. */
export interface TestNode extends HoldfastNode {
  /**
   * Moves virtual time forward, and runs in order everything that falls due. `advance(0)` finishes what can be done now.
   * @param durationMs A whole number, from 0 to 100 years.
   */
  advance(durationMs: number): Promise<void>
  /**
   * Moves virtual time forward until a promise of your own settles, or a function returns a truthy value.
   * @throws {DeadlineExceededError} nothing is left that could bring that about.
   */
  until<Value>(condition: PromiseLike<Value> | (() => Value)): Promise<NonNullable<Value>>
  /** The virtual time. `Date.now()` stays real. */
  now(): Date
}

/** One run of a crash test. Create the fakes of other systems with it, so that they survive the crash. */
export interface CrashScenario<App, Result = unknown> {
  /** Defines features and consumers, as the start of your program does. It is called again after the crash. */
  define(node: TestNode): App | Promise<App>
  /**
   * The next release. The restarted process calls it in place of `define`, and `run` and `check` get its result. The test then
   * also deploys gracefully wherever a workflow run waits.
   */
  redefine?(node: TestNode): App | Promise<App>
  /** Begins the work. If the crash interrupts it, it is called again, as a client retries a request. So pass an `id`. */
  run(app: App, node: TestNode): Result | PromiseLike<Result>
  /** Called when all work has ended. It fails by throwing, or by returning `false`. */
  check(app: App, result: Result): unknown
}

export interface CrashOptions extends TestNodeOptions {
  /** Runs only this crash point. A failure's message gives the value. */
  readonly only?: string
}

export interface CrashReport {
  /** The points of crashes, deploys and faulty requests that were tried, in order. */
  readonly points: readonly string[]
}
