/**
 * The state of an alert across processes, in one record. Each process whose readings raise the alert keeps a claim there,
 * which expires unless it is renewed. The alert is raised while any claim raises it. The process whose write changes that
 * sends the notification, so all processes together send one. Times are wall clocks, which must roughly agree.
 *
 * If the store fails or hangs, a process notifies a raise by itself, because the store may be the very thing that the alert is
 * about. It remembers that, so that it does not repeat the notification when the store is back.
 */
import { outcomeOf } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { type Outage, trackOutage } from '../../runtime/lifecycle/outage.ts'
import type { AlertNotification, Notifications } from './notifications.ts'

/** This is a stored format. */
interface AlertRecord {
  readonly isRaised: boolean
  readonly sinceMs: number
  /** By process. A claim with `pendingSinceMs` does not raise the alert. */
  readonly claims: Readonly<Record<string, Claim>>
  /** Kept until it is in the webhook's store. Another process sends it if the sender has crashed. */
  readonly unsent?: { readonly id: string; readonly data: AlertNotification } | undefined
}

interface Claim {
  readonly untilMs: number
  readonly pendingSinceMs?: number | undefined
}

export interface LocalState {
  readonly isRaised: boolean
  readonly pendingSinceMs?: number | undefined
}

export interface SharedAlert {
  readonly own: () => LocalState
  /** Continues from the state of an earlier process. */
  adopt(state: LocalState, sinceMs: number): void
  notification(isRaised: boolean): AlertNotification
  readonly outgoing: Notifications | undefined
  readonly everyMs: number
  readonly signal: AbortSignal
}

const space = 'alerts'
const attemptsMax = 10
const claimsMax = 1_000
/** The record of an alert that is no longer defined goes after this time. */
const retainMs = 30 * 86_400_000
const quiet: AlertRecord = { isRaised: false, sinceMs: 0, claims: {} }

/** An exchange that takes longer counts as an outage of the store. */
const hungAfterMs = 5_000
const neverSynced = { own: '', atMs: Number.NEGATIVE_INFINITY }

const raises = (claim: Claim): boolean => claim.pendingSinceMs === undefined

export class SharedState {
  readonly #node: HoldfastNode
  readonly #name: string
  readonly #alert: SharedAlert
  readonly #process: string
  /** How long a claim lasts without a renewal. */
  readonly #claimMs: number
  readonly #outage: Outage
  #isFirstRead = true
  /** The node has no store of records, so this process is on its own for good. */
  #hasNoStore = false
  /** Whether the record was raised after the last exchange. */
  #wasRaised = false
  /** The state that this process has notified without the store since then: `true` for raised. */
  #notifiedLocally: boolean | undefined
  /** This process's state as JSON when the last exchange began, and the time of that. */
  #lastSync = neverSynced
  #syncing: Promise<void> | undefined

  constructor(node: HoldfastNode, name: string, alert: SharedAlert) {
    this.#node = node
    this.#name = name
    this.#alert = alert
    this.#process = node.runtime.identity.process
    this.#claimMs = Math.max(60_000, 3 * alert.everyMs)
    this.#outage = trackOutage(node, { task: `state of alert "${name}"`, signal: alert.signal })
  }

  /** The exchange in flight, if there is one. */
  settled(): Promise<void> | undefined {
    return this.#syncing
  }

  /** Exchanges the state with the store, if it has changed or the claim is due for renewal. Never rejects. */
  async sync(): Promise<void> {
    const own = JSON.stringify(this.#alert.own())
    const atMs = this.#node.runtime.clock.monotonicMs()
    const sinceLastMs = atMs - this.#lastSync.atMs
    if (this.#hasNoStore) return this.#notifyLocally()
    if (this.#syncing !== undefined) {
      if (sinceLastMs > hungAfterMs) this.#notifyLocally()
      return
    }
    if (own === this.#lastSync.own && sinceLastMs < this.#claimMs / 4) return
    this.#lastSync = { own, atMs }
    this.#syncing = this.#outage
      .watch(this.#exchange())
      .then(this.#outage.recovered, (error: unknown) => this.#onSyncFailed(error))
    await this.#syncing
    this.#syncing = undefined
  }

  /** Reads the record, and writes it back with this process's claim. It starts again after a conflict. */
  async #exchange(): Promise<void> {
    const { outgoing } = this.#alert
    const records = await this.#node.port('records')
    for (let attempt = 1; attempt <= attemptsMax; attempt += 1) {
      const stored = await records.get(space, this.#name)
      const record: AlertRecord = stored === undefined ? quiet : JSON.parse(stored.value)
      const nowMs = Math.round(this.#node.runtime.clock.wallMs())
      let next = this.#nextRecord(record, nowMs)
      this.#isFirstRead = false
      const { unsent } = next
      const isEarlierNotification = unsent !== undefined && unsent === record.unsent
      if (isEarlierNotification && outgoing?.hasSent(unsent.id))
        next = { ...next, unsent: undefined }

      const value = JSON.stringify(next)
      if (value !== JSON.stringify(record)) {
        const expected = stored?.version ?? 'absent'
        const version = await records.put({
          space,
          key: this.#name,
          value,
          expiresInMs: retainMs,
          expected,
        })
        if (!version) continue
      }
      this.#notifiedLocally = undefined
      // The author of an earlier notification has as long as a claim lasts to send it.
      const isOursToSend = !isEarlierNotification || nowMs > next.sinceMs + this.#claimMs
      if (next.unsent && isOursToSend) outgoing?.add(next.unsent.data, next.unsent.id)
      this.#wasRaised = next.isRaised
      return
    }
    this.#lastSync = neverSynced
  }

  #nextRecord(record: AlertRecord, nowMs: number): AlertRecord {
    // At the first read, a claim under this process's name is that of its predecessor.
    const others = Object.entries(record.claims).filter(
      ([process, { untilMs }]) =>
        untilMs > nowMs && (this.#isFirstRead || process !== this.#process),
    )
    this.#adoptState(
      record,
      others.map(([, claim]) => claim),
      nowMs,
    )

    const claims = Object.fromEntries(others.slice(0, claimsMax))
    delete claims[this.#process]
    const own = this.#alert.own()
    if (own.isRaised || own.pendingSinceMs) {
      claims[this.#process] = { untilMs: nowMs + this.#claimMs, pendingSinceMs: own.pendingSinceMs }
    }
    const isRaised = Object.values(claims).some(raises)
    if (isRaised === record.isRaised) return { ...record, claims }

    const id = `alert-${this.#node.runtime.random.id('alert')}`
    const mustNotify = this.#alert.outgoing !== undefined && this.#notifiedLocally !== isRaised
    const unsent = mustNotify ? { id, data: this.#alert.notification(isRaised) } : undefined
    return { isRaised, sinceMs: nowMs, claims, unsent }
  }

  /**
   * A new process continues from the stored state, so that a restart neither clears the alert nor restarts `forMs`. A running one
   * takes over a raised alert whose claims have expired, so that only readings can clear it.
   */
  #adoptState(record: AlertRecord, otherClaims: readonly Claim[], nowMs: number): void {
    const isRaisedByOthers = otherClaims.some(raises)
    const hasOwnClaim = record.claims[this.#process] !== undefined
    const isOrphan = !isRaisedByOthers && !hasOwnClaim && this.#notifiedLocally !== false
    if (record.isRaised && (this.#isFirstRead || isOrphan)) {
      this.#alert.adopt({ isRaised: true }, record.sinceMs)
      return
    }
    if (!this.#isFirstRead || isRaisedByOthers || otherClaims.length === 0) return
    const pendingSinceMs = Math.min(...otherClaims.map((claim) => claim.pendingSinceMs ?? nowMs))
    this.#alert.adopt({ isRaised: false, pendingSinceMs }, record.sinceMs)
  }

  #notifyLocally(): void {
    const { isRaised } = this.#alert.own()
    if (isRaised === (this.#notifiedLocally ?? this.#wasRaised)) return
    // Another process may still claim a raise that came through the store, so only the store can clear that one.
    const isRaisedInStore = this.#notifiedLocally === undefined && !this.#hasNoStore
    if (!isRaised && isRaisedInStore) return
    this.#notifiedLocally = isRaised
    this.#alert.outgoing?.add(this.#alert.notification(isRaised))
  }

  #onSyncFailed(error: unknown): void {
    this.#hasNoStore = outcomeOf(error) === 'invalid' && !this.#node.hasEngine('records')
    if (!this.#hasNoStore) this.#outage.failed(error)
    this.#lastSync = neverSynced
    this.#notifyLocally()
  }
}
