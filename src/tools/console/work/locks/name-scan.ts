/**
 * The names of held leases, for all open pages. Each step reads a bounded part of the store, and continues where the last one
 * ended. A small store is read whole in every step.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { LockName } from './lease-names.ts'
import { readLockNames } from './reader.ts'

export interface ScannedNames {
  readonly names: readonly LockName[]
  /** The time since the last complete pass began. Absent if there has been none. */
  readonly lagMs: number | undefined
}

interface Pass {
  readonly beganMs: number
  readonly names: Map<string, LockName>
  after?: string | undefined
  isTruncated?: boolean
}

/** A page covers about 1,000 keys. */
const pagesPerStep = 25
const namesMax = 200_000
/** Longer than the longest pause between two polls of a page. */
const forgetAfterMs = 90_000

/** @returns a function that takes the next step. Concurrent calls share it. */
export function createNameScan(node: HoldfastNode): () => Promise<ScannedNames> {
  const { clock, timers } = node.runtime
  let previous: Pass | undefined
  let current: Pass | undefined
  let stepping: Promise<ScannedNames> | undefined
  let expiry: Timer | undefined

  async function step(): Promise<ScannedNames> {
    current ??= { beganMs: clock.monotonicMs(), names: new Map() }
    for (let pages = 0; pages < pagesPerStep && current !== undefined; pages += 1) {
      const { names, next } = await readLockNames(node, current.after)
      for (const name of names) current.names.set(name.lease, name)
      current.after = next
      current.isTruncated = next !== undefined && current.names.size >= namesMax
      if (next === undefined || current.isTruncated) [previous, current] = [current, undefined]
    }
    const added = [...(current?.names.values() ?? [])].filter(
      ({ lease }) => !previous?.names.has(lease),
    )
    return {
      names: [...(previous?.names.values() ?? []), ...added],
      lagMs:
        previous === undefined || previous.isTruncated
          ? undefined
          : Math.round(clock.monotonicMs() - previous.beganMs),
    }
  }

  function forget(): void {
    previous = undefined
    current = undefined
  }

  return () => {
    expiry?.cancel()
    stepping ??= step().finally(() => {
      stepping = undefined
      expiry = timers.schedule(forgetAfterMs, forget, { background: true })
    })
    return stepping
  }
}
