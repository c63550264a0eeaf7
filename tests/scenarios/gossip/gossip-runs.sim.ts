/**
 * Random runs of gossip: three replicas with skewed clocks write, restart empty and are cut off. The oracle knows
 * nothing of versions. It tracks which operations have reached which replica, and says what that replica must show:
 *   set      an item is there if an addition of it was seen by no deletion;
 *   map      a key has the value of a write that no other write has seen;
 *   counter  the value is the sum of the additions.
 * After healing, all show the same, and it is right for all operations that any of them has.
 */
import {
  LwwMapReplica,
  OrSetReplica,
  PnCounterReplica,
} from '../../../src/core/protocols/crdt/crdts.ts'
import type { Replica } from '../../../src/core/protocols/crdt/replica.ts'
import {
  Gossip,
  type GossipEvent,
  type GossipMessage,
} from '../../../src/core/protocols/gossip/gossip.ts'
import { MachineNetwork } from './machine-network.sim.ts'

/** Sets of operations are bit masks. */
interface Operation {
  readonly bit: number
  readonly key: string
  /** `undefined` for a deletion. */
  readonly value: string | undefined
  readonly saw: number
}

const everyMs = 10
const names = ['a', 'b', 'c']
const keys = [...'stuvwxyz']

/** @returns whether there were concurrent operations. @throws a checker's finding. */
export function runGossip(seed: number): boolean {
  const network = new MachineNetwork<Gossip, GossipMessage, GossipEvent>(seed)
  const Type = [OrSetReplica, LwwMapReplica][network.below(3)] ?? PnCounterReplica
  const mode = (['push', 'pull'] as const)[network.below(4)] ?? 'push-pull'
  const keyCount = network.below(4) === 0 ? keys.length : 2
  const operations: Operation[] = []
  const seen = new Map<string, number>()
  const seenBy = (name: string) => seen.get(name) ?? 0
  const carried = new Map<GossipMessage, number>()
  let isolated = ''
  let starts = 0

  function learn(name: string, bits: number): void {
    seen.set(name, seenBy(name) | bits)
    const known = operations.filter(({ bit }) => bit & seenBy(name))
    if (isRight(network.machine(name).replica, known)) return
    throw new Error(`gossip, seed ${seed}, at ${network.nowMs} ms: ${name} shows a wrong value`)
  }
  const about = (key: string) =>
    operations.reduce((bits, one) => (one.key === key ? bits | one.bit : bits), 0)
  network.passes = (from, to, message) => {
    const bits = message.entries.reduce((all, [key]) => all | about(key), 0)
    if (bits !== 0) carried.set(message, bits & seenBy(from))
    return from !== isolated && to !== isolated
  }
  network.received = (name, message) => {
    if (message.entries.length > 0) learn(name, carried.get(message) ?? 0)
  }

  function start(name: string): void {
    const wallMs = () => 100 + network.nowMs - network.below(2) * 100
    const replica = new Type({ id: `${name}${++starts}`, ...(seed % 2 === 0 && { wallMs }) })
    const machine = new Gossip<Replica>(network.nowMs, {
      replica,
      everyMs,
      mode,
      random: network.random,
    })
    machine.peers(names.filter((other) => other !== name))
    seen.set(name, 0)
    network.start(name, machine)
  }

  Object.assign(network, { lossShare: network.random() * 0.5, doubleShare: 0.1, delayMsMax: 8 })
  for (const name of names) start(name)
  for (let step = 0; step < 8 + keyCount; step++) {
    const name = names[network.below(3)] as string
    const choice = network.below(12)
    if (choice === 0) start(name)
    else if (choice === 1) isolated = isolated === '' ? name : ''
    else {
      const { replica } = network.machine(name)
      const key =
        replica instanceof PnCounterReplica ? replica.id : (keys[network.below(keyCount)] as string)
      const value = choice < 5 ? undefined : String(step - 4)
      operations.push({ bit: 1 << step, key, value, saw: seenBy(name) & about(key) })
      write(replica, key, value)
      learn(name, 1 << step)
    }
    network.pass(network.below(everyMs))
  }
  isolated = ''
  network.lossShare = 0
  const agree = () => new Set(names.map((name) => network.machine(name).view().hash)).size === 1
  network.until(agree, everyMs, 100)
  if (new Set(names.map((name) => shown(network.machine(name).replica))).size > 1 || !agree()) {
    throw new Error(`gossip, seed ${seed}: diverged`)
  }
  for (const name of names) learn(name, seenBy('a') | seenBy('b') | seenBy('c'))
  return operations.some(({ key, bit, saw }) => (about(key) & (bit - 1)) !== saw)
}

function write(replica: Replica, key: string, value: string | undefined): void {
  if (replica instanceof PnCounterReplica) replica.add(Number(value ?? 0))
  else if (value === undefined) (replica as OrSetReplica | LwwMapReplica).delete(key)
  else if (replica instanceof LwwMapReplica) replica.set(key, value)
  else (replica as OrSetReplica).add(key)
}

function shown(replica: Replica): string {
  if (replica instanceof PnCounterReplica) return String(replica.value())
  if (replica instanceof LwwMapReplica) return keys.map((key) => replica.get(key)).join()
  return (replica as OrSetReplica).values().join()
}

function isRight(replica: Replica, known: readonly Operation[]): boolean {
  if (replica instanceof PnCounterReplica) {
    return replica.value() === known.reduce((sum, { value }) => sum + Number(value ?? 0), 0)
  }
  const isMap = replica instanceof LwwMapReplica
  const replaced = known.reduce((bits, { value, saw }) => (isMap || !value ? bits | saw : bits), 0)
  const standing = known.filter(({ bit }) => !(bit & replaced))
  return known.every(({ key }) =>
    isMap
      ? standing.some((one) => one.key === key && one.value === replica.get(key))
      : standing.some((one) => one.key === key && one.value) === (replica as OrSetReplica).has(key),
  )
}
