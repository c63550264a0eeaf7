/**
 * How many rows the mover inserts or deletes in one transaction. A fixed number that a slow database cannot write within
 * `timeoutMs` would fail in every attempt, so it shrinks after a failure and grows with each success.
 */
import type { Shard } from '../../database/shard.ts'
import { chunkRowsMax, pageRowsMax } from './row-steps.ts'

const rowsMin = 50

/** By database, because each attempt of the mover has its own shards. */
const sizes = new WeakMap<Shard['database'], number>()

export const writeSizeOf = ({ database }: Shard): number => sizes.get(database) ?? pageRowsMax

export function growWrites(shard: Shard): void {
  sizes.set(shard.database, Math.min(chunkRowsMax, Math.ceil(1.1 * writeSizeOf(shard))))
}

export function shrinkWrites(shard: Shard): void {
  sizes.set(shard.database, Math.max(rowsMin, Math.floor(writeSizeOf(shard) / 4)))
}
