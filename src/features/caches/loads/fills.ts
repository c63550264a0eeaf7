/**
 * The life of a fill lease: it is claimed, and ends with the loaded value or with its release.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { CacheAnswer, FillRight } from '../../../core/ports/data/cache-store.ts'
import type { CacheContext } from '../context.ts'
import type { Cleanup } from '../entries/cleanup.ts'
import type { Tags } from '../entries/tags.ts'
import { mayHaveOtherVersions, withOtherVersions } from '../entries/versions.ts'
import type { EntryCodec } from '../entry.ts'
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
      const position = lease && (await tags.position())
      const resetTags = lease && mappings.length > 0 ? await resetTagsOf(shared) : []
      const keyTags = spellingTags(runtime, mappings, key)
      // After a failure, which the shared tier reports, the value is not stored.
      const before =
        lease && keyTags.length > 0 ? await tags.versions(keyTags, timeoutMs).catch(() => []) : []
      const request: LoadRequest = {
        key,
        flight,
        load,
        isRefresh,
        tagKeys: [...resetTags, ...keyTags],
        freshMs: undefined,
      }
      const loadedAt = tick()
      const beganMs = clock.monotonicMs()
      const value = await sourceCalls.load(request)
      const nowMs = clock.monotonicMs()
      const { tagKeys, freshMs } = request
      observer.measure('cacheLoadMs', nowMs - beganMs, { cache: name })
      let { text, retainMs, withTags } = await entries.encode(value, nowMs - beganMs, freshMs)
      const onlyLocal = (unstored: Unstored): LoadResult => ({
        // The near tier follows tags by their keys, and needs no versions.
        text: tagKeys.length > 0 ? withTags(tagKeys.map((tagKey) => [tagKey, ''])) : text,
        endsMs: nowMs + retainMs,
        currentAt: loadedAt,
        currentAtMs: beganMs,
        unstored,
      })
      if (!lease) return onlyLocal('unavailable')
      const filledAt = tick()
      try {
        if (tagKeys.length > 0) {
          const versions = await tags.versions(tagKeys, retainMs)
          text = withTags(versions)
          const hasRowChanged = versions.some(
            ([tag, version]) => tag === keyTags[0] && version !== before[0]?.[1],
          )
          if (hasRowChanged || (await tags.mayBeDeletedSince(position, tagKeys))) {
            // A version that no tag has makes this a miss, which shows the waiters that a load was discarded.
            const discarded = withTags([[tagKeys[0] as string, random.id('cache-tag')]])
            await (isRefresh ? release(lease) : fill(lease, discarded, timeoutMs))
            if (position === undefined) return onlyLocal('unavailable')
            return { text, endsMs: 0, currentAt: loadedAt }
          }
        }
        const isStored = mayHaveOtherVersions(claim.answer?.value, text)
          ? await fillBeside(lease, claim, text, retainMs)
          : await fill(lease, text, retainMs)
        if (isStored) {
          cleanup.countWrite()
          return { text, endsMs: nowMs + retainMs, currentAt: filledAt, currentAtMs: nowMs }
        }
      } catch (error) {
        if (outcomeOf(error) === 'invalid')
          observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
        runtime.tasks.spawn('cache-release', () => giveUp(lease))
        return onlyLocal(outcomeOf(error) === 'invalid' ? 'refused' : 'unavailable')
      }
      return { text, endsMs: 0, currentAt: loadedAt }
    },
  }
}
