/**
 * A recorded history is malformed. Reading stops at the first bad line, which the error names. This is not a `HoldfastError`,
 * because the checkers import nothing from the rest of Holdfast.
 */
export class HistoryFormatError extends Error {
  /** From 1. */
  readonly line: number

  constructor(line: number, problem: string) {
    super(`line ${line}: ${problem}`)
    this.name = 'HistoryFormatError'
    this.line = line
  }
}
