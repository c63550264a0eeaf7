/** Experiments with the pure machines in large groups. Tests run them small, and `bench/gossip/run.mjs` at full size. */
import { OrSetReplica } from '../../../src/core/protocols/crdt/crdts.ts'
import type {
  DetectorEvent,
  MemberView,
} from '../../../src/core/protocols/failure-detection/types.ts'
import {
  Gossip,
  type GossipEvent,
  type GossipMessage,
} from '../../../src/core/protocols/gossip/gossip.ts'
import { PhiAccrual } from '../../../src/core/protocols/phi-accrual/phi-accrual.ts'
import type { SwimMessage, Update } from '../../../src/core/protocols/swim/message.ts'
import { Swim } from '../../../src/core/protocols/swim/swim.ts'
import { createDraws, seedKey } from '../../../src/testing/simulator/seeded-random.ts'
import { MachineNetwork } from './machine-network.sim.ts'

export const periodMs = 100
export type SwimNetwork = MachineNetwork<Swim, SwimMessage, DetectorEvent>
const namesOf = (size: number) => Array.from({ length: size }, (_, index) => `m${index}`)

/** Members `m0`, `m1`, … that all know each other. */
export function swimGroup(size: number, seed = 1): SwimNetwork {
  const network: SwimNetwork = new MachineNetwork(seed)
  const members = namesOf(size).map((name): Update => [name, 0, 'alive', name, null, ''])
  for (const [process] of members) {
    network.start(
      process,
      new Swim(0, { process, everyMs: periodMs, members, random: network.random }),
    )
  }
  return network
}

export interface Conditions {
  readonly lossShare?: number
  /** The TCP fallback is blocked, as in the SWIM paper. Otherwise it loses as much as UDP, which is pessimistic. */
  readonly udpOnly?: boolean
  /** One member in a hundred, and at least one: it runs a twentieth of the time, or it can send but not receive. */
  readonly faulty?: 'starved' | 'deaf'
}

export interface SwimFigures {
  /** Per member and period, before any crash. */
  readonly messages: number
  readonly bytes: number
  /** Incarnations of healthy members that a healthy member suspected, or called dead, before any crash. */
  readonly falseSuspicions: number
  readonly falseDeaths: number
  /** For each crash, the periods until the first suspicion, and until all healthy members call it dead. */
  readonly suspected: readonly number[]
  readonly removed: readonly number[]
}

/** So many periods without a crash, then one crash in each period. */
export function swimExperiment(
  size: number,
  periods: number,
  crashes: number,
  conditions: Conditions,
  seed = 1,
): SwimFigures {
  const { lossShare = 0, udpOnly, faulty } = conditions
  const network = swimGroup(size, seed)
  const sick = new Set(faulty ? namesOf(Math.ceil(size / 100)) : [])
  const victims = namesOf(size).slice(size - crashes)
  const crashed = new Map<string, { atMs: number; suspected: number; deadAt: Set<string> }>()
  const mistakes = { suspect: new Set<string>(), dead: new Set<string>() }
  const removed: number[] = []
  let [messages, bytes] = [0, 0]
  network.lossShare = lossShare
  network.passes = (_, to, message) => {
    if (udpOnly && message.kind === 'ping' && message.stream) return false
    if (crashed.size === 0) {
      messages += 1
      bytes += JSON.stringify(message).length
    }
    return faulty !== 'deaf' || !sick.has(to)
  }
  function record(name: string, { process, state, incarnation }: MemberView): void {
    if (state === 'alive' || state === 'left' || sick.has(name) || sick.has(process)) return
    if (crashed.size === 0) mistakes[state].add(`${process} ${incarnation}`)
    const crash = crashed.get(process)
    if (crash === undefined) return
    const elapsed = (network.nowMs - crash.atMs) / periodMs
    crash.suspected = Math.min(crash.suspected, elapsed)
    if (state !== 'dead' || victims.includes(name) || crash.deadAt.has(name)) return
    if (crash.deadAt.add(name).size === size - crashes - sick.size) removed.push(elapsed)
  }
  network.event = (name, event) => event.kind === 'changed' && record(name, event.member)
  for (let period = 0; period < periods || removed.length < crashes; period++) {
    if (period > periods + 500) throw new Error('a crash was not noticed by all')
    const victim = victims[period - periods]
    if (victim !== undefined) {
      network.crash(victim)
      crashed.set(victim, { atMs: network.nowMs, suspected: Infinity, deadAt: new Set() })
    }
    if (faulty === 'starved' && period % 8 === 1)
      for (const name of sick) network.pause(name, 7.6 * periodMs)
    network.pass(periodMs)
  }
  return {
    messages: messages / size / periods,
    bytes: bytes / size / periods,
    falseSuspicions: mistakes.suspect.size,
    falseDeaths: mistakes.dead.size,
    suspected: [...crashed.values()].map(({ suspected }) => suspected),
    removed,
  }
}

export interface Spread {
  /** The share of the members that have the change, after each round. The last is 1. */
  readonly curve: readonly number[]
  /** Per member and round. */
  readonly bytes: number
  readonly messageBytesMax: number
}

export function gossipSpread(
  size: number,
  lossShare: number,
  mode: 'push' | 'pull' | 'push-pull',
  seed = 1,
): Spread {
  const network = new MachineNetwork<Gossip, GossipMessage, GossipEvent>(seed)
  // All share one list, so one call in `size` is wasted on the caller itself.
  const names = namesOf(size)
  const replicas = names.map((id) => new OrSetReplica({ id }))
  for (const replica of replicas) {
    const machine = new Gossip(0, { replica, everyMs: periodMs, mode, random: network.random })
    machine.peers(names)
    network.start(replica.id, machine)
  }
  let [bytes, messageBytesMax] = [0, 0]
  network.lossShare = lossShare
  network.passes = (_from, _to, message) => {
    const { length } = JSON.stringify(message)
    bytes += length
    messageBytesMax = Math.max(messageBytesMax, length)
    return true
  }
  replicas[0]?.add('news')
  const curve: number[] = []
  function allKnow(): boolean {
    curve.push(replicas.filter((replica) => replica.has('news')).length / size)
    return curve.at(-1) === 1
  }
  if (!network.until(allKnow, periodMs, 200)) throw new Error('the change did not reach all')
  return { curve, bytes: bytes / size / (curve.length - 1), messageBytesMax }
}

/** The share of heartbeats before which φ had reached the threshold. Intervals are normal: 1_000 ± 100 ms. */
export function phiMistakes(threshold: number, heartbeats: number): number {
  const draws = createDraws(seedKey(1))
  const machine = new PhiAccrual(0, {
    process: 'a',
    everyMs: 1_000,
    pauseMs: 0,
    deviationMinMs: 1,
    threshold,
  })
  let [nowMs, mistakes] = [0, 0]
  for (let sequence = 0; sequence < heartbeats; sequence++) {
    nowMs +=
      1_000 +
      100 *
        Math.sqrt(-2 * Math.log(1 - draws.fraction())) *
        Math.cos(2 * Math.PI * draws.fraction())
    while (machine.wakeAtMs() < nowMs) machine.tick(machine.wakeAtMs())
    machine.tick(nowMs)
    if ((machine.view().members[1]?.phi ?? 0) >= threshold) mistakes += 1
    machine.receive(nowMs, 'b', {
      kind: 'heartbeat',
      process: 'b',
      incarnation: 0,
      sequence,
      metadata: null,
    })
    machine.take()
  }
  return mistakes / heartbeats
}
