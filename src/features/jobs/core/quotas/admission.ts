/**
 * The quotas of one worker. A job's quotas depend on its input, which a worker sees only by leasing the job. So the worker
 * leases a job, asks the limiters, and releases it if they refuse. Its `GroupQueue` then tells the fetch to skip that group.
 * The job store knows nothing of quotas.
 *
 * A group is *limited* from its first refusal. It is then either *closed*, and waits for its quota, or *open*, and the worker
 * may lease a few of its jobs to ask again (`group-queue.ts` has these states). A *turn* is the place of a leased job in its
 * group. A *visit* is a fetch for one particular group, and a *share* is the part of a fetch that is meant for one group.
 *
 * For example, the quota of the group `acme` is exhausted:
 * 1. `onRefused` adds the group to `#limited`, and `slotsFor` gives 0.
 * 2. When its wait is over, `onChange` adds the group to `#toVisit`, and the worker fetches from it.
 * 3. When the group is free again, `onChange` removes it from `#limited`, and from `#queues` once it is idle.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { ClosedError } from '../../../../core/errors/errors.ts'
import type { Share } from '../../../../core/ports/jobs/job-exchange.ts'
import type { Limit } from '../../../../core/resilience/limiter/limits.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Claim, JobClientOptions, QuotaWait } from '../internal-types.ts'
import { type GroupOwner, GroupQueue, type Turn } from './group-queue.ts'

export interface AdmissionListener {
  /** A group has jobs to fetch. */
  onOpened(): void
  /** `waits` has changed. */
  onWaitsChanged(): void
}

/** A further group that is refused is not remembered, and the worker looks at no new group for `overflowPauseMs`. */
const limitedMax = 10_000
const overflowPauseMs = 1_000
const announced = { everyMs: 1_000, limitersMax: 10, groupsMax: 20 } as const
const reportEveryMs = 60_000

export class QuotaAdmission implements GroupOwner {
  readonly runtime: Runtime
  /** Whether the last decision left the quotas far from exhausted. `GroupQueue` sets it. */
  hasHeadroom = false
  /** What the groups wait for, at most a second old. */
  waits: readonly QuotaWait[] = []
  readonly #options: JobClientOptions
  readonly #listener: AdmissionListener
  /** The groups that are limited, or have leased jobs that wait for a decision. */
  readonly #queues = new Map<string, GroupQueue>()
  readonly #limited = new Set<GroupQueue>()
  /** Limited groups that are open. The fetch goes to them directly, because a scan would have to pass all closed ones. */
  readonly #toVisit = new Set<string>()
  readonly #reportedAtMs = new Map<string, number>()
  #overflowUntilMs = 0
  #waitsTimer: Timer | undefined
  #isClosed = false

  constructor(options: JobClientOptions, listener: AdmissionListener) {
    this.runtime = options.node.runtime
    this.#options = options
    this.#listener = listener
  }

  get limitedCount(): number {
    return this.#limited.size
  }

  /** Call this in the order of the fetch, and `turn.queue.remove` when the job starts or has been released. */
  enqueue(claim: Claim): Turn {
    const { group } = claim.job
    const queue = this.#queues.get(group) ?? new GroupQueue(group, this)
    this.#queues.set(group, queue)
    return queue.add(claim)
  }

  /** Gives back the quotas of a job that was admitted, and then did not start. */
  refundAll(turn: Turn): void {
    for (const limit of turn.limits ?? []) void this.#refund(turn, limit)
  }

  /** Lets the attempt of a turn give back a part of a quota, but in all no more than it has taken. */
  refunderOf(turn: Turn): NonNullable<Claim['refundQuota']> {
    let leftByKey: Map<string, number> | undefined
    return (limiter, key, cost) => {
      const storedKey = limiter.toRequest(key, 0, undefined).key
      const limit = turn.limits?.find(({ request }) => request.key === storedKey)
      if (limit === undefined) return undefined
      leftByKey ??= new Map()
      const left = leftByKey.get(storedKey) ?? limit.request.cost
      const unused = Math.min(Math.floor(cost), left)
      if (unused <= 0) return Promise.resolve()
      leftByKey.set(storedKey, left - unused)
      return this.#refund(turn, { limiter, request: { ...limit.request, cost: unused } })
    }
  }

  /** How many jobs of the group the worker may lease now. */
  slotsFor(group: string): number {
    const queue = this.#queues.get(group)
    if (queue?.limiter !== undefined) return queue.slots
    return this.runtime.clock.monotonicMs() < this.#overflowUntilMs ? 0 : Number.POSITIVE_INFINITY
  }

  /**
   * Whether a job of this fetch may well be refused. The fetch then counts no attempts, so that refused jobs lose none.
   * @param shares absent for a round-robin fetch, which names no groups.
   */
  mayRefuse(shares: readonly Share[] = []): boolean {
    const isLimited = ({ group }: Share): boolean => this.#queues.get(group)?.limiter !== undefined
    return !this.hasHeadroom || shares.some(isLimited)
  }

  get groupToVisit(): string | undefined {
    return this.#toVisit.values().next().value
  }

  /**
   * Records the result of a visit. A group with jobs moves to the end of `#toVisit`, so that groups take turns. After any other
   * result it is not visited again until its next `onChange`.
   * @param found `blocked`: the group has jobs, which `permits` or `rate` hold back.
   */
  onVisited(group: string, found: 'nothing' | 'blocked' | 'jobs'): void {
    if (!this.#toVisit.delete(group)) return
    if (found === 'jobs') this.#toVisit.add(group)
    if (found !== 'nothing') return
    const queue = this.#queues.get(group) as GroupQueue
    queue.onFoundEmpty()
    this.#updateWaitsSoon()
    if (queue.limiter === undefined) this.onChange(queue)
  }

  /** Brings `#toVisit`, `#queues` and `#limited` in line with the state of the group. */
  onChange(queue: GroupQueue): void {
    const { group } = queue
    const isLimited = queue.limiter !== undefined
    if (isLimited && queue.slots > 0) {
      this.#toVisit.add(group)
      this.#listener.onOpened()
      return
    }
    this.#toVisit.delete(group)
    if (isLimited) return
    if (queue.isIdle && this.#queues.get(group) === queue) this.#queues.delete(group)
    if (!this.#limited.delete(queue)) return
    this.#updateWaitsSoon()
    this.#listener.onOpened()
  }

  onRefused(queue: GroupQueue, { limiter: { labels } }: Limit): void {
    const { node, name } = this.#options
    this.hasHeadroom = false
    node.observer.count('jobsDeferred', { name, ...labels })
    if (this.#isReportDue(`reached/${labels.limiter}`))
      node.observer.event('jobQuotaReached', { name, ...labels })
    const isOverflow = this.#limited.size >= limitedMax && !this.#limited.has(queue)
    if (isOverflow) this.#overflowUntilMs = this.runtime.clock.monotonicMs() + overflowPauseMs
    if (isOverflow || this.#isClosed) {
      queue.reset()
      return
    }
    this.#limited.add(queue)
    this.#updateWaitsSoon()
  }

  onFailure({ limiter: { labels } }: Limit, error: unknown): void {
    const { node, name } = this.#options
    if (this.#isClosed || !this.#isReportDue(`failed/${labels.limiter}`)) return
    node.observer.event('jobQuotaUnavailable', { name, ...labels, ...errorFields(error) })
  }

  /** Leaves all lines, so that the other names of this process do not wait for a worker that fetches no more. */
  close(): void {
    this.#isClosed = true
    this.#waitsTimer?.cancel()
    for (const queue of this.#limited) queue.reset()
    this.#limited.clear()
    this.#toVisit.clear()
  }

  /** Never rejects. A refund that fails only leaves the quota underused. */
  async #refund({ countedAtMs }: Turn, limit: Limit): Promise<void> {
    if (countedAtMs === undefined) return
    const { algorithm, everyMs } = limit.request
    // A refund in a later window would let that window exceed its count.
    const nowMs = this.runtime.clock.wallMs()
    const isLaterWindow = Math.floor(nowMs / everyMs) !== Math.floor(countedAtMs / everyMs)
    if (algorithm !== 'bucket' && isLaterWindow) return
    try {
      await limit.limiter.rates.refund(limit.request)
    } catch (error) {
      if (!(error instanceof ClosedError)) this.onFailure(limit, error)
    }
  }

  #isReportDue(subject: string): boolean {
    const nowMs = this.runtime.clock.monotonicMs()
    const lastMs = this.#reportedAtMs.get(subject) ?? Number.NEGATIVE_INFINITY
    if (nowMs - lastMs < reportEveryMs) return false
    this.#reportedAtMs.set(subject, nowMs)
    return true
  }

  #updateWaitsSoon(): void {
    if (this.#waitsTimer !== undefined || this.#isClosed) return
    const update = (): void => {
      this.#waitsTimer = undefined
      const waits = describeWaits(this.#limited)
      if (JSON.stringify(waits) === JSON.stringify(this.waits)) return
      this.waits = waits
      this.#listener.onWaitsChanged()
    }
    this.#waitsTimer = this.runtime.timers.schedule(announced.everyMs, update, { background: true })
  }
}

/** Keys are left out, because they can be secrets or personal data. Groups are stored in the clear anyway. */
function describeWaits(queues: Iterable<GroupQueue>): QuotaWait[] {
  const byLimiter = new Map<string, { limiter: string; groupCount: number; groups: string[] }>()
  let named = 0
  for (const { limiter = '', group, isEmpty } of queues) {
    if (isEmpty) continue
    const wait = byLimiter.get(limiter) ?? { limiter, groupCount: 0, groups: [] }
    byLimiter.set(limiter, wait)
    wait.groupCount += 1
    if (named === announced.groupsMax) continue
    wait.groups.push(group)
    named += 1
  }
  return [...byLimiter.values()].slice(0, announced.limitersMax)
}
