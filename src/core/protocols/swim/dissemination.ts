/**
 * The dissemination component of SWIM: it applies updates, refutes those about itself, and adds news to messages.
 *
 * An `Update` is a tuple, as on the wire: process, incarnation, state, address, metadata and accuser. Only a member itself
 * raises its incarnation, which is how it refutes a suspicion.
 */

import { RunningClock } from '../failure-detection/running-clock.ts'
import { type DetectorEvent, type DetectorSettings, isPresent } from '../failure-detection/types.ts'
import { Rumors } from '../gossip/rumors.ts'
import { datagramBytes, textBytes } from '../gossip/wire.ts'
import type { Outgoing } from '../machine.ts'
import { MemberTable } from './member-table.ts'
import {
  overrides,
  type SwimMessage,
  type Update,
  updateBytes,
  viewOf,
  withState,
} from './message.ts'

export interface SwimSettings extends DetectorSettings {
  /** Default: the name of the process. */
  readonly address?: string
  /** Uniform in [0, 1). */
  readonly random: () => number
  /** Members that are known to be alive from the start. */
  readonly members?: readonly Update[]
}

const healthMax = 8
const headerBytes = 90
/** Up to this size, the own update rides on every message. */
const ownBytesMax = 200
const backlogBytesMax = 480
const syncBytesMax = 4 * 2 ** 20

const isAliveAt = ([, , state, address]: Update, at: string): boolean =>
  state === 'alive' && address === at

export class Dissemination {
  readonly settings: SwimSettings
  readonly clock: RunningClock
  readonly table: MemberTable
  readonly rumors: Rumors<Update> = new Rumors(1_024)
  readonly suspicions: Map<string, Suspicion> = new Map()
  own: Update
  /** Lifeguard's local health multiplier: 0 is healthy, and probes take `health + 1` times as long. */
  health = 0
  outgoing: Outgoing<SwimMessage>[] = []
  events: DetectorEvent[] = []
  private ownBytes: number
  private nameTakenBy = ''

  constructor(nowMs: number, settings: SwimSettings) {
    const { process, address = process, incarnation = 0, members = [] } = settings
    this.settings = settings
    this.clock = new RunningClock(nowMs, settings.everyMs)
    this.table = new MemberTable(settings.random)
    this.own = [process, incarnation, 'alive', address, null, '']
    this.ownBytes = updateBytes(this.own)
    for (const member of members) if (member[0] !== process) this.table.set(nowMs, member)
  }

  adjustHealth(by: number): void {
    this.health = Math.max(0, Math.min(healthMax, this.health + by))
  }

  get name(): string {
    return this.own[0]
  }

  setOwn(incarnation: number, state: 'alive' | 'left', metadata: string | null): void {
    const before = viewOf(this.own)
    const [process, , , address] = this.own
    this.own = [process, incarnation, state, address, metadata, '']
    this.ownBytes = updateBytes(this.own)
    this.spread(this.own)
    this.events.push({ kind: 'changed', member: viewOf(this.own), before })
  }

  /** @param shouldSpread Whether other members may not have the update yet. */
  onUpdate(update: Update, shouldSpread: boolean): void {
    const [process, incarnation, state, , , accuser] = update
    if (process === this.name) {
      this.refute(update)
      return
    }
    const current = this.table.updates.get(process)
    if (current === undefined) {
      // Adopting unknown dead members would keep them circulating forever.
      if (isPresent(state)) this.apply(update, shouldSpread)
      return
    }
    const [, currentIncarnation, currentState] = current
    if (overrides(update, current)) {
      if (state === 'dead' && isPresent(currentState)) this.onDeathReport(update, current)
      else this.apply(update, shouldSpread)
      return
    }
    // A further accuser of a known suspicion shortens its timeout, and is news for the others.
    if (state !== 'suspect' || incarnation !== currentIncarnation) return
    const isNewAccuser = this.suspicions.get(process)?.confirm(accuser)
    if (isNewAccuser) this.spread(update)
  }

  apply(update: Update, shouldSpread: boolean): void {
    const [process, , state, , , accuser] = update
    const { table, clock } = this
    const before = table.updates.get(process)
    if (!table.set(clock.nowMs, update)) return
    if (state === 'suspect') {
      const suspicion = new Suspicion(clock.nowMs, this.settings.everyMs, table.present.length + 1)
      suspicion.confirm(accuser)
      this.suspicions.set(process, suspicion)
    } else this.suspicions.delete(process)
    if (shouldSpread) this.spread(update)
    this.events.push({ kind: 'changed', member: viewOf(update), before: before && viewOf(before) })
  }

  /** Whether more updates are queued than fit into a ping to a member whose name is as long as this one's. */
  hasBacklog(): boolean {
    if (this.rumors.size === 0 || this.table.present.length === 0) return false
    const availableBytes = datagramBytes - headerBytes - ownBytesMax - 2 * textBytes(this.name)
    return this.rumors.exceeds(Math.min(backlogBytesMax, availableBytes))
  }

  /** @param id of the probe, or 0 for a ping that only tells a suspect what it must refute. */
  ping([process, , , address]: Update, id: number, stream = false): void {
    this.send(address, process, 'ping', id, process, stream)
  }

  send(
    to: string,
    recipient: string,
    kind: SwimMessage['kind'],
    id = 0,
    target = '',
    stream = false,
  ): void {
    const { own, table } = this
    const current = table.updates.get(recipient)
    // Lifeguard's buddy system: a member hears first what it has to refute.
    const mustRefute = current !== undefined && !isAliveAt(current, to)
    // An ack outside a probe answers an accusation, so it has the refutation whatever its size.
    const withOwn = this.ownBytes <= ownBytesMax || (kind === 'ack' && id === 0)
    let availableBytes = datagramBytes - headerBytes - textBytes(this.name) - textBytes(target)
    if (mustRefute) availableBytes -= updateBytes(current)
    if (withOwn) availableBytes -= this.ownBytes
    const updates = this.rumors.take(
      availableBytes,
      table.present.length + 1,
      kind === 'gossip' ? 1 : 0,
    )
    if (mustRefute && !updates.includes(current)) updates.push(current)
    if (withOwn && !updates.includes(own)) updates.push(own)
    this.outgoing.push({ to, message: { kind, sender: this.name, id, target, stream, updates } })
  }

  /** Anti-entropy: the whole list, or a random stretch of one that is too large. */
  sendList(to: string, kind: 'sync' | 'sync-reply'): void {
    const all = [...this.table.updates.values()]
    const first = Math.floor(this.settings.random() * all.length)
    const updates = [this.own]
    for (let index = 0, bytes = 0; index < all.length && bytes < syncBytesMax; index++) {
      const update = all[(first + index) % all.length] as Update
      updates.push(update)
      bytes += updateBytes(update)
    }
    const message = { kind, sender: this.name, id: 0, target: '', stream: true, updates }
    this.outgoing.push({ to, message })
  }

  private spread(update: Update): void {
    this.rumors.add(update[0], update, updateBytes(update))
  }

  /**
   * A member that was cut off believes that all others are dead. So a death counts only after a suspicion of our
   * own, which the suspect has had the time to refute.
   */
  private onDeathReport(update: Update, current: Update): void {
    const [process, incarnation] = update
    const [, currentIncarnation] = current
    const suspicion = incarnation === currentIncarnation ? this.suspicions.get(process) : undefined
    if (suspicion === undefined) {
      this.apply(withState(update, 'suspect'), false)
      this.ping(update, 0)
      return
    }
    const hasHadTime = this.clock.nowMs - suspicion.sinceMs >= 0.75 * suspicion.minMs
    if (hasHadTime) this.apply(update, true)
  }

  private refute(update: Update): void {
    if (!overrides(update, this.own)) return
    const [, incarnation, state, address] = update
    const [, , , ownAddress, ownMetadata] = this.own
    if (state === 'alive' && address !== ownAddress) {
      // Two that outbid each other would never stop. The name is free again once its holder is suspect.
      if (this.nameTakenBy !== address) this.events.push({ kind: 'nameTaken', address })
      this.nameTakenBy = address
      return
    }
    if (state !== 'alive') this.adjustHealth(1)
    this.setOwn(incarnation + 1, 'alive', ownMetadata)
  }
}

/**
 * Lifeguard's dynamic suspicion timeout: it begins long, and shrinks as other members fail to reach the suspect too.
 * The factors are the defaults of HashiCorp's memberlist for a local network.
 */
export class Suspicion {
  readonly sinceMs: number
  readonly minMs: number
  endMs: number
  /** When to ask the suspect itself, in case its refutation has missed this member. `Infinity` after that. */
  recheckAtMs: number
  private readonly expected: number
  private readonly accusers: string[] = []

  constructor(nowMs: number, everyMs: number, groupSize: number) {
    this.sinceMs = nowMs
    this.minMs = 4 * Math.max(1, Math.log10(groupSize)) * everyMs
    this.recheckAtMs = nowMs + this.minMs / 2
    // Neither the suspect nor the first accuser can confirm.
    this.expected = Math.min(2, groupSize - 2)
    this.endMs = nowMs + this.timeoutMs(0)
  }

  /** @returns whether this accuser counts, and so is news for the others. */
  confirm(accuser: string): boolean {
    const { accusers } = this
    if (accuser === '' || accusers.includes(accuser) || accusers.length > this.expected)
      return false
    this.endMs = this.sinceMs + this.timeoutMs(accusers.length)
    accusers.push(accuser)
    return true
  }

  private timeoutMs(confirmations: number): number {
    if (confirmations >= this.expected) return this.minMs
    return this.minMs * (6 - (5 * Math.log(confirmations + 1)) / Math.log(this.expected + 1))
  }
}
