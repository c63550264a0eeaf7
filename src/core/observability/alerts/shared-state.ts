/**
 * The state of an alert across processes, in one record. It is raised while any process claims that its readings raise
 * it. The process whose write changes that sends the notification. Times are wall clocks, which must roughly agree.
 */
import { outcomeOf } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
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

export interface SharedState {
  /** Exchanges the state with the store, if it has changed or that is due. Never rejects. */
  sync(): Promise<void>
  /** The exchange in flight, if there is one. */
  settled(): Promise<void> | undefined
}

const space = 'alerts'
const attemptsMax = 10
const claimsMax = 1_000
/** The record of an alert that is no longer defined goes after this time. */
const retainMs = 30 * 86_400_000
const quiet: AlertRecord = { isRaised: false, sinceMs: 0, claims: {} }

export function sharedState(node: HoldfastNode, name: string, alert: SharedAlert): SharedState {
  const { clock, random, identity } = node.runtime
  const { own, outgoing, signal } = alert
  const claimMs = Math.max(60_000, 3 * alert.everyMs)
  const storing = trackOutage(node, { task: `state of alert "${name}"`, signal })
  let isNew = true
  let isLocal = false
  /** Whether the record was raised when it was last read. */
  let wasRaised = false
  /** The state that this process has notified without the store since then. */
  let notifiedLocally: boolean | undefined
  let last = { own: '', atMs: Number.NEGATIVE_INFINITY }
  let syncing: Promise<void> | undefined

  function nextRecord(record: AlertRecord, nowMs: number): AlertRecord {
    const others = Object.entries(record.claims).filter(
      ([process, { untilMs }]) => untilMs > nowMs && (isNew || process !== identity.process),
    )
    const isClaimed = others.some(([, claim]) => claim.pendingSinceMs === undefined)
    const isOrphan =
      !isClaimed && record.claims[identity.process] === undefined && notifiedLocally !== false
    if (record.isRaised && (isNew || isOrphan)) alert.adopt({ isRaised: true }, record.sinceMs)
    else if (isNew && !isClaimed && others.length > 0) {
      const pendingSinceMs = Math.min(...others.map(([, claim]) => claim.pendingSinceMs ?? nowMs))
      alert.adopt({ isRaised: false, pendingSinceMs }, record.sinceMs)
    }
    const claims = Object.fromEntries(others.slice(0, claimsMax))
    delete claims[identity.process]
    const { isRaised: raises, pendingSinceMs } = own()
    if (raises || pendingSinceMs)
      claims[identity.process] = { untilMs: nowMs + claimMs, pendingSinceMs }
    const isRaised = Object.values(claims).some((claim) => claim.pendingSinceMs === undefined)
    if (isRaised === record.isRaised) return { ...record, claims }
    const id = `alert-${random.id('alert')}`
    const unsent =
      outgoing && notifiedLocally !== isRaised
        ? { id, data: alert.notification(isRaised) }
        : undefined
    return { isRaised, sinceMs: nowMs, claims, unsent }
  }

  async function exchange(): Promise<void> {
    const records = await node.port('records')
    for (let attempt = 1; attempt <= attemptsMax; attempt += 1) {
      const stored = await records.get(space, name)
      const record: AlertRecord = stored === undefined ? quiet : JSON.parse(stored.value)
      const nowMs = Math.round(clock.wallMs())
      let next = nextRecord(record, nowMs)
      isNew = false
      const { unsent } = next
      const isOld = unsent !== undefined && unsent === record.unsent
      if (isOld && outgoing?.hasSent(unsent.id)) next = { ...next, unsent: undefined }
      const value = JSON.stringify(next)
      const write = { space, key: name, value, expiresInMs: retainMs }
      const isSame = value === JSON.stringify(record)
      if (!isSame && !(await records.put({ ...write, expected: stored?.version ?? 'absent' })))
        continue
      notifiedLocally = undefined
      if (next.unsent && (!isOld || nowMs > next.sinceMs + claimMs)) {
        outgoing?.add(next.unsent.data, next.unsent.id)
      }
      wasRaised = next.isRaised
      return
    }
    last = { own: '', atMs: Number.NEGATIVE_INFINITY }
  }

  /** The store may be the very thing that is down, so a raise does not wait for it. */
  function notifyLocally(): void {
    const { isRaised } = own()
    if (
      isRaised === (notifiedLocally ?? wasRaised) ||
      (!isRaised && notifiedLocally === undefined && !isLocal)
    )
      return
    notifiedLocally = isRaised
    outgoing?.add(alert.notification(isRaised))
  }

  function onSyncFailed(error: unknown): void {
    isLocal = outcomeOf(error) === 'invalid' && !node.hasEngine('records')
    if (!isLocal) storing.failed(error)
    last = { own: '', atMs: Number.NEGATIVE_INFINITY }
    notifyLocally()
  }

  return {
    settled: () => syncing,
    async sync() {
      const now = { own: JSON.stringify(own()), atMs: clock.monotonicMs() }
      const isHung = syncing !== undefined && now.atMs - last.atMs > 5_000
      if (isLocal || isHung) notifyLocally()
      if (isLocal || syncing !== undefined) return
      if (now.own === last.own && now.atMs - last.atMs < claimMs / 4) return
      last = now
      syncing = storing.watch(exchange()).then(storing.recovered, onSyncFailed)
      await syncing
      syncing = undefined
    },
  }
}
