/**
 * SWIM (Das, Gupta and Motivala, 2002) with Lifeguard (Dadgar, Phillips and Currey, 2017), as a pure machine.
 * Each member probes one other in each period, so its load does not grow with the group.
 *
 * Promised: every member comes to see a crash, and members that can talk come to see each other alive.
 * Not promised: that two members have the same list at any moment, or that a member called dead is dead.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import {
  type DetectorEvent,
  type FailureDetector,
  type MemberView,
  retainPeriods,
} from '../failure-detection/types.ts'
import type { Outputs } from '../machine.ts'
import { Dissemination, type SwimSettings } from './dissemination.ts'
import { isSwimMessage, type SwimMessage, type Update, viewOf, withState } from './message.ts'
import { Prober } from './prober.ts'

export interface SwimView {
  readonly members: readonly MemberView[]
  readonly health: number
  /** Whose ack is awaited. */
  readonly probing: string | undefined
}

const fanOut = 3
const rejoinPeriods = 5

export class Swim implements FailureDetector<SwimMessage> {
  private readonly group: Dissemination
  private readonly prober: Prober
  private seedAddresses: readonly string[] = []
  private gossipAtMs: number
  private rejoinAtMs: number
  private syncAtMs: number
  /** The earliest of all deadlines. `Infinity` after leaving. */
  private dueMs = 0

  constructor(nowMs: number, settings: SwimSettings) {
    this.group = new Dissemination(nowMs, settings)
    this.prober = new Prober(this.group)
    this.gossipAtMs = nowMs
    this.rejoinAtMs = nowMs + settings.random() * rejoinPeriods * settings.everyMs
    this.syncAtMs = nowMs + settings.random() * this.syncEveryMs()
    this.plan()
  }

  seeds(nowMs: number, addresses: readonly string[]): void {
    if (!this.advance(nowMs)) return
    this.seedAddresses = addresses
    if (this.group.table.present.length === 0) this.rejoin()
    this.plan()
  }

  announce(nowMs: number, metadata: string | null): void {
    if (!this.advance(nowMs)) return
    this.group.setOwn(this.group.own[1] + 1, 'alive', metadata)
    this.gossip()
    this.plan()
  }

  leave(nowMs: number): void {
    if (!this.advance(nowMs)) return
    const { group } = this
    group.setOwn(group.own[1], 'left', null)
    for (const [process, , , address] of group.table.sample(2 * fanOut)) {
      group.send(address, process, 'gossip')
    }
    this.dueMs = Infinity
  }

  /** @throws {InvalidArgumentError} the message is malformed; nothing has changed. */
  receive(nowMs: number, from: string, message: SwimMessage): void {
    if (!isSwimMessage(message)) throw new InvalidArgumentError('expected a message of SWIM')
    if (!this.advance(nowMs)) return
    const { group } = this
    const isFirstList = message.kind === 'sync-reply' && group.table.updates.size === 0
    for (const update of message.updates) group.onUpdate(update, !isFirstList)
    if (message.kind === 'sync') group.sendList(from, 'sync-reply')
    else if (message.kind === 'sync-reply') group.events.push({ kind: 'synchronized' })
    else this.prober.receive(from, message)
    this.plan()
  }

  tick(monotonicMs: number): void {
    const { group } = this
    if (!this.advance(monotonicMs) || !group.clock.mayAct()) return
    const { nowMs } = group.clock
    this.prober.tick(nowMs)
    for (const [process, suspicion] of group.suspicions) {
      const suspect = group.table.updates.get(process) as Update
      if (nowMs >= suspicion.endMs) group.apply(withState(suspect, 'dead'), true)
      else if (nowMs >= suspicion.recheckAtMs) {
        suspicion.recheckAtMs = Infinity
        group.ping(suspect, 0)
      }
    }
    if (nowMs >= this.gossipAtMs && this.group.hasBacklog()) this.gossip()
    if (nowMs >= this.rejoinAtMs) this.rejoin()
    if (nowMs >= this.syncAtMs) {
      this.syncAtMs = nowMs + this.syncEveryMs()
      for (const [, , , address] of group.table.sample(1)) group.sendList(address, 'sync')
    }
    this.plan()
  }

  wakeAtMs(): number {
    return this.group.clock.wakeAtMs(this.dueMs)
  }

  take(): Outputs<SwimMessage, DetectorEvent> {
    const { outgoing: send, events } = this.group
    this.group.outgoing = []
    this.group.events = []
    return { send, events }
  }

  view(): SwimView {
    const { own, table, health } = this.group
    const members = [own, ...table.updates.values()].map(viewOf)
    return { members, health, probing: this.prober.probe?.member[0] }
  }

  /** @returns `false` after leaving. */
  private advance(nowMs: number): boolean {
    const forMs = this.group.clock.advance(nowMs, this.dueMs)
    if (forMs > 0) {
      this.group.adjustHealth(1)
      this.group.events.push({ kind: 'paused', forMs })
    }
    return this.dueMs !== Infinity
  }

  private plan(): void {
    let dueMs = Math.min(this.prober.dueMs(), this.rejoinAtMs, this.syncAtMs)
    if (this.group.hasBacklog()) dueMs = Math.min(dueMs, this.gossipAtMs)
    for (const { endMs, recheckAtMs } of this.group.suspicions.values()) {
      dueMs = Math.min(dueMs, endMs, recheckAtMs)
    }
    this.dueMs = dueMs
  }

  /** News that pings and acks have no room for travels in messages of its own: at most 15 in a period. */
  private gossip(): void {
    const { group } = this
    this.gossipAtMs = group.clock.nowMs + group.settings.everyMs / 5
    for (const [process, , , address] of group.table.sample(fanOut)) {
      if (group.rumors.size > 0) group.send(address, process, 'gossip')
    }
  }

  /** Joins, and heals partitions. The group as a whole tries each unreached address about once in a round. */
  private rejoin(): void {
    const { table, clock, settings } = this.group
    const others = table.present.length
    this.rejoinAtMs = clock.nowMs + (others === 0 ? 1 : rejoinPeriods) * settings.everyMs
    table.forgetGoneBefore(clock.nowMs - retainPeriods * settings.everyMs)
    const unreached = table.unreached(this.seedAddresses)
    // Seeds are more likely to answer than the dead, of which there may be many.
    const seeds = new Set(unreached.length > 0 ? this.seedAddresses : [])
    for (const isSeed of [true, false]) {
      const addresses = unreached.filter((address) => seeds.has(address) === isSeed)
      const address = addresses[Math.floor(settings.random() * Math.max(addresses.length, others))]
      if (address !== undefined) this.group.sendList(address, 'sync')
    }
  }

  /** A longer list is exchanged less often, which bounds the bytes per period. */
  private syncEveryMs(): number {
    return Math.max(30, this.group.table.present.length / 10) * this.group.settings.everyMs
  }
}
