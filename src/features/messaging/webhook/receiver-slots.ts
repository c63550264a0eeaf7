/**
 * Shares a process's requests among the receivers, and has a circuit breaker for each.
 *
 * A webhook that finds no slot goes back to the store, and only its key waits here. It is claimed again when its turn comes, so
 * a backlog drains at the receiver's present pace and holds no payload in memory. Its stored due time matters only if this
 * process ends or forgets it.
 *
 * Each known webhook has a `Turn`, which is in `#turns` and in exactly one set of its receiver:
 *
 * - In `blocked`, it waits for the circuit breaker. While the circuit is open, one turn at a time passes, after a pause.
 * - In `admitted` with a `waiting` ticket, it is in line for a slot. It returns to `blocked` if the circuit opens.
 * - In `admitted` with a `running` ticket, it has a slot until `leave`.
 *
 * Independently of that, the webhook is owned by this process or back in the store (`releasedEpoch`).
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { FairQueue } from '../../../core/primitives/calls/fair-queue.ts'
import type { Ticket } from '../../../core/primitives/calls/lane.ts'
import type { Timer } from '../../../core/runtime/clock.ts'

/** Most slots are reserved, because any number of receivers can fall silent before the first request times out. */
const smallBodySlots = { concurrency: 512, keyConcurrency: 48, reserved: 384 }
/** A request holds its body in memory. */
const largeBodySlots = { concurrency: 128, keyConcurrency: 16, reserved: 96 }
const smallBodyLengthMax = 32_768
/** After this many consecutive attempts without a response the circuit opens, and one attempt goes out after each pause. */
const missedResponsesMax = 5
const pauseMinMs = 10_000
const pauseMaxMs = 600_000
const receiversMax = 10_000
const turnsMax = 100_000

interface Receiver {
  readonly host: string
  /** In a queue, or with a slot. */
  readonly admitted: Set<Turn>
  /** Held back by the circuit breaker. */
  readonly blocked: Set<Turn>
  /** Attempts without an answer, in a row. */
  missedResponses: number
  /** The monotonic time before which an open circuit lets nothing pass. */
  pausedUntilMs: number
  /** Ends that pause, if a turn is waiting for it. */
  probeTimer: Timer | undefined
}

/** A webhook's place in line, and then its slot. */
interface Turn {
  readonly key: string
  readonly receiver: Receiver
  readonly queue: FairQueue<Turn>
  ticket: Ticket<Turn> | undefined
  /** The epoch in which this process released the webhook, or `undefined` while it owns it. */
  releasedEpoch: number | undefined
}

export interface ReceiverSlotsOptions {
  readonly name: string
  /** Claims a webhook whose turn has come, and resolves with whether it could. Never rejects. */
  resume(key: string, epoch: number): Promise<boolean>
}

const backlogOf = ({ admitted, blocked }: Receiver): number => admitted.size + blocked.size

export class ReceiverSlots {
  readonly #runtime: HoldfastNode['runtime']
  readonly #options: ReceiverSlotsOptions
  readonly #small: FairQueue<Turn>
  readonly #large: FairQueue<Turn>
  readonly #receivers = new Map<string, Receiver>()
  readonly #turns = new Map<string, Turn>()
  #isClosed = false

  constructor(node: Pick<HoldfastNode, 'runtime' | 'observer'>, options: ReceiverSlotsOptions) {
    this.#runtime = node.runtime
    this.#options = options
    // Nothing is shed, because `keepPlace` bounds the waiters and the store has the rest.
    const shared = {
      waitingMax: Number.POSITIVE_INFINITY,
      start: ({ item }: Ticket<Turn>) => this.#resume(item),
      shed() {},
    }
    const name = `webhook/${options.name}`
    this.#small = new FairQueue(node, { ...shared, ...smallBodySlots, name })
    this.#large = new FairQueue(node, { ...shared, ...largeBodySlots, name: `${name}/large` })
  }

  /**
   * For a webhook that this process owns. Follow it with `leave` or `keepPlace`.
   * @returns whether it has a slot. Otherwise it is in line.
   */
  tryAcquire(key: string, host: string, bodyLength: number): boolean {
    let turn = this.#turns.get(key)
    if (turn === undefined) {
      const receiver = this.#receiverOf(host)
      const queue = bodyLength > smallBodyLengthMax ? this.#large : this.#small
      turn = { key, receiver, queue, ticket: undefined, releasedEpoch: undefined }
      this.#turns.set(key, turn)
      receiver.blocked.add(turn)
      this.#admit(receiver)
    }
    turn.releasedEpoch = undefined
    return turn.ticket?.state === 'running'
  }

  /** The webhooks of this host that are in line or in flight. */
  backlog(host: string): number {
    const receiver = this.#receivers.get(host)
    return receiver === undefined ? 0 : backlogOf(receiver)
  }

  /** The webhook is back in the store, and is claimed again when it has a slot. */
  keepPlace(key: string, epoch: number): void {
    const turn = this.#turns.get(key)
    if (turn === undefined) return
    turn.releasedEpoch = epoch
    // A receiver keeps no more places than are left, so that there are always some for another.
    const hasRoom = backlogOf(turn.receiver) <= turnsMax - this.#turns.size
    // The slot may have come while the webhook was being released.
    if (turn.ticket?.state === 'running') this.#resume(turn)
    else if (!hasRoom || this.#isClosed) this.leave(key)
  }

  /**
   * Frees the slot or the place of a webhook, if it has one.
   * @param end of its attempt, if it had one. `unsent` never opens the circuit, but a slow lookup holds a slot too.
   */
  leave(key: string, end?: 'answered' | 'unanswered' | 'unsent'): void {
    const turn = this.#turns.get(key)
    if (turn === undefined) return
    const { receiver, queue, ticket } = turn
    this.#turns.delete(key)
    receiver.admitted.delete(turn)
    receiver.blocked.delete(turn)
    if (end === 'answered') {
      // One response closes the circuit.
      receiver.missedResponses = 0
      receiver.pausedUntilMs = 0
    } else if (end === 'unanswered') this.#countMissedResponse(receiver)
    if (ticket !== undefined) queue.leave(ticket, end === undefined ? 'untimed' : 'answered')
    this.#admit(receiver)
    const isIdleAndHealthy = backlogOf(receiver) === 0 && receiver.missedResponses === 0
    if (isIdleAndHealthy) this.#forget(receiver)
  }

  /** Forgets the webhooks in line, which any process takes when they are due. */
  close(): void {
    this.#isClosed = true
    for (const { probeTimer } of this.#receivers.values()) probeTimer?.cancel()
    for (const { key, releasedEpoch } of this.#turns.values())
      if (releasedEpoch !== undefined) this.leave(key)
    this.#small.close()
    this.#large.close()
  }

  /** The turn has a slot. If its webhook is in the store, this claims it, and frees the slot if that fails. */
  #resume(turn: Turn): void {
    const { key, releasedEpoch } = turn
    if (releasedEpoch === undefined) return
    // A definition that has been replaced must not claim work for its successor.
    const resuming = this.#isClosed
      ? Promise.resolve(false)
      : this.#options.resume(key, releasedEpoch)
    void resuming.then((isClaimed) => {
      // A poll may have claimed it meanwhile, and then uses this slot.
      const isUnused = this.#turns.get(key) === turn && turn.releasedEpoch === releasedEpoch
      if (!isClaimed && isUnused) this.leave(key)
    })
  }

  /** Queues all that the circuit breaker lets pass. */
  #admit(receiver: Receiver): void {
    const { clock, timers } = this.#runtime
    const isOpen = receiver.missedResponses >= missedResponsesMax
    for (const turn of receiver.blocked) {
      // An open circuit lets one probe pass, and only when no other attempt is in line or in flight.
      if (isOpen && (receiver.admitted.size > 0 || this.#isClosed)) return
      const pauseMs = receiver.pausedUntilMs - clock.monotonicMs()
      if (isOpen && pauseMs > 0) {
        const probe = (): void => {
          receiver.probeTimer = undefined
          this.#admit(receiver)
        }
        receiver.probeTimer ??= timers.schedule(pauseMs, probe, { background: true })
        return
      }
      receiver.blocked.delete(turn)
      receiver.admitted.add(turn)
      turn.ticket = turn.queue.offer(turn, { key: receiver.host })
    }
  }

  #countMissedResponse(receiver: Receiver): void {
    const nowMs = this.#runtime.clock.monotonicMs()
    // Attempts that failed together are one outage: each must not double the pause.
    if (receiver.pausedUntilMs > nowMs) return
    receiver.missedResponses += 1
    const doublings = receiver.missedResponses - missedResponsesMax
    if (doublings < 0) return
    receiver.pausedUntilMs = nowMs + Math.min(pauseMaxMs, pauseMinMs * 2 ** doublings)
    // The circuit is open now, so the turns that have no slot yet leave the line.
    for (const turn of receiver.admitted) {
      if (turn.ticket?.state !== 'waiting') continue
      turn.queue.leave(turn.ticket)
      receiver.admitted.delete(turn)
      receiver.blocked.add(turn)
    }
  }

  #receiverOf(host: string): Receiver {
    const existing = this.#receivers.get(host)
    if (existing !== undefined) return existing
    if (this.#receivers.size >= receiversMax) this.#evictOne()
    const fresh: Receiver = {
      host,
      admitted: new Set(),
      blocked: new Set(),
      missedResponses: 0,
      pausedUntilMs: 0,
      probeTimer: undefined,
    }
    this.#receivers.set(host, fresh)
    return fresh
  }

  /** Evicts the oldest idle receiver, which only resets its circuit breaker. */
  #evictOne(): void {
    for (const receiver of this.#receivers.values()) {
      if (backlogOf(receiver) > 0) continue
      this.#forget(receiver)
      return
    }
  }

  #forget({ host, probeTimer }: Receiver): void {
    probeTimer?.cancel()
    this.#receivers.delete(host)
  }
}
