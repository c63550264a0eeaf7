/**
 * What `verify()` reports.
 */

/** Stored rows that one database could not have, or that queries do not find. */
export interface DataFinding {
  /** Later releases can add kinds. `unverified` is an index whose values could not be compared. */
  readonly kind:
    | 'unequal-copies'
    | 'wrong-database'
    | 'wrong-table'
    | 'invalid-key'
    | 'duplicate'
    | 'unverified'
  /** As your queries name it. */
  readonly table: string
  /** The databases that have the rows. For unequal copies, the one that takes the broadcasts comes first. */
  readonly databases: readonly string[]
  /** The number of rows. For duplicates, it leaves out one row of each value. */
  readonly count: number
  /** Up to five shard keys, table keys, primary keys of broadcast rows, or repeated values. Commas separate their columns. */
  readonly examples: readonly string[]
  /** What is wrong. It has no values of the rows. */
  readonly problem: string
  /** What to change. */
  readonly remedy: string
}

/** The output of the console's commands `shards/<name>/verify/status` and `…/read`. */
export interface Verification {
  readonly startedAtMs: number
  readonly endedAtMs?: number
  readonly findings?: readonly DataFinding[]
  readonly error?: string
}

const examplesMax = 5
const exampleLengthMax = 200

/** Counts the rows of a finding, and keeps only a few of their keys. */
export class Tally {
  count = 0
  readonly examples: string[] = []

  add(example: string, count = 1): void {
    const shown = example.slice(0, exampleLengthMax).toWellFormed()
    this.count += count
    if (this.examples.length < examplesMax && !this.examples.includes(shown))
      this.examples.push(shown)
  }

  /** Empty if it has counted nothing. */
  findings(finding: Omit<DataFinding, 'count' | 'examples'>): DataFinding[] {
    return this.count > 0 ? [{ ...finding, count: this.count, examples: this.examples }] : []
  }
}
