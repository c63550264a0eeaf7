/**
 * A multi-value register: the concurrent versions of one key, how two copies of them merge, and what a reader sees. The
 * vector of the whole copy is the causal context (Almeida, Shoker, Baquero, "Delta State Replicated Data Types", 2018).
 */
import type { Version } from './types.ts'
import { type Dot, includes, type Vector } from './vector.ts'

export function hasDot(versions: readonly Version[], { member, time }: Dot): boolean {
  return versions.some((version) => version.time === time && version.member === member)
}

/** A version that one side covers and does not have was replaced there. @returns `ours` itself if nothing changes. */
export function mergeVersions(
  ours: readonly Version[],
  ourVector: Vector,
  theirs: readonly Version[],
  theirVector: Vector,
): readonly Version[] {
  const kept = ours.filter((version) => !includes(theirVector, version) || hasDot(theirs, version))
  const added = theirs.filter((version) => !includes(ourVector, version))
  if (added.length === 0) return kept.length === ours.length ? ours : kept
  return kept.length === 0 ? added : [...kept, ...added].sort(byRank)
}

function byRank(left: Version, right: Version): number {
  return right.term - left.term || right.time - left.time || right.member - left.member
}

export function visibleVersions(versions: readonly Version[]): readonly Version[] {
  const visible: Version[] = []
  for (const version of versions) {
    if (version.value !== null) visible.push(version)
    if (version.isExclusive) break
  }
  return visible
}

export function valuesOf(versions: readonly Version[]): readonly string[] {
  return visibleVersions(versions).map(({ value }) => value as string)
}

const versionOverhead = 200

/** Characters of keys and values, and an allowance for the bookkeeping of each version. */
export function sizeOf(key: string, versions: readonly Pick<Version, 'value'>[]): number {
  let size = 0
  for (const { value } of versions) size += versionOverhead + key.length + (value?.length ?? 0)
  return size
}
