/**
 * A non-stopping breakpoint and what it captures: input and output of the command `inspector/capture`.
 */

export interface Capture {
  /** The innermost function first. */
  readonly stack: readonly string[]
  /** The variables of the function and its closures, each as one line of text. */
  readonly variables: readonly (readonly [name: string, value: string])[]
}

export interface Breakpoint {
  /** The end of the path of a file that runs: `order/intake.js`. */
  readonly file: string
  readonly line: number
  /** Evaluated there, and listed before the variables. */
  readonly expression?: string | undefined
}
