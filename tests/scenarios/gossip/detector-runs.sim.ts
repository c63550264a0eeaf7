/**
 * Random runs of a failure detector: three or four members crash, restart, leave, pause and are cut off.
 *
 * The checkers:
 *   invented    Nobody reports an incarnation number or a departure that the member itself has not announced.
 *   regressed   SWIM: what a member believes about another only moves forward.
 *   slandered   If only one member has faults, the others never call each other dead.
 *   paused      If its only faults are pauses, that member suspects nobody.
 *   diverged    After healing, each lists exactly the running members, alive and with their latest metadata.
 */
import {
  type DetectorEvent,
  type FailureDetector,
  isPresent,
  type MemberView,
} from '../../../src/core/protocols/failure-detection/types.ts'
import { PhiAccrual } from '../../../src/core/protocols/phi-accrual/phi-accrual.ts'
import { Swim } from '../../../src/core/protocols/swim/swim.ts'
import { MachineNetwork } from './machine-network.sim.ts'

type Network = MachineNetwork<FailureDetector<unknown>, unknown, DetectorEvent>
const everyMs = 20
const ranks = { alive: 0, suspect: 1, dead: 2, left: 3 }
const rankOf = ({ incarnation, state }: MemberView): number => incarnation * 4 + ranks[state]

/** @returns whether anybody was suspected. @throws a checker's finding. */
export function runDetector(kind: 'swim' | 'phi', seed: number): boolean {
  const network: Network = new MachineNetwork(seed)
  const names = ['a', 'b', 'c', 'd'].slice(0, network.below(4) === 0 ? 4 : 3)
  const faults = (['pauses of a', 'faults of a', 'all', 'all'] as const)[network.below(4)]
  const announced = new Map(names.map((name) => [name, new Set<number>()]))
  const departed = new Set<string>()
  let wasSuspected = false
  let starts = 0
  function fail(finding: string): never {
    throw new Error(`${kind}, seed ${seed}, at ${network.nowMs} ms: ${finding}`)
  }

  network.event = (name, event) => {
    if (event.kind !== 'changed') return
    const { member, before } = event
    const { process, state, incarnation } = member
    if (process === name) return void announced.get(name)?.add(incarnation)
    if (!announced.get(process)?.has(incarnation)) fail('invented an incarnation')
    if (state === 'left' && !departed.has(process)) fail('invented a departure')
    if (kind === 'swim' && before && rankOf(member) < rankOf(before)) fail('regressed')
    wasSuspected ||= state === 'suspect'
    if (faults === 'all' || process === 'a') return
    if (state === 'dead' && name !== 'a') fail(`slandered ${process}`)
    if (state === 'suspect' && faults === 'pauses of a') fail(`paused, and suspects ${process}`)
  }

  function start(process: string): void {
    // The wall clock may have gone either way since the last start.
    const incarnation = 100 + ++starts * (network.below(2) === 0 ? 1 : -1)
    const settings = { process, everyMs, incarnation, random: network.random }
    const machine = new (kind === 'swim' ? Swim : PhiAccrual)(network.nowMs, settings)
    announced.get(process)?.add(incarnation)
    machine.seeds(
      network.nowMs,
      names.filter((name) => name !== process),
    )
    network.start(process, machine)
  }

  function leave(name: string): void {
    network.run(name, (machine, nowMs) => {
      departed.add(name)
      machine.leave(nowMs)
    })
    network.crash(name)
  }

  const partition = (isPartitioned: (from: string, to: string) => boolean) => {
    network.passes = (from, to) => !isPartitioned(from, to)
  }
  const actions: ((name: string) => void)[] = [
    (name) => network.pause(name, network.below(12 * everyMs)),
    (name) => network.run(name, (machine, nowMs) => machine.announce(nowMs, `${nowMs}`)),
    (name) => network.crash(name),
    start,
    leave,
    (name) => partition((from, to) => from === name || to === name),
    (name) => partition((from) => from === name),
    (name) => partition((_, to) => to === name),
    () => partition(() => false),
  ]
  if (faults === 'all') {
    Object.assign(network, { lossShare: network.random() * 0.4, doubleShare: 0.1, delayMsMax: 8 })
  }
  for (const name of names) start(name)
  network.pass(everyMs)
  for (let step = 0; step < 4; step++) {
    const name = names[faults === 'all' ? network.below(names.length) : 0] as string
    actions[network.below(faults === 'pauses of a' ? 2 : actions.length)]?.(name)
    network.pass(network.below((network.below(12) === 0 ? 50 : 5) * everyMs))
  }
  partition(() => false)
  Object.assign(network, { lossShare: 0, doubleShare: 0, delayMsMax: 1 })
  if (!network.until(() => allAgree(network), 3 * everyMs, 60)) fail('diverged')
  return wasSuspected
}

function allAgree({ stations }: Network): boolean {
  const lists = [...stations.values()].map(({ machine }) => machine.view().members)
  const isTrue = ({ process, state, metadata }: MemberView) =>
    state === 'alive' &&
    lists.some(([own]) => own?.process === process && own.metadata === metadata)
  return lists.every((list) => {
    const present = list.filter(({ state }) => isPresent(state))
    return present.length === lists.length && present.every(isTrue)
  })
}
