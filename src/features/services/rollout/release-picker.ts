/**
 * Routing by release: sends a percentage of the users to the canary and the others to the present release, each side with
 * a picker of its own. While all endpoints run one release it opens no store and only passes the picks on.
 */
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { type Choice, causes, type EndpointFilter } from '../balancing/picker.ts'
import { byRelease, type Endpoint, releaseOf } from '../endpoint.ts'
import { textHash } from '../hashing/half-sip-hash.ts'
import type { HealthyPicker } from '../health/healthy-picker.ts'
import { countCall, emptySamples, type Sample } from './call-samples.ts'
import { canaryStartup } from './canary-startup.ts'
import { type CallerNode, followSplit } from './split-follower.ts'
import type { Split } from './traffic-split.ts'

export interface ReleasePicker extends Omit<HealthyPicker, 'checking' | 'hasStarted' | 'report'> {
  /** Set during the first read of the split and the first health checks, each for at most half a second. Meanwhile `pick` returns nothing. */
  readonly reading: Promise<void> | undefined
  listed(): readonly Endpoint[]
  /** For sticky sessions: this very endpoint, if it is usable and runs the release of this user. */
  pickAgain(endpoint: Endpoint, key: string | undefined): Choice | undefined
}

const firstReadMs = 500

/** The key of a pick identifies the user. Calls without a key are split at random. */
export function releasePicker(
  node: CallerNode,
  service: string,
  createPicker: (isCanary: boolean) => HealthyPicker,
  { hasChecks = false }: { readonly hasChecks?: boolean } = {},
): ReleasePicker {
  const { clock, random, tasks, timers } = node.runtime
  const startup = canaryStartup(clock)
  let canaryCount = 0
  /** `next` has the endpoints of the canary, and `present` those that get all other users. */
  const sides = { present: createPicker(false), next: createPicker(true) }
  let listed: readonly Endpoint[] = []
  /** Until the record is read: the release that was alone before, if one was. */
  let split: Split = {}
  /** The counts of the calls to each side. `followSplit` stores them, and supplies the object. */
  let samples = emptySamples()
  /** Maps a user to a percentile. It is seeded by the rollout, so that the same users are not always first. */
  let hash = textHash()
  /** Set while the stored split is followed, which is only while several releases or a canary are known. */
  let following: AbortController | undefined
  /** Pending during the first read of the split, if this process has never seen a single release to fall back on. */
  let reading: Promise<void> | undefined
  let isClosed = false

  /** The endpoints of a committed canary keep their picker, and with it their health and their calls in flight. */
  function promote(): void {
    sides.present.close()
    sides.present = sides.next
    sides.next = createPicker(true)
  }

  function follow(): void {
    following = new AbortController()
    const { signal } = following
    const read = new Promise<void>((resolve) => {
      signal.addEventListener('abort', () => resolve())
      tasks.spawn(`traffic split of ${service}`, () =>
        followSplit(node, service, signal, (stored, fresh) => {
          if (split.canary !== undefined && stored.present === split.canary.release) promote()
          split = stored
          samples = fresh
          hash = textHash(split.rollout)
          splitEndpoints()
          resolve()
        }),
      )
    })
    if (split.present !== undefined) return
    reading = settledWithin(timers, firstReadMs, read).then(() => {
      reading = undefined
    })
  }

  /** Gives each side its endpoints, after a change of the list or of the split. */
  function splitEndpoints(): void {
    const releases = byRelease(listed.filter(({ weight }) => weight > 0))
    const { canary } = split
    if (releases.size <= 1 && canary === undefined) {
      following?.abort()
      following = undefined
      split = { present: [...releases.keys()][0] }
    } else if (following === undefined && !isClosed) follow()
    const next = (canary && releases.get(canary.release)) ?? []
    const present = split.present === undefined ? undefined : releases.get(split.present)
    sides.next.update(next)
    canaryCount = next.length
    if (!hasChecks) startup.update(next)
    // Without a process of the present release, any other is better than no answer.
    sides.present.update(
      present ?? listed.filter((endpoint) => releaseOf(endpoint) !== canary?.release),
    )
  }

  /** A user who is in at 1 % is in at 10 %, in every process. */
  function sideOf(key: string | undefined): keyof typeof sides {
    if (!sides.next.hasStarted() || startup.paused().length >= canaryCount) return 'present'
    const place = key === undefined ? random.fraction('rollout') : hash(key).high / 2 ** 32
    return place * 100 < (split.canary?.percent ?? 0) ? 'next' : 'present'
  }

  function pickFrom(
    side: keyof typeof sides,
    tried?: ReadonlySet<string>,
    key?: string,
    prefers?: EndpointFilter,
  ) {
    const paused = side === 'next' ? startup.paused() : []
    const avoided = paused.length === 0 ? tried : new Set([...paused, ...(tried ?? [])])
    const choice = sides[side].pick(avoided, key, undefined, prefers)
    return choice && measured(choice, side)
  }

  const measured = (choice: Choice, side: keyof typeof sides): Choice =>
    startup.watch(withMeasurement(choice, samples[side], side === 'next'))

  return {
    name: sides.present.name,
    get reading() {
      return reading ?? sides.present.checking()
    },
    update(endpoints) {
      listed = endpoints
      splitEndpoints()
    },
    pick(tried, key, lacking, prefers) {
      if (reading !== undefined || sides.present.checking() !== undefined) return undefined
      if (split.canary === undefined) return sides.present.pick(tried, key, undefined, prefers)
      // A call that the canary has failed is tried again by the present release.
      const isRescued = [...(tried ?? [])].some((id) => sides.next.stateOf(id) !== undefined)
      const choice = pickFrom(isRescued ? 'present' : sideOf(key), tried, key, prefers)
      if (choice !== undefined && !lacking?.has(choice.endpoint.id)) return choice
      // Only the canary has a procedure that its release adds.
      choice?.finish('cancelled', 0)
      return pickFrom('next', tried, key, prefers) ?? choice
    },
    pickAgain(endpoint, key) {
      const side = sideOf(key)
      const state = sides[side].stateOf(endpoint.id)
      if (state !== 'healthy' && state !== 'warming') return undefined
      const finish: Choice['finish'] = (result, _tookMs, _isError, cause) =>
        sides[side].report(endpoint.id, result, cause)
      return measured({ endpoint, finish }, side)
    },
    stateOf: (id) => sides.present.stateOf(id) ?? sides.next.stateOf(id),
    reasonOf: (id) =>
      startup.isStarting(id)
        ? 'is unavailable, and may still be starting'
        : (sides.present.reasonOf(id) ?? sides.next.reasonOf(id)),
    listed: () => listed,
    close() {
      isClosed = true
      following?.abort()
      for (const side of Object.values(sides)) side.close()
    },
  }
}

/**
 * Wraps a choice, so that its call is counted in the sample of its release. The retry host may report a call before it
 * finishes, and more than once, so each flag lets one count rise at most once. `skip` and `cancelled` set the flags in
 * advance, which keeps the call out of the calls and the errors.
 */
function withMeasurement(choice: Choice, sample: Sample, isCanary: boolean): Choice {
  let isFinished = false
  let isBlamed = false
  let isCounted = false
  let isUnserved = false
  let isUnhedged = false
  function count(tookMs: number): void {
    if (!isCounted) countCall(sample, false, tookMs)
    isCounted = true
  }
  function blame(): void {
    if (!isBlamed) sample.errors += 1
    isBlamed = true
  }
  function cancelled(): void {
    if (isFinished || isCounted) return
    sample.cancelled = (sample.cancelled ?? 0) + 1
    isCounted = true
    isBlamed = true
  }
  function overtaken(): void {
    if (!isFinished && !isBlamed) sample.overtaken = (sample.overtaken ?? 0) + 1
  }
  function unhedged(): void {
    if (!isUnhedged && !isBlamed) sample.unhedged = (sample.unhedged ?? 0) + 1
    isUnhedged = true
  }
  function unserved(count: 'unserved' | 'abandoned'): void {
    if (!isUnserved && !isBlamed) sample[count] = (sample[count] ?? 0) + 1
    isUnserved = true
  }
  const abandoned = (): void => unserved('abandoned')
  function skip(): void {
    isCounted = true
    isBlamed = true
  }
  return {
    endpoint: choice.endpoint,
    responded: choice.responded,
    finish(result, tookMs, isError = false, cause) {
      if (isFinished) return
      isFinished = true
      choice.finish(result, tookMs, isError, cause)
      // Abandoned calls count too: a release that hangs until its callers give up must not look healthy.
      if (result === 'cancelled' && tookMs === 0) return
      count(tookMs)
      // A stalled body is among the abandoned ones, of which only an excess counts.
      if (isError || (result !== 'succeeded' && cause !== causes.stalled)) blame()
      else if (cause === causes.rejected || cause === causes.overloaded) unserved('unserved')
    },
    release: { isCanary, count, blame, cancelled, overtaken, unhedged, abandoned, skip },
  }
}
