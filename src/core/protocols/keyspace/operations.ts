/**
 * What a request does to the local replica: read, write, compare-and-set, expiry and eviction. The coordinator decides
 * when it runs and when its answer counts.
 *
 * A key has a list of concurrent versions, the highest rank first (`versions.ts`). A reader sees their values down to the first
 * exclusive version. A delete writes a tombstone, which is a version with the value `null`, and is collected once all members
 * have it. A position is a version vector, and `collected` is the position up to which tombstones may be gone.
 *
 * A write replaces all local versions, unless it has a `replaces` position that does not include some. Say a client reads
 * `a`, another writes `b`, and the first then writes `c` with the position of its read. `b` stays as a sibling, and if the
 * writer has `keepsSiblings` and a weak consistency level, readers get `c` and `b`.
 *
 * Only `serial` calls have a leader, so only they and the leader's sweep delete expired keys or evict. Any read hides an
 * expired value.
 */
import type { Context } from './context.ts'
import type { CallMessage, CallResult, Version } from './types.ts'
import { covers, includes, join, type Vector, withDot } from './vector.ts'
import { sizeOf, valuesOf, visibleVersions } from './versions.ts'

export interface Operations {
  execute(request: CallMessage): CallResult
  /** Scans the next `count` keys, and deletes the expired ones, or all of them while it must evict. Only a leader may call it. */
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
   * Runs before each `serial` call. It deletes an expired value, and rewrites a version of an earlier term in the current one.
   *
   * Suppose that the leader of term 3 returns a value of term 1. An unconfirmed write of term 2 could arrive later and outrank
   * it, as in figure 8 of the Raft paper. Once rewritten in term 3, the value outranks that write.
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
    // A write that does not grow the key always fits, so a full replica still allows deleting a value.
    if (growth > 0 && (size > entrySizeMax || replica.size() + growth > sizeMax)) return 'full'
    const wallMs = context.wallMs()
    const isExclusive = !keepsSiblings || consistency === 'linearizable' || consistency === 'serial'
    const expiresAtMs = retainMs === undefined ? undefined : wallMs + retainMs
    replica.write(wallMs, key, { value, isExclusive, tag, expiresAtMs }, siblings)
    return 'ok'
  }

  /**
   * Lists the keys changed after `since`. It is a `conflict` if they are too many, or if a collected tombstone could be among
   * them.
   */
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
      // The coordinator answers once a quorum has this position. It covers what the caller had seen (`needs`) and every version
      // of the key. A key without versions may have had a tombstone, so its position covers all that were collected.
      const position =
        top === undefined
          ? join(needs, replica.header().collected)
          : versions.reduce(withDot, needs)
      if (value !== undefined || hasExpired(top)) return { status, values: [], position }
      return { status, values: valuesOf(versions), position, tag: top?.tag, leftMs: leftMsOf(top) }
    },
  }
}
