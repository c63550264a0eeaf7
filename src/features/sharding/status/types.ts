/**
 * What a process tells the console about its shards.
 */

export interface DatabaseStatus {
  readonly name: string
  /** The buckets that it holds, each with the database to which it is moving, if any. */
  readonly buckets: readonly (readonly [bucket: number, target?: string])[]
  readonly error?: string
}

export interface RowCount {
  /** The rows of all sharded tables, by bucket. */
  readonly rows: Record<number, number>
  endedAtMs?: number
  error?: string
}

/** The output of the command `shards/<name>/status`. */
export interface ShardsStatus {
  readonly databases: readonly DatabaseStatus[]
  readonly resharding?:
    | {
        readonly id: string
        readonly name?: string
        readonly status?: string
        readonly rowsCopied?: number
        readonly keyInProgress?: string
        readonly error?: string
      }
    | undefined
  readonly count?: RowCount | undefined
}
