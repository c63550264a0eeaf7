/**
 * What a request does to the local replica: read, write, compare-and-set, expiry and eviction. The coordinator decides
 * when it runs and when its answer counts.
 */
import type { Context } from './context.ts'
import type { CallMessage, CallResult, Version } from './types.ts'
import { covers, includes, join, type Vector, withDot } from './vector.ts'
import { sizeOf, valuesOf, visibleVersions } from './versions.ts'

export interface Operations {
  execute(request: CallMessage): CallResult
  /** Scans `count` keys and deletes the expired ones. Only a leader may call it. */
  sweep(count: number): void
  /** Drops the cursor, because an idle map iterator retains deleted keys. */
  endSweep(): void
}

const tombstone = { value: null, isExclusive: true }
const changedKeysMax = 1_000
/** Limits the siblings of one key, so that they fit into a message. */
const entrySizeMax = 1_048_576

export function createOperations(context: Context): Operations {
  const { replica, settings } = context
  const { sizeMax = 268_435_456, evicts = false } = settings
  let cursor: Iterator<string, undefined> | undefined
  const isNearlyFull = (): boolean => evicts && replica.size() > 0.9 * sizeMax
  const leftMsOf = (version: Version | undefined): number | undefined =>
    version?.expiresAtMs === undefined ? undefined : version.expiresAtMs - context.wallMs()
  const hasExpired = (version: Version | undefined): boolean => (leftMsOf(version) ?? 1) <= 0

  function sweep(count: number): void {
    cursor ??= replica.entries.keys()
    for (let left = count; left > 0 && cursor !== undefined; left -= 1) {
      const key: string | undefined = cursor.next().value
      if (key === undefined) cursor = undefined
      else if (!replica.tombstones.has(key) && (isNearlyFull() || hasExpired(replica.get(key)[0])))
        replica.write(context.wallMs(), key, tombstone)
    }
  }

  /**
   * A leader writes again what it finds from an earlier term. Otherwise an unconfirmed write of a term in between could
   * arrive later and outrank it, as in figure 8 of the Raft paper.
   */
  function adopt(key: string): void {
    const [top] = replica.get(key)
    if (top === undefined) return
    if (hasExpired(top)) replica.write(context.wallMs(), key, tombstone)
    else if (top.term < replica.header().term) replica.write(context.wallMs(), key, top)
  }

  function write(
    { request, keepsSiblings }: CallMessage,
    value: string | null,
  ): CallResult['status'] {
    const { key, consistency, expected, replaces, tag, retainMs } = request
    const versions = replica.get(key)
    if (expected !== undefined && expected !== (visibleVersions(versions)[0]?.tag ?? null))
      return 'conflict'
    const siblings = replaces
      ? visibleVersions(versions).filter((version) => !includes(replaces, version))
      : []
    const size = sizeOf(key, [{ value }, ...siblings])
    const growth = size - sizeOf(key, versions)
    if (growth > 0 && (size > entrySizeMax || replica.size() + growth > sizeMax)) return 'full'
    const wallMs = context.wallMs()
    const isExclusive = !keepsSiblings || consistency === 'linearizable' || consistency === 'serial'
    const expiresAtMs = retainMs === undefined ? undefined : wallMs + retainMs
    replica.write(wallMs, key, { value, isExclusive, tag, expiresAtMs }, siblings)
    return 'ok'
  }

  function changes(since: Vector): CallResult {
    const { vector: position, collected } = replica.header()
    const delta = covers(since, collected) ? replica.delta(since, changedKeysMax) : undefined
    const values = delta?.entries.map(([key]) => key) ?? []
    return { status: delta ? 'ok' : 'conflict', values, position }
  }

  return {
    sweep,
    endSweep() {
      cursor = undefined
    },
    execute(call) {
      const { request, needs } = call
      const { key, value, consistency, changedSince } = request
      if (changedSince !== undefined) return changes(changedSince)
      if (consistency === 'serial') {
        // More keys than a write can add, so expiry keeps up with any rate.
        if (value !== undefined) sweep(isNearlyFull() ? 64 : 2)
        adopt(key)
      }
      const status = value === undefined ? 'ok' : write(call, value)
      const versions = replica.get(key)
      const [top] = versions
      const position =
        top === undefined
          ? join(needs, replica.header().collected)
          : versions.reduce(withDot, needs)
      if (value !== undefined || hasExpired(top)) return { status, values: [], position }
      return { status, values: valuesOf(versions), position, tag: top?.tag, leftMs: leftMsOf(top) }
    },
  }
}
