/**
 * Random runs of the snapshot machine: three members send, take cuts, restart and restore, while the network loses, doubles
 * and reorders. Each state has a vector clock, and lists what it sent and received. A cut is consistent if nobody knows
 * more of a member than that member does, and if on each channel what was sent is what was received and then what is in flight.
 */
import type {
  GlobalSnapshot,
  SnapshotMessage,
} from '../../../src/core/protocols/chandy-lamport/messages.ts'
import { SnapshotMachine } from '../../../src/core/protocols/chandy-lamport/snapshot-machine.ts'
import { createDraws, seedKey } from '../../../src/testing/simulator/seeded-random.ts'

type Name = 'a' | 'b' | 'c'
type Each<Value> = Record<Name, Value>
interface State {
  readonly clock: Each<number>
  readonly sent: Each<string>
  readonly received: Each<string>
}

export interface Tally {
  cuts: number
  inFlight: number
}

const members = ['a', 'b', 'c'] as const
const each = <Value>(value: Value): Each<Value> => ({ a: value, b: value, c: value })
const blank = (): State => ({ clock: each(0), sent: each(''), received: each('') })

function member(self: Name, incarnation: string) {
  let state = blank()
  const application = {
    record: () => JSON.stringify(state),
    restore(text: string) {
      state = JSON.parse(text) as State
      return true
    },
    receive(text: string, from: string) {
      const counts = text.split(' ')
      for (const [index, name] of members.entries())
        state.clock[name] = Math.max(state.clock[name], Number(counts[index]))
      state.received[from as Name] += text
    },
  }
  const machine = new SnapshotMachine({ self, incarnation, members, application })
  function send(to: Name, id: number): void {
    const { clock, sent } = state
    clock[self]++
    const text = `${clock.a} ${clock.b} ${clock.c} ${id};`
    if (machine.send(to, text)) sent[to] += text
  }
  return { machine, send }
}

function check(seed: number, cut: GlobalSnapshot, tally: Tally): void {
  const states = members.map(
    (name) => [name, JSON.parse(cut.get(name)?.state ?? '') as State] as const,
  )
  for (const [from, sender] of states) {
    for (const [to, { received, clock }] of states) {
      const inFlight = cut.get(to)?.inFlight.filter(([name]) => name === from) ?? []
      const arrived = received[from] + inFlight.map(([, text]) => text).join('')
      tally.inFlight += inFlight.length
      if (clock[from] <= sender.clock[from] && arrived === sender.sent[to]) continue
      throw new Error(
        `seed ${seed}: ${from} sent "${sender.sent[to]}" to ${to}; the cut has "${arrived}"`,
      )
    }
  }
  tally.cuts++
}

/** @throws if a cut is not consistent, or none completes once the faults have ended. */
export function runSnapshots(seed: number, tally: Tally): void {
  const draws = createDraws(seedKey(seed))
  const group = { a: member('a', 'a'), b: member('b', 'b'), c: member('c', 'c') }
  const wire: [Name, Name, SnapshotMessage][] = []
  let last: GlobalSnapshot = new Map(
    members.map((name) => [name, { state: JSON.stringify(blank()), inFlight: [] }]),
  )
  let [nowMs, ids, doneMax] = [0, 0, 0]
  const restarts = seed % 2 === 0

  function step(name: Name, work: (machine: SnapshotMachine) => void): void {
    work(group[name].machine)
    const { send, events } = group[name].machine.take()
    for (const { to, message } of send) wire.push([name, to as Name, message])
    for (const event of events) {
      if (event.kind !== 'done') continue
      if (event.cut !== last) check(seed, event.cut, tally)
      last = event.cut
      doneMax = Math.max(doneMax, event.number)
    }
  }
  function deliver(index: number, fate: 'once' | 'twice' | 'lost'): void {
    const [packet] = fate === 'twice' ? [wire[index]] : wire.splice(index, 1)
    if (packet && fate !== 'lost')
      step(packet[1], (machine) => machine.receive(nowMs, packet[0], packet[2]))
  }
  function settle(): void {
    for (let round = 0; round < 3; round++) {
      nowMs += 2_000
      for (const name of members) step(name, (machine) => machine.tick(nowMs))
      for (let count = 0; wire.length > 0 && count < 1_000; count++) deliver(0, 'once')
    }
  }

  for (let turn = 0; turn < 60; turn++) {
    const [name, choice] = [draws.pick(members), draws.below(100)]
    nowMs += 20
    if (choice < 20) step(name, () => group[name].send(draws.pick(members), ++ids))
    else if (choice < 24) step(name, (machine) => machine.snapshot(nowMs, ++ids))
    else if (choice < 26 && restarts) group[name] = member(name, `${name}${++ids}`)
    else if (choice < 28 && restarts) step(name, (machine) => machine.restore(nowMs, ++ids, last))
    else
      deliver(draws.below(wire.length || 1), choice < 34 ? 'lost' : choice < 40 ? 'twice' : 'once')
  }
  settle()
  if (restarts) {
    step('b', (machine) => machine.restore(nowMs, ++ids, last))
    settle()
  }
  step('a', (machine) => machine.snapshot(nowMs, ++ids))
  settle()
  if (doneMax !== ids) throw new Error(`seed ${seed}: no cut completes after the faults`)
}
