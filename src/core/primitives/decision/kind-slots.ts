/**
 * The concurrency limit of one kind of decision. Ordinary work and recovery each have a lane of `concurrency` slots, so that a
 * backlog of new decisions cannot delay the takeover of those that they may be waiting for.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import { type EndCall, StalledCalls } from '../calls/stalled-calls.ts'
import type { DecisionDocument } from './decision-document.ts'
import type { DecisionKind } from './decision-runner.ts'
import type { Lane } from './poller.ts'
import type { Ownership } from './types.ts'

export class KindSlots {
  /** A new definition replaces it, and inherits the busy slots. */
  kind: DecisionKind<unknown, unknown>
  /** The number of decisions that are running or being acquired. */
  readonly #busy: Record<Lane, number> = { ordinary: 0, recovery: 0 }
  /** Those in ordinary slots that hang. */
  readonly #stalled: StalledCalls

  constructor(kind: DecisionKind<unknown, unknown>, runtime: Runtime, onSlotFreed: () => void) {
    this.kind = kind
    this.#stalled = new StalledCalls(runtime, onSlotFreed)
  }

  get busyCount(): number {
    return this.#busy.ordinary + this.#busy.recovery
  }

  freeCount(lane: Lane): number {
    const stalledCount = lane === 'ordinary' ? this.#stalled.count : 0
    return Math.max(0, this.kind.concurrency + stalledCount - this.#busy[lane])
  }

  take(lane: Lane): void {
    this.#busy[lane] += 1
  }

  release(lane: Lane): void {
    this.#busy[lane] -= 1
  }

  laneOf(decision: Omit<DecisionDocument, 'format' | 'status' | 'stamp'>): Lane {
    const { epoch, owner, outcome, requests, state } = decision
    const hasNeverRun = epoch === 0
    if (this.kind.isRecovery === undefined || hasNeverRun) return 'ordinary'
    const isUrgent = owner !== undefined || outcome !== undefined || requests.length > 0
    return isUrgent || this.kind.isRecovery(state) ? 'recovery' : 'ordinary'
  }

  watchForStall(lane: Lane, ownership: Ownership<unknown, unknown>): EndCall | undefined {
    if (!this.kind.discountsStalled || lane !== 'ordinary') return undefined
    return this.#stalled.begin(() => JSON.stringify(ownership.state).length)
  }
}
