/**
 * The phi accrual failure detector, as a pure machine. Every member sends heartbeats to all others, and suspects
 * one whose silence is unlikely, given how regular it was. Each member decides alone, and its load grows with the group.
 */
import { InvalidArgumentError } from '../../errors.ts'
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

interface Monitored {
  member: MemberView
  readonly address: string
  readonly window: IntervalWindow
  sequence: number
  heardMs: number
  /** `heardMs` is the time of a periodic heartbeat. */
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
  private readonly others = new Map<string, Monitored>()
  private own: MemberView
  private seedAddresses: readonly string[] = []
  private sequence = 0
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
    this.own = this.changed(this.own, 'alive', metadata)
    this.beat('announce', this.addresses())
  }

  leave(nowMs: number): void {
    if (!this.advance(nowMs)) return
    this.own = this.changed(this.own, 'left', null)
    this.beat('leave', this.addresses())
    this.dueMs = Infinity
  }

  /** @throws {InvalidArgumentError} the message is malformed; nothing has changed. */
  receive(nowMs: number, from: string, message: Heartbeat): void {
    if (!isHeartbeat(message)) throw new InvalidArgumentError('expected a heartbeat')
    if (!this.advance(nowMs) || message.process === this.own.process) return
    const known = this.others.get(message.process)
    if (known?.member.incarnation === message.incarnation && known.address === from) {
      if (message.sequence > known.sequence) this.hear(known, message)
    } else if (known === undefined) {
      if (this.makeRoom()) this.monitor(from, message, undefined)
    } else if (message.incarnation > known.member.incarnation || this.isOverdue(known)) {
      this.monitor(from, message, known.member)
    }
  }

  tick(monotonicMs: number): void {
    if (!this.advance(monotonicMs) || !this.clock.mayAct() || this.clock.nowMs < this.dueMs) return
    const { nowMs } = this.clock
    const { everyMs } = this.settings
    this.dueMs = nowMs + everyMs / 4
    if (this.checks++ % 4 === 0) this.beat('heartbeat', this.addresses())
    for (const other of this.others.values()) {
      const { member } = other
      if (!isPresent(member.state)) {
        if (nowMs - other.heardMs > retainPeriods * everyMs) this.others.delete(member.process)
      } else if (other.overdueMs <= nowMs || this.isOverdue(other)) {
        other.overdueMs = Math.min(other.overdueMs, nowMs)
        const isDead = nowMs - other.overdueMs >= deadPeriods * everyMs
        other.member = this.changed(member, isDead ? 'dead' : 'suspect', member.metadata)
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
    const others = [...this.others.values()].map((other) => ({
      ...other.member,
      phi: phi(this.deviations(other)),
    }))
    return { members: [{ ...this.own, phi: 0 }, ...others] }
  }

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
      heardMs: this.clock.nowMs,
      isInRhythm: kind === 'heartbeat',
      overdueMs: Infinity,
      punctual: punctualMin,
    })
    this.events.push({ kind: 'changed', member, before })
    if (this.others.size >= this.seedAddresses.length) this.events.push({ kind: 'synchronized' })
    this.beat('announce', [address])
  }

  private hear(other: Monitored, { kind, sequence, metadata }: Heartbeat): void {
    other.sequence = sequence
    let { state } = other.member
    if (kind === 'heartbeat') {
      this.sample(other)
      if (other.punctual >= punctualMin) state = 'alive'
      else if (state === 'dead') state = 'suspect'
    }
    other.member = this.changed(other.member, kind === 'leave' ? 'left' : state, metadata)
  }

  private sample(other: Monitored): void {
    const { nowMs } = this.clock
    const { window, heardMs } = other
    const isLate = other.overdueMs <= nowMs
    // One long gap is an outage, and would blunt the detector. Several in a row are a new rhythm, learned in steps.
    if (other.isInRhythm && heardMs > this.burstEndMs && (!isLate || other.punctual === 0)) {
      window.add(Math.min(nowMs - heardMs, 2 * (other.overdueMs - heardMs)))
    }
    other.punctual = isLate ? 0 : other.punctual + 1
    other.heardMs = nowMs
    other.isInRhythm = true
    other.overdueMs = Infinity
  }

  private deviations({ heardMs, window }: Monitored): number {
    const { everyMs, pauseMs = 3 * everyMs, deviationMinMs = everyMs / 10 } = this.settings
    const excessMs = this.clock.nowMs - heardMs - pauseMs - window.meanMs
    return excessMs / Math.max(deviationMinMs, window.deviationMs)
  }

  private isOverdue(other: Monitored): boolean {
    const deviations = this.deviations(other)
    return deviations > 0 && phi(deviations) >= (this.settings.threshold ?? 8)
  }

  private changed(before: MemberView, state: MemberState, metadata: string | null): MemberView {
    if (before.state === state && before.metadata === metadata) return before
    const member = { ...before, state, metadata }
    this.events.push({ kind: 'changed', member, before })
    return member
  }

  private makeRoom(): boolean {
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

  private beat(kind: Heartbeat['kind'], addresses: Iterable<string>): void {
    const { process, incarnation, metadata } = this.own
    const message = { kind, process, incarnation, sequence: ++this.sequence, metadata }
    for (const to of addresses) this.send.push({ to, message })
  }
}

function isHeartbeat({ process, incarnation, sequence, metadata }: Heartbeat): boolean {
  const hasMetadata = metadata === null || isText(metadata, 32_768)
  return isText(process, 300) && isCount(incarnation) && isCount(sequence) && hasMetadata
}
