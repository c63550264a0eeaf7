/**
 * Takes the quotas for the leased jobs of one group, in their order. The first job that is refused goes back to the store with
 * all jobs behind it, where they keep their places. The group is then closed until its line wakes it.
 *
 * From its first refusal a group is *limited*: the worker leases only `window` of its jobs at a time, because most of a full
 * fetch would go back again.
 *
 * | state | `limiter` | `#isOpen` | `slots` | it ends |
 * | --- | --- | --- | --- | --- |
 * | free | unset | yes | no limit | at a refusal: `#close` |
 * | closed | set | no | 0 | when its line calls `wake`, or at the recheck |
 * | trying | set | yes | `#window`, or 0 until its leased jobs are decided | at a refusal, or by `reset` when the window has outgrown its maximum or the group is empty |
 *
 * A *line* is the queue of the closed groups that wait for one quota (`lines.ts`). A group's `ticket` is its place there.
 */

import type { RateLeft } from '../../../../core/ports/rate-store.ts'
import {
  type Decision,
  type Limit,
  limitsMax,
  takeLimits,
} from '../../../../core/resilience/limiter/limits.ts'
import { outageRetryMs } from '../../../../core/resilience/limiter/outage.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Claim } from '../internal-types.ts'
import { capacityOfRequest, linesOf, type QuotaLine, type Waiter } from './lines.ts'

/** A leased job's place in the queue of its group. */
export interface Turn {
  readonly claim: Claim
  readonly queue: GroupQueue
  /** `skipped`: the job will not start for another reason, such as a shutdown. */
  state: 'queued' | 'admitted' | 'refused' | 'skipped'
  /** Set when the job is ready for the decision. */
  limits?: readonly Limit[]
  onDecided?: () => void
  /** The wall time before the limiter was asked, if its store has counted the job. */
  countedAtMs?: number | undefined
}

export interface GroupOwner {
  readonly runtime: Runtime
  /** How many groups are limited. */
  readonly limitedCount: number
  /** Whether the last decision left the quotas far from exhausted. */
  hasHeadroom: boolean
  /** Called when `slots` may have changed. */
  onChange(queue: GroupQueue): void
  onRefused(queue: GroupQueue, limit: Limit): void
  onFailure(limit: Limit, error: unknown): void
}

/** The window starts with one job to run and one to learn the next wait. It doubles, and beyond `max` the group is free again. */
const windowSize = { min: 2, max: 64 } as const
/**
 * A closed group is tried again this often, because its first job may have been cancelled or overtaken, or another process
 * may have reset the limit. With many groups the interval grows, so that the cost does not.
 */
const recheck = { minMs: 5_000, perGroupMs: 100, alignMs: 1_000 } as const
/** In an outage all keys fail, so their retries are spread too. */
const outageRetryPerGroupMs = 10
/** A line waits this long for a worker without a free slot. It waits twice as long whenever the same job has missed its turn. */
const grace = { minMs: 250, maxMs: 8_000 } as const
/** A job reserves its quota once others have delayed it by this much. */
const starvingMs = 1_000

/** The job at the head of a closed group. */
interface Head {
  readonly id: string
  /** When the limiter first expected to allow it. */
  expectedAtMs: number | undefined
  graceMs: number
}

export class GroupQueue implements Waiter {
  readonly group: string
  ticket: number = Number.POSITIVE_INFINITY
  cost = 1
  readyAtMs = 0
  isAwake = false
  /** The name of the limiter that has last refused a job. Set while the group is limited. */
  limiter: string | undefined
  /** The last visit found no waiting job. */
  isEmpty = false
  readonly #owner: GroupOwner
  #turns: Turn[] = []
  /** Refused jobs whose release is not stored yet. A fetch would get the jobs behind them. */
  #releasing = 0
  #isDeciding = false
  #isOpen = true
  #window: number = windowSize.min
  #head: Head | undefined
  #line: QuotaLine | undefined
  #recheckTimer: Timer | undefined
  #graceTimer: Timer | undefined

  constructor(group: string, owner: GroupOwner) {
    this.group = group
    this.#owner = owner
  }

  get isIdle(): boolean {
    return this.#turns.length === 0 && this.#releasing === 0 && !this.#isDeciding
  }

  /** How many jobs the worker may lease now. */
  get slots(): number {
    if (this.limiter === undefined) return Number.POSITIVE_INFINITY
    return this.#isOpen && this.isIdle ? this.#window : 0
  }

  add(claim: Claim): Turn {
    const turn: Turn = { claim, queue: this, state: 'queued' }
    this.isEmpty = false
    if (this.#isOpen && this.#releasing === 0) this.#turns.push(turn)
    else this.#refuse(turn)
    this.#owner.onChange(this)
    return turn
  }

  /** @param onDecided is called when the turn's state is no longer `queued`, in the order of the group. */
  decide(turn: Turn, limits: readonly Limit[], onDecided: () => void): void {
    turn.limits = limits
    turn.onDecided = onDecided
    if (turn.state === 'queued') this.#decideSoon()
    else onDecided()
  }

  /** Call this once for each turn, when its job starts or has been released. */
  remove(turn: Turn): void {
    if (turn.state === 'admitted') return
    if (turn.state === 'refused') this.#releasing -= 1
    if (turn.state === 'queued') {
      this.#turns = this.#turns.filter((other) => other !== turn)
      this.#decideSoon()
    }
    this.#owner.onChange(this)
  }

  wake(): void {
    const head = this.#head as Head
    this.isAwake = true
    this.#graceTimer = this.#schedule(head.graceMs, () => {
      head.graceMs = Math.min(grace.maxMs, 2 * head.graceMs)
      // The group keeps its ticket, so it is first again when it comes back.
      this.#leaveLine()
    })
    this.#isOpen = true
    this.#owner.onChange(this)
  }

  /** Another worker may only be asking for the group's one job, so the group keeps its ticket until the next recheck. */
  onFoundEmpty(): void {
    if (this.isEmpty || this.#head === undefined) this.reset()
    else this.#leaveLine()
    this.isEmpty = true
  }

  /** Ends the wait, and makes the group free again. */
  reset(): void {
    this.#endWait()
    this.#recheckTimer?.cancel()
    this.limiter = undefined
    this.#isOpen = true
  }

  /** Defers the decision, so that all jobs of a fetch share one call of the limiter. */
  #decideSoon(): void {
    if (this.#isDeciding || this.#turns[0]?.limits === undefined) return
    this.#isDeciding = true
    this.#owner.runtime.timers.defer(() => void this.#decideAll())
  }

  async #decideAll(): Promise<void> {
    const remaining = new Map<string, number>()
    let countMax = Number.POSITIVE_INFINITY
    while (this.#turns[0]?.limits !== undefined)
      countMax = await this.#decideFirst(remaining, countMax)
    this.#isDeciding = false
    if (this.limiter !== undefined && this.#head === undefined) {
      this.#window *= 2
      if (this.#window > windowSize.max) this.reset()
    }
    this.#owner.onChange(this)
  }

  /**
   * Asks for the first job, together with as many of the next as may fit.
   * @param remaining what the limiters have answered since the fetch, by key.
   * @returns the `countMax` of the next call.
   */
  async #decideFirst(remaining: Map<string, number>, countMax: number): Promise<number> {
    const { claim, limits = [] } = this.#turns[0] as Turn
    if (claim.isDraining || !claim.isHeld()) {
      settle(this.#turns.shift() as Turn, 'skipped')
      return countMax
    }
    const contended = limits.find((limit) => limit.request.cost > this.#roomFor(limit, this.ticket))
    if (contended !== undefined) {
      this.#close(contended)
      return countMax
    }
    const batch = mergeTurns(this.#turns, countMax, (limit) =>
      Math.min(
        remaining.get(limit.request.key) ?? capacityOfRequest(limit.request),
        this.#roomFor(limit, Number.POSITIVE_INFINITY),
      ),
    )
    const askedAtMs = this.#owner.runtime.clock.wallMs()
    const decision = await this.#ask(batch.limits, remaining)
    if (decision.allowed) {
      this.#endWait()
      for (const turn of this.#turns.splice(0, batch.count)) {
        if (decision.counted) turn.countedAtMs = askedAtMs
        settle(turn, 'admitted')
      }
      return Number.POSITIVE_INFINITY
    }
    if (batch.count === 1) this.#onRefusal(batch.limits, decision)
    return batch.count - 1
  }

  /** How much of the quota this group may ask for without overtaking the groups with earlier tickets. */
  #roomFor(limit: Limit, ticket: number): number {
    const line = linesOf(limit).byKey.get(limit.request.key)
    return line?.roomFor(ticket, this) ?? Number.POSITIVE_INFINITY
  }

  /** Never rejects. */
  async #ask(limits: readonly Limit[], remaining: Map<string, number>): Promise<Decision> {
    const decision =
      limits.length === 0
        ? { allowed: true, counted: false, left: [] }
        : await takeLimits(limits, {}).catch((error: unknown) => {
            // The limiter has stopped, or its engine rejects every call. Neither is the fault of the job.
            this.#owner.onFailure(limits[0] as Limit, error)
            const left = limits.map(() => ({ remaining: 0, retryAfterMs: outageRetryMs }))
            return { allowed: false, counted: false, left }
          })
    let hasHeadroom = decision.allowed
    for (const [index, limit] of limits.entries()) {
      const { key, cost } = limit.request
      const capacity = capacityOfRequest(limit.request)
      const left = decision.left[index] as RateLeft
      // A limiter that fails open reports no room, but allows everything.
      const room = decision.allowed && !decision.counted ? capacity : left.remaining
      remaining.set(key, room)
      linesOf(limit).byKey.get(key)?.setRoom(room)
      if (room < capacity / 2 || room < 4 * cost) hasHeadroom = false
    }
    this.#owner.hasHeadroom = hasHeadroom
    return decision
  }

  /** The group waits in the line of the quota that will take longest, and leaves its other quotas to other groups. */
  #onRefusal(limits: readonly Limit[], { counted, left }: Decision): void {
    const waitsMs = left.map(({ retryAfterMs }) => retryAfterMs)
    const index = waitsMs.indexOf(Math.max(...waitsMs))
    const limit = limits[index] as Limit
    const minMs = counted ? 1 : this.#owner.limitedCount * outageRetryPerGroupMs
    const waitMs = Math.max(minMs, waitsMs[index] as number)
    const { line, head, recheckMs } = this.#close(limit, waitMs)
    const { remaining, blockedMs } = left[index] as RateLeft
    line.setRoom(Math.min(remaining, this.cost - 1))
    if (!counted || blockedMs !== undefined) {
      // No other job has caused this wait.
      head.expectedAtMs = undefined
      return
    }
    head.expectedAtMs ??= this.readyAtMs
    const isStarving = this.readyAtMs - head.expectedAtMs >= starvingMs
    if (isStarving) void line.reserve(this, Math.min(waitMs, recheckMs))
  }

  /** @param waitMs absent if the limiter was not asked, because earlier waiters need what it has. */
  #close(limit: Limit, waitMs?: number): { line: QuotaLine; head: Head; recheckMs: number } {
    const lines = linesOf(limit)
    const { id } = (this.#turns[0] as Turn).claim.job
    for (const turn of this.#turns.splice(0)) this.#refuse(turn)
    if (this.#head?.id !== id) this.#head = { id, expectedAtMs: undefined, graceMs: grace.minMs }
    if (this.#line !== lines.byKey.get(limit.request.key)) this.#leaveLine()
    if (this.ticket === Number.POSITIVE_INFINITY) this.ticket = lines.nextTicket()
    this.#graceTimer?.cancel()
    this.isAwake = false
    this.#isOpen = false
    this.#window = windowSize.min
    this.limiter = limit.limiter.labels.limiter
    this.cost = Math.max(1, limit.request.cost)
    this.readyAtMs = waitMs === undefined ? 0 : lines.runtime.clock.monotonicMs() + waitMs
    const head = this.#head
    const line = lines.open(limit.request)
    this.#line = line
    line.join(this)
    // Only the first of each line has asked. It is tried more often, because the others wait for it.
    const groups = waitMs === undefined ? this.#owner.limitedCount : lines.byKey.size
    const recheckMs = Math.max(recheck.minMs, groups * recheck.perGroupMs)
    this.#recheckIn(recheckMs)
    this.#owner.onRefused(this, limit)
    return { line, head, recheckMs }
  }

  #refuse(turn: Turn): void {
    this.#releasing += 1
    settle(turn, 'refused')
  }

  #recheckIn(waitMs: number): void {
    this.#recheckTimer?.cancel()
    // Groups that are due in the same second share their round trips.
    const earlyMs = (this.#owner.runtime.clock.monotonicMs() + waitMs) % recheck.alignMs
    this.#recheckTimer = this.#schedule(Math.ceil(waitMs - earlyMs), () => {
      this.#recheckIn(waitMs)
      this.#isOpen = true
      this.#owner.onChange(this)
    })
  }

  #endWait(): void {
    this.#leaveLine()
    this.#head = undefined
    this.ticket = Number.POSITIVE_INFINITY
  }

  #leaveLine(): void {
    this.#graceTimer?.cancel()
    this.isAwake = false
    this.#line?.leave(this)
    this.#line = undefined
  }

  #schedule(waitMs: number, run: () => void): Timer {
    return this.#owner.runtime.timers.schedule(waitMs, run, { background: true })
  }
}

function settle(turn: Turn, state: Turn['state']): void {
  turn.state = state
  turn.onDecided?.()
}

/** Adds up the quotas of the first job and of those behind it, as long as the sum of each is within `roomOf`. */
function mergeTurns(
  turns: readonly Turn[],
  countMax: number,
  roomOf: (limit: Limit) => number,
): { readonly count: number; readonly limits: readonly Limit[] } {
  const sums = new Map<string, { first: Limit; cost: number; calls: number; room: number }>()

  function fits(limits: readonly Limit[]): boolean {
    let keys = sums.size
    for (const limit of limits) {
      const { key, cost } = limit.request
      const sum = sums.get(key)
      if (sum === undefined) keys += 1
      else if (!isSameRule(sum.first, limit)) return false
      if ((sum?.cost ?? 0) + cost > (sum?.room ?? roomOf(limit))) return false
    }
    const [other] = sums.values()
    const isSameNode = !other || !limits[0] || other.first.limiter.rates === limits[0].limiter.rates
    return keys <= limitsMax && isSameNode
  }

  let count = 0
  for (const { limits } of turns) {
    if (limits === undefined) break
    if (count > 0 && (count >= countMax || !fits(limits))) break
    count += 1
    for (const limit of limits) {
      const { key, cost } = limit.request
      const sum = sums.get(key) ?? { first: limit, cost: 0, calls: 0, room: roomOf(limit) }
      sum.cost += cost
      sum.calls += 1
      sums.set(key, sum)
    }
  }
  const limits = [...sums.values()].map(({ first, cost, calls }) => ({
    limiter: first.limiter,
    request: { ...first.request, cost },
    calls,
  }))
  return { count, limits }
}

const isSameRule = ({ request: one }: Limit, { request: other }: Limit): boolean =>
  one.algorithm === other.algorithm &&
  one.count === other.count &&
  one.everyMs === other.everyMs &&
  one.burst === other.burst
