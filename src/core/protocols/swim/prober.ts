/**
 * The failure detector component of SWIM. In each period it pings one member. Without an ack after 40 % of the
 * period it asks three others to try, and tries over TCP. Without any ack by the end, the member is suspect.
 */
import type { Dissemination } from './dissemination.ts'
import { type SwimMessage, type Update, withState } from './message.ts'

interface Probe {
  readonly id: number
  readonly member: Update
  /** `Infinity` once the relays are asked. */
  indirectAtMs: number
  /** Relays that have not even sent a nack: a sign that the fault is here. */
  silent: string[]
}

interface RelayedProbe {
  readonly id: number
  readonly from: string
  readonly request: SwimMessage
  /** `Infinity` once the nack is sent. A later ack is still passed on. */
  nackAtMs: number
  readonly endMs: number
}

const relays = 3
/** Further requests get no answer. */
const relayedMax = 256

export class Prober {
  probe: Probe | undefined
  private readonly group: Dissemination
  private relayed: RelayedProbe[] = []
  private periodEndMs: number
  private lastId: number

  constructor(group: Dissemination) {
    const { random, everyMs } = group.settings
    this.group = group
    this.periodEndMs = group.clock.nowMs + random() * everyMs
    // A random start keeps acks from before a restart from matching.
    this.lastId = Math.floor(random() * 2 ** 29)
  }

  dueMs(): number {
    let dueMs = Math.min(this.periodEndMs, this.probe?.indirectAtMs ?? Infinity)
    for (const { nackAtMs } of this.relayed) dueMs = Math.min(dueMs, nackAtMs)
    return dueMs
  }

  tick(nowMs: number): void {
    for (const relayed of this.relayed) {
      if (nowMs < relayed.nackAtMs) continue
      relayed.nackAtMs = Infinity
      this.reply(relayed.from, relayed.request, 'nack')
    }
    if (this.probe !== undefined && nowMs >= this.probe.indirectAtMs)
      this.probeIndirectly(this.probe)
    if (nowMs < this.periodEndMs) return
    if (this.probe !== undefined) this.fail(this.probe)
    this.relayed = this.relayed.filter(({ endMs }) => endMs > nowMs)
    this.begin(nowMs)
  }

  receive(from: string, message: SwimMessage): void {
    const { group, probe } = this
    const { kind, id, target, sender } = message
    // A process that has got the address of a dead one must not answer for it.
    if (kind === 'ping' && target === group.name) this.reply(from, message, 'ack')
    else if (kind === 'ping-req') this.relay(from, message)
    else if (kind === 'nack' && probe?.id === id) {
      probe.silent = probe.silent.filter((relay) => relay !== sender)
    } else if (kind === 'ack' && probe?.id === id) {
      this.probe = undefined
      group.adjustHealth(-1)
    } else if (kind === 'ack') {
      const relayed = this.relayed.find((entry) => entry.id === id)
      if (relayed === undefined) return
      this.relayed = this.relayed.filter((entry) => entry !== relayed)
      this.reply(relayed.from, relayed.request, 'ack')
    }
  }

  private begin(nowMs: number): void {
    const { group } = this
    const periodMs = group.settings.everyMs * (group.health + 1)
    const member = group.table.nextToProbe()
    this.periodEndMs = nowMs + periodMs
    this.probe = member && {
      id: ++this.lastId,
      member,
      indirectAtMs: nowMs + 0.4 * periodMs,
      silent: [],
    }
    if (member !== undefined) group.ping(member, this.lastId)
  }

  private probeIndirectly(probe: Probe): void {
    const { group } = this
    const [target] = probe.member
    probe.indirectAtMs = Infinity
    for (const [relay, , state, address] of group.table.sample(relays, target)) {
      if (state === 'alive') probe.silent.push(relay)
      group.send(address, relay, 'ping-req', probe.id, target)
    }
    group.ping(probe.member, probe.id, true)
  }

  private fail({ member, silent }: Probe): void {
    const { group } = this
    group.adjustHealth(silent.length)
    group.onUpdate(withState(member, 'suspect', group.name), true)
    group.ping(member, 0)
  }

  private relay(from: string, request: SwimMessage): void {
    const { table, clock, settings } = this.group
    if (this.relayed.length >= relayedMax) return
    const id = ++this.lastId
    const nackAtMs = clock.nowMs + 0.32 * settings.everyMs
    this.relayed.push({ id, from, request, nackAtMs, endMs: clock.nowMs + settings.everyMs })
    const member = table.updates.get(request.target)
    if (member !== undefined) this.group.ping(member, id)
  }

  private reply(to: string, request: SwimMessage, kind: 'ack' | 'nack'): void {
    this.group.send(to, request.sender, kind, request.id, request.target, request.stream)
  }
}
