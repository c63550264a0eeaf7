/**
 * The life of a fill lease: it is claimed, and ends with the loaded value or with its release.
 *
 * A load races with changes of its source, and must never store a value from before an invalidation. There are three guards:
 *
 * | what is invalidated | guard | read before the load | checked after it |
 * | --- | --- | --- | --- |
 * | the key | the lease, which a deletion revokes | the claim | by the store, in `fill` |
 * | a tag | the log of deleted tags (`tags.ts`) | a position in the log | after the tags' versions are read |
 * | the key in another spelling | the version of its spelling tag, which is dropped without the log | that version | with the other versions |
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { CacheAnswer, FillRight } from '../../../core/ports/data/cache-store.ts'
import type { CacheContext } from '../context.ts'
import type { Cleanup } from '../entries/cleanup.ts'
import type { TagPosition, Tags } from '../entries/tags.ts'
import { mayHaveOtherVersions, withOtherVersions } from '../entries/versions.ts'
import type { EncodedEntry, EntryCodec, TagVersions } from '../entry.ts'
import { resetTagsOf } from '../invalidation/follows.ts'
import { spellingTags } from '../invalidation/spellings.ts'
import type { Unstored } from '../near-tier.ts'
import type { Load, Settings } from '../options.ts'
import type { SharedTier } from '../shared-tier.ts'
import type { Flight } from '../single-flight.ts'
import type { FailureNotices } from './failure-notices.ts'
import type { LoadRequest, SourceCalls } from './source-calls.ts'

export interface LoadResult {
  readonly text: string
  /** The expiry time on the monotonic clock. It is 0 if the value must not be cached locally. */
  readonly endsMs: number
  /** A `tick` at which this value included every completed change. */
  readonly currentAt: number
  /** The monotonic time of that tick. */
  readonly currentAtMs?: number
  /** Why the store does not have the value. */
  readonly unstored?: Unstored
}

export interface Claim {
  /** `undefined` if the store has failed. */
  readonly answer: CacheAnswer | undefined
  readonly requestedMs: number
}

export interface Fills {
  /** Reads a key, and asks for its lease if it has at most `staleMs` left. */
  claim(storedKey: string, staleMs: number): Promise<CacheAnswer>
  /** Stores the value if the claim got the lease. After an error, the caller still holds that lease. */
  loadAndFill(
    key: string,
    claim: Claim,
    flight: Flight,
    load?: Load<unknown>,
    isRefresh?: boolean,
  ): Promise<LoadResult>
  /** Errors are ignored, because an unreleased lease expires. */
  release(lease: FillRight | undefined): Promise<void>
  /** Releases the lease, and tells the waiters that no value will come. */
  giveUp(lease: FillRight | undefined): Promise<void>
}

interface FillParts<Value> {
  readonly shared: SharedTier
  readonly entries: EntryCodec<Value>
  readonly tags: Tags
  readonly cleanup: Cleanup
  readonly sourceCalls: SourceCalls
  readonly notices: FailureNotices
}

/** What is read before a load, to detect the invalidations during it. */
interface Baseline {
  /** `undefined` without a lease, or if the store has failed. */
  readonly position: TagPosition | undefined
  /** The tags that the entry gets whatever the load adds. */
  readonly tagKeys: readonly string[]
  readonly spellingTag: string | undefined
  /** `undefined` if it could not be read, which then counts as a change. */
  readonly spellingVersion: string | undefined
}

/** An encoded value, with the tags that its load has named. */
interface Loaded extends EncodedEntry {
  readonly tagKeys: readonly string[]
  /** The `tick` and the monotonic time before the source was called. */
  readonly beganAt: number
  readonly beganMs: number
  readonly endedMs: number
}

/** For a value that the store does not have. The near tier follows tags by their keys, and needs no versions. */
function onlyLocal(loaded: Loaded, unstored: Unstored): LoadResult {
  const { tagKeys, withTags } = loaded
  return {
    text: tagKeys.length > 0 ? withTags(tagKeys.map((tagKey) => [tagKey, ''])) : loaded.text,
    endsMs: loaded.endedMs + loaded.retainMs,
    currentAt: loaded.beganAt,
    currentAtMs: loaded.beganMs,
    unstored,
  }
}

/** For a value that may be outdated. Only the callers who asked before its load began may use it, and nobody keeps it. */
const overtaken = (text: string, { beganAt }: Loaded): LoadResult => ({
  text,
  endsMs: 0,
  currentAt: beganAt,
})

export function createFills<Value>(
  { node, name, tick }: CacheContext,
  { timeoutMs, mappings }: Settings<Value>,
  { shared, entries, tags, cleanup, sourceCalls, notices }: FillParts<Value>,
): Fills {
  const { runtime, observer } = node
  const { clock, random } = runtime

  const fill = (lease: FillRight, text: string, retainMs: number): Promise<boolean> =>
    shared.execute((store) => store.fill(lease, text, retainMs), lease.key)

  async function release(lease: FillRight | undefined): Promise<void> {
    if (lease) await shared.execute((store) => store.release(lease)).catch(() => {})
  }
  async function giveUp(lease: FillRight | undefined): Promise<void> {
    if (lease) await Promise.all([notices.post(lease.key), release(lease)])
  }

  /** Keeps the values of other versions, unless they have gone since the claim or make the entry too large. */
  async function fillBeside(
    lease: FillRight,
    { answer, requestedMs }: Claim,
    text: string,
    retainMs: number,
  ): Promise<boolean> {
    const { stepMs } = (await shared.open()).capabilities
    const passedMs = clock.monotonicMs() - requestedMs + stepMs
    const old = { value: answer?.value ?? '', leftMs: Math.floor((answer?.leftMs ?? 0) - passedMs) }
    const all = withOtherVersions({ value: text, leftMs: retainMs }, old)
    try {
      if (all && (await fill({ ...lease, needsValue: true }, all.value, all.leftMs))) return true
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
    }
    return fill(lease, text, retainMs)
  }

  async function readBaseline(key: string, lease: FillRight | undefined): Promise<Baseline> {
    const position = lease && (await tags.position())
    const resetTags = lease && mappings.length > 0 ? await resetTagsOf(shared) : []
    const keyTags = spellingTags(runtime, mappings, key)
    // The shared tier reports a failure.
    const versions =
      lease && keyTags.length > 0 ? await tags.versions(keyTags, timeoutMs).catch(() => []) : []
    return {
      position,
      tagKeys: [...resetTags, ...keyTags],
      spellingTag: keyTags[0],
      spellingVersion: versions[0]?.[1],
    }
  }

  async function loadAndEncode(request: LoadRequest): Promise<Loaded> {
    const beganAt = tick()
    const beganMs = clock.monotonicMs()
    const value = await sourceCalls.load(request)
    const endedMs = clock.monotonicMs()
    // The user's `load` may have changed these two.
    const { tagKeys, freshMs } = request
    observer.measure('cacheLoadMs', endedMs - beganMs, { cache: name })
    const encoded = await entries.encode(value, endedMs - beganMs, freshMs)
    return { ...encoded, tagKeys, beganAt, beganMs, endedMs }
  }

  /** @param versions must have been read before this call. */
  async function mayTagHaveChanged(
    baseline: Baseline,
    loaded: Loaded,
    versions: TagVersions,
  ): Promise<boolean> {
    const { spellingTag, spellingVersion, position } = baseline
    if (versions.some(([tag, version]) => tag === spellingTag && version !== spellingVersion))
      return true
    return tags.mayBeDeletedSince(position, loaded.tagKeys)
  }

  async function storeIfCurrent(
    lease: FillRight,
    claim: Claim,
    baseline: Baseline,
    loaded: Loaded,
    isRefresh: boolean,
  ): Promise<LoadResult> {
    const { tagKeys, retainMs, withTags, endedMs } = loaded
    // If the guards pass after this tick, no invalidation had completed by then.
    const checkedAt = tick()
    let { text } = loaded
    if (tagKeys.length > 0) {
      const versions = await tags.versions(tagKeys, retainMs)
      text = withTags(versions)
      if (await mayTagHaveChanged(baseline, loaded, versions)) {
        // A version that no tag has makes this a miss, which shows the waiters that a load was discarded.
        const discarded = withTags([[tagKeys[0] as string, random.id('cache-tag')]])
        await (isRefresh ? release(lease) : fill(lease, discarded, timeoutMs))
        const hasStoreFailed = baseline.position === undefined
        return hasStoreFailed ? onlyLocal(loaded, 'unavailable') : overtaken(text, loaded)
      }
    }
    const isStored = mayHaveOtherVersions(claim.answer?.value, text)
      ? await fillBeside(lease, claim, text, retainMs)
      : await fill(lease, text, retainMs)
    if (!isStored) return overtaken(text, loaded)
    cleanup.countWrite()
    return { text, endsMs: endedMs + retainMs, currentAt: checkedAt, currentAtMs: endedMs }
  }

  return {
    release,
    giveUp,
    claim(storedKey, staleMs) {
      const answer = shared.read(storedKey, { ttlMs: timeoutMs, staleMs })
      sourceCalls.expect(answer)
      return answer
    },
    async loadAndFill(key, claim, flight, load, isRefresh = false) {
      const lease = claim.answer?.right
      const baseline = await readBaseline(key, lease)
      const { tagKeys } = baseline
      const loaded = await loadAndEncode({
        key,
        flight,
        load,
        isRefresh,
        tagKeys,
        freshMs: undefined,
      })
      if (!lease) return onlyLocal(loaded, 'unavailable')
      try {
        return await storeIfCurrent(lease, claim, baseline, loaded, isRefresh)
      } catch (error) {
        const isRefused = outcomeOf(error) === 'invalid'
        if (isRefused) observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
        runtime.tasks.spawn('cache-release', () => giveUp(lease))
        return onlyLocal(loaded, isRefused ? 'refused' : 'unavailable')
      }
    },
  }
}
