/**
 * Derives the quota from the heap limit. A member holds its state twice while it installs a snapshot, and up to twice while
 * it writes a snapshot or a backup of rows that are being replaced.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface HeapBudget {
  readonly stateBytesMax: number
  /** The largest state that the heap holds safely. A restore may exceed the quota up to this size. */
  readonly capacityBytes: number
}

/** Leases, the registry and remembered results may always take this share of the quota, even if records have filled it. */
export const reservedShare = 0.1
const mebibyte = 1_048_576
/** For code, connections and requests. */
const baseBytes = 32 * mebibyte
const defaultShare = 0.25
const largestShare = 0.4
const quotaMinBytes = 65_536
/** For a runtime that does not know its heap limit. */
const fallbackBytes = 1_024 * mebibyte

/** @throws {InvalidArgumentError} @throws {ConfigurationError} The heap cannot hold a state of that size. */
export async function heapBudget(runtime: Runtime, wanted?: number): Promise<HeapBudget> {
  if (wanted !== undefined) requireInteger('stateBytesMax', wanted, quotaMinBytes, 2 ** 40)
  const heapBytes = await runtime.heapLimitBytes?.()
  if (heapBytes === undefined) {
    return { stateBytesMax: wanted ?? fallbackBytes, capacityBytes: Number.POSITIVE_INFINITY }
  }
  const shareOf = (share: number): number =>
    Math.max(mebibyte, Math.floor((heapBytes - baseBytes) * share))
  const largest = shareOf(largestShare)
  if (wanted !== undefined && wanted > largest) {
    const neededMiB = Math.ceil((wanted / largestShare + baseBytes) / mebibyte)
    throw new ConfigurationError(
      `stateBytesMax is ${wanted}, but a heap of ${Math.floor(heapBytes / mebibyte)} MiB holds a state of at most ${largest} bytes. Lower it, or start Node.js with --max-old-space-size=${neededMiB}`,
    )
  }
  return {
    stateBytesMax: wanted ?? shareOf(defaultShare),
    capacityBytes: Math.floor(largest * (1 + reservedShare)),
  }
}
