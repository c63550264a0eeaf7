/**
 * The phi accrual failure detector, as a pure machine. Every member sends heartbeats to all others, and suspects
 * one whose silence is unlikely, given how regular it was. Each member decides alone, and its load grows with the group.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { RunningClock } from '../failure-detection/running-clock.ts'
import {
  type DetectorEvent,
  type DetectorSettings,
  type FailureDetector,
  isPresent,
  type MemberState,
  type MemberView,
  membersMax,
  retainPeriods,
} from '../failure-detection/types.ts'
import { isCount, isText } from '../gossip/wire.ts'
import type { Outgoing, Outputs } from '../machine.ts'
import { IntervalWindow, phi } from './phi.ts'

export interface PhiTuning {
  /** The φ from which a member is suspect: 1 to 100, default 8. Each step up means a tenth of the mistakes. */
  readonly threshold?: number
  /** Silence that is not counted, for lost heartbeats and garbage collection. Default 3 × `everyMs`. */
  readonly pauseMs?: number
  /** How many intervals are remembered: 2 to 10_000, default 200. Fewer adapt sooner, and estimate worse. */
  readonly samplesMax?: number
  /** Keeps very regular heartbeats from making every delay suspect. Default `everyMs` / 10. */
  readonly deviationMinMs?: number
  /** The interval that is assumed of a new member. Default `everyMs`. */
  readonly firstIntervalMs?: number
}

export interface Heartbeat {
  /** Only `heartbeat` is periodic, and counts for the statistics. */
  readonly kind: 'heartbeat' | 'announce' | 'leave'
  readonly process: string
  readonly incarnation: number
  readonly sequence: number
  readonly metadata: string | null
}

interface MonitoredPeer {
  member: MemberView
  readonly address: string
  readonly window: IntervalWindow
  sequence: number
  lastHeartbeatMs: number
  /** `lastHeartbeatMs` is the time of a periodic heartbeat. */
  isInRhythm: boolean
  /** When its silence reached the threshold; `Infinity` while it has not. */
  overdueMs: number
  /** Heartbeats in time since the last one that was late. */
  punctual: number
}

/** Hysteresis: a suspect is alive again after so many punctual heartbeats. */
const punctualMin = 2
/** A suspect that stays silent for so many periods is dead. */
const deadPeriods = 10

export class PhiAccrual implements FailureDetector<Heartbeat> {
  private readonly settings: DetectorSettings & PhiTuning
  private readonly clock: RunningClock
  private readonly others = new Map<string, MonitoredPeer>()
  private own: MemberView
  private seedAddresses: readonly string[] = []
  private sequence = 0
  /** It checks its peers four times in each period, and every fourth check sends a heartbeat. */
  private checks = 0
  private dueMs: number
  /** Heartbeats that have waited during a local pause arrive in a burst. Until this time they are no samples. */
  private burstEndMs = -Infinity
  private send: Outgoing<Heartbeat>[] = []
  private events: DetectorEvent[] = []

  constructor(nowMs: number, settings: DetectorSettings & PhiTuning) {
    const { process, incarnation = 0, everyMs } = settings
    this.settings = settings
    this.clock = new RunningClock(nowMs, everyMs)
    this.own = { process, incarnation, state: 'alive', metadata: null }
    this.dueMs = nowMs
  }

  seeds(nowMs: number, addresses: readonly string[]): void {
    if (this.advance(nowMs)) this.seedAddresses = addresses
  }

  announce(nowMs: number, metadata: string | null): void {
    if (!this.advance(nowMs)) return
    this.own = this.transition(this.own, 'alive', metadata)
    this.broadcast('announce', this.addresses())
  }

  leave(nowMs: number): void {
    if (!this.advance(nowMs)) return
    this.own = this.transition(this.own, 'left', null)
    this.broadcast('leave', this.addresses())
    this.dueMs = Infinity
  }

  /** @throws {InvalidArgumentError} the message is malformed; nothing has changed. */
  receive(nowMs: number, from: string, message: Heartbeat): void {
    if (!isHeartbeat(message)) throw new InvalidArgumentError('expected a heartbeat')
    if (!this.advance(nowMs) || message.process === this.own.process) return
    const existing = this.others.get(message.process)
    if (existing === undefined) {
      const hasRoom = this.freeCapacity()
      if (hasRoom) this.monitor(from, message, undefined)
      return
    }
    const { incarnation } = existing.member
    if (incarnation === message.incarnation && existing.address === from) {
      if (message.sequence > existing.sequence) this.onHeartbeat(existing, message)
      return
    }
    // Another process has this name. It replaces the known one if it is newer, or if that one has gone silent.
    if (message.incarnation > incarnation || this.isOverdue(existing))
      this.monitor(from, message, existing.member)
  }

  tick(monotonicMs: number): void {
    if (!this.advance(monotonicMs) || !this.clock.mayAct() || this.clock.nowMs < this.dueMs) return
    const { nowMs } = this.clock
    const { everyMs } = this.settings
    this.dueMs = nowMs + everyMs / 4
    if (this.checks % 4 === 0) this.broadcast('heartbeat', this.addresses())
    this.checks += 1
    for (const peer of this.others.values()) {
      const { member } = peer
      if (!isPresent(member.state)) {
        if (nowMs - peer.lastHeartbeatMs > retainPeriods * everyMs)
          this.others.delete(member.process)
      } else if (peer.overdueMs <= nowMs || this.isOverdue(peer)) {
        peer.overdueMs = Math.min(peer.overdueMs, nowMs)
        const isDead = nowMs - peer.overdueMs >= deadPeriods * everyMs
        peer.member = this.transition(member, isDead ? 'dead' : 'suspect', member.metadata)
      }
    }
  }

  wakeAtMs(): number {
    return this.clock.wakeAtMs(this.dueMs)
  }

  take(): Outputs<Heartbeat, DetectorEvent> {
    const { send, events } = this
    this.send = []
    this.events = []
    return { send, events }
  }

  view(): { readonly members: readonly (MemberView & { readonly phi: number })[] } {
    const others = [...this.others.values()].map((peer) => ({
      ...peer.member,
      phi: phi(this.deviations(peer)),
    }))
    return { members: [{ ...this.own, phi: 0 }, ...others] }
  }

  /** Moves the clock, which skips a pause of this process. @returns whether this member is still in the group. */
  private advance(nowMs: number): boolean {
    const forMs = this.clock.advance(nowMs, this.dueMs)
    if (forMs > 0) {
      this.burstEndMs = this.clock.nowMs + this.settings.everyMs / 4
      this.checks = 0
      this.events.push({ kind: 'paused', forMs })
    }
    return this.own.state !== 'left'
  }

  private monitor(address: string, message: Heartbeat, before: MemberView | undefined): void {
    const { kind, process, incarnation, sequence, metadata } = message
    const { everyMs, samplesMax = 200, firstIntervalMs = everyMs } = this.settings
    const member: MemberView = {
      process,
      incarnation,
      state: kind === 'leave' ? 'left' : 'alive',
      metadata,
    }
    this.others.set(process, {
      member,
      address,
      window: new IntervalWindow(samplesMax, firstIntervalMs),
      sequence,
      lastHeartbeatMs: this.clock.nowMs,
      isInRhythm: kind === 'heartbeat',
      overdueMs: Infinity,
      punctual: punctualMin,
    })
    this.events.push({ kind: 'changed', member, before })
    if (this.others.size >= this.seedAddresses.length) this.events.push({ kind: 'synchronized' })
    this.broadcast('announce', [address])
  }

  private onHeartbeat(peer: MonitoredPeer, { kind, sequence, metadata }: Heartbeat): void {
    peer.sequence = sequence
    let { state } = peer.member
    if (kind === 'heartbeat') {
      this.sample(peer)
      if (peer.punctual >= punctualMin) state = 'alive'
      else if (state === 'dead') state = 'suspect'
    }
    peer.member = this.transition(peer.member, kind === 'leave' ? 'left' : state, metadata)
  }

  private sample(peer: MonitoredPeer): void {
    const { nowMs } = this.clock
    const { window, lastHeartbeatMs } = peer
    const isLate = peer.overdueMs <= nowMs
    // One long gap is an outage, and would blunt the detector. Several in a row are a new rhythm, learned in steps.
    const isOutage = isLate && peer.punctual > 0
    const isInterval = peer.isInRhythm && lastHeartbeatMs > this.burstEndMs
    if (isInterval && !isOutage) {
      window.add(Math.min(nowMs - lastHeartbeatMs, 2 * (peer.overdueMs - lastHeartbeatMs)))
    }
    peer.punctual = isLate ? 0 : peer.punctual + 1
    peer.lastHeartbeatMs = nowMs
    peer.isInRhythm = true
    peer.overdueMs = Infinity
  }

  private deviations({ lastHeartbeatMs, window }: MonitoredPeer): number {
    const { everyMs, pauseMs = 3 * everyMs, deviationMinMs = everyMs / 10 } = this.settings
    const excessMs = this.clock.nowMs - lastHeartbeatMs - pauseMs - window.meanMs
    return excessMs / Math.max(deviationMinMs, window.deviationMs)
  }

  private isOverdue(peer: MonitoredPeer): boolean {
    const deviations = this.deviations(peer)
    return deviations > 0 && phi(deviations) >= (this.settings.threshold ?? 8)
  }

  private transition(before: MemberView, state: MemberState, metadata: string | null): MemberView {
    if (before.state === state && before.metadata === metadata) return before
    const member = { ...before, state, metadata }
    this.events.push({ kind: 'changed', member, before })
    return member
  }

  private freeCapacity(): boolean {
    if (this.others.size < membersMax) return true
    for (const [process, { member }] of this.others) {
      if (!isPresent(member.state)) return this.others.delete(process)
    }
    return false
  }

  /** The dead get heartbeats too: that heals a partition. */
  private addresses(): Set<string> {
    const addresses = new Set(this.seedAddresses)
    for (const { member, address } of this.others.values()) {
      if (member.state !== 'left') addresses.add(address)
    }
    return addresses
  }

  private broadcast(kind: Heartbeat['kind'], addresses: Iterable<string>): void {
    const { process, incarnation, metadata } = this.own
    const message = { kind, process, incarnation, sequence: ++this.sequence, metadata }
    for (const to of addresses) this.send.push({ to, message })
  }
}

function isHeartbeat({ process, incarnation, sequence, metadata }: Heartbeat): boolean {
  const hasMetadata = metadata === null || isText(metadata, 32_768)
  return isText(process, 300) && isCount(incarnation) && isCount(sequence) && hasMetadata
}
