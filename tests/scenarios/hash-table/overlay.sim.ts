/**
 * An overlay of pure Kademlia machines in one thread. Messages arrive in random order, and time passes only while none is
 * on its way, so a member that is reachable is never too slow.
 */

import { kademlia } from '../../../src/core/protocols/kademlia/kademlia.ts'
import type {
  Kademlia,
  KademliaEvent,
  KademliaMessage,
  KademliaOptions,
} from '../../../src/core/protocols/kademlia/types.ts'
import {
  createDraws,
  type Draws,
  hashText,
  mix,
} from '../../../src/testing/simulator/seeded-random.ts'

export interface Packet {
  readonly from: string
  readonly to: string
  readonly message: KademliaMessage
}

type Options = Partial<KademliaOptions> & { readonly copies: number }
type Got = Extract<KademliaEvent, { type: 'got' }>

export class Overlay {
  /** Deleting one kills it. */
  readonly members: Map<string, Kademlia> = new Map()
  readonly draws: Draws
  readonly hash: (text: string) => number
  nowMs = 0
  /** How many times a packet arrives. */
  arrivals: (packet: Packet) => number = () => 1
  readonly answers: Map<number, KademliaEvent> = new Map()
  private readonly packets: Packet[] = []
  private readonly options: Omit<KademliaOptions, 'self'>
  private lastId = 0

  constructor(seed: number, options: Options) {
    this.draws = createDraws(mix(seed, 19))
    this.hash = options.hash ?? ((text) => mix(hashText(text), seed))
    this.options = { hash: this.hash, random: () => this.draws.fraction(), ...options }
  }

  add(self: string, seeds: readonly string[]): void {
    this.members.set(self, kademlia({ self, ...this.options }))
    this.run(self, (machine) => machine.join(this.nowMs, seeds))
  }

  /** Adds members one after the other. Each knows only the first. */
  grow(count: number): void {
    for (let index = 0; index < count; index++) {
      this.add(`m${index}`, ['m0'])
      this.deliver()
    }
  }

  run(from: string, step: (machine: Kademlia) => void): void {
    const machine = this.members.get(from)
    if (machine === undefined) return
    step(machine)
    const { send, events } = machine.take()
    for (const { to, message } of send) {
      const packet = { from, to, message }
      for (let count = this.arrivals(packet); count > 0; count--) this.packets.push(packet)
    }
    for (const event of events) {
      if (event.type === 'left') this.members.delete(from)
      if (!('id' in event)) continue
      if (this.answers.has(event.id)) throw new Error(`answered-twice: request ${event.id}`)
      this.answers.set(event.id, event)
    }
  }

  deliver(countMax: number = Infinity): void {
    const { packets } = this
    for (let count = 0; count < countMax && packets.length > 0; count++) {
      const index = this.draws.below(packets.length)
      const { from, to, message } = packets[index] as Packet
      packets[index] = packets.at(-1) as Packet
      packets.pop()
      this.run(to, (machine) => machine.receive(this.nowMs, from, message))
    }
  }

  pass(durationMs: number, isDone?: () => boolean): void {
    const endMs = this.nowMs + durationMs
    for (this.deliver(); this.nowMs < endMs && !isDone?.(); this.deliver()) {
      let first = { name: '', atMs: endMs }
      for (const [name, machine] of this.members) {
        const atMs = machine.wakeAtMs()
        if (atMs < first.atMs) first = { name, atMs }
      }
      this.nowMs = Math.max(this.nowMs, first.atMs)
      this.run(first.name, (machine) => machine.tick(this.nowMs))
    }
  }

  get(from: string, key: string): Got {
    return this.call(from, (machine, id) => machine.get(this.nowMs, id, key)) as Got
  }

  /** The writer's clock is random. @returns who has confirmed. */
  set(from: string, key: string, value: string, retainMs = 1e9): readonly string[] {
    const write = { key, value, retainMs, stamp: this.draws.below(4) }
    const result = this.call(from, (machine, id) => machine.set(this.nowMs, id, write))
    return result.type === 'stored' ? result.holders : []
  }

  /** By brute force. */
  closest(key: string, count: number): string[] {
    const target = this.hash(key)
    return [...this.members.keys()]
      .map((name) => ({ name, distance: (this.hash(name) ^ target) >>> 0 }))
      .sort((one, other) => one.distance - other.distance || (one.name < other.name ? -1 : 1))
      .slice(0, count)
      .map(({ name }) => name)
  }

  private call(from: string, begin: (machine: Kademlia, id: number) => void): KademliaEvent {
    const id = ++this.lastId
    this.run(from, (machine) => begin(machine, id))
    this.pass(600_000, () => this.answers.has(id))
    const result = this.answers.get(id)
    if (result === undefined) throw new Error(`no-answer: request ${id} of ${from}`)
    return result
  }
}
