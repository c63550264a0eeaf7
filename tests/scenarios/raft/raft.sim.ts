/**
 * The whole member under test: real storage on simulated disks, real links over a simulated network, clients
 * that ask again when they do not know, an operator who hands leadership over, takes snapshots and
 * exchanges members, and every misfortune that Raft must survive, the loss of a minority's disks among them.
 *
 * The checkers:
 *   raft invariants   the five properties of the paper, after every event, over all members.
 *   linearizable      one order explains all that clients saw, true to real time; open calls may or may not
 *                     have happened.
 *   lost-log          a member that has lost its log is never admitted again under its id.
 *   misfed            the machine gets each index once, in order.
 *   fault             no member stops for another reason than its disk, its removal or its closing.
 *   progress          after healing every member serves again, and all agree on the state.
 *   hung disk         after that, the leader's disk hangs, and another member must commit a command.
 */
import { raftInvariants } from '../../../src/core/protocols/raft/invariants.ts'
import { lastIndexOf } from '../../../src/core/protocols/raft/log/log.ts'
import type { RaftState } from '../../../src/core/protocols/raft/state.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { linearizable } from '../../../src/testing/verification/checker.ts'
import { encodeCommand, type KvInput, type KvOutput, kvModel } from './kv-machine.sim.ts'
import type { Bug, LiveMember, ScenarioContext } from './raft-contract.sim.ts'
import { memberProgram } from './raft-member.sim.ts'

/** The seeds that find the mutants depend on this list. */
export const raftMutantFaults: readonly FaultKind[] = [
  'kill',
  'machine-crash',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'half-open',
  'slow-network',
  'slow-disk',
  'torn-write',
  'disk-full',
  'sync-failure',
  'wall-clock-step',
  'monotonic-drift',
  'machine-loss',
]

export const raftScenarioFaults: readonly FaultKind[] = [...raftMutantFaults, 'disk-hang']

export interface RaftScenarioOptions {
  /** Voters; one seed in eight has five. Default 3. */
  readonly voters?: 3 | 5
  /** How long clients work before the healing, in virtual time. */
  readonly lastsMs?: number
  readonly bug?: Bug
}

export function raftScenario(options: RaftScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const votersMin = options.voters ?? (world.seed % 8 === 0 ? 5 : 3)
    const names = Array.from({ length: votersMin + 1 }, (_, index) => `m${index}`)
    const context: ScenarioContext = {
      world,
      history: world.history<KvInput, KvOutput>(),
      founders: names.slice(0, votersMin),
      live: new Map(),
      begun: new Set(),
      phase: 'working',
      served: new Map(),
      bug: options.bug ?? {},
      watch: watched(world),
    }
    for (const name of names) {
      world
        .machine(name)
        .process(`member-${name}`, (runtime) => memberProgram(context, name, runtime))
    }
    world.client('clock', (runtime) => sleep(runtime.timers, options.lastsMs ?? 1_500))
    world.afterHealing('all serve and agree', (runtime) => allServeAndAgree(context, runtime))
    world.check(linearizable(kvModel))
  }
}

/** The invariants are looked at after every event, over the members that had a turn in it. */
function watched(world: World): (state: RaftState) => void {
  const invariants = raftInvariants()
  const changed = new Set<RaftState>()
  const haveApplied = new Set<string>()
  let elections = 0
  world.invariant('raft invariants', () => {
    if (changed.size === 0) return true
    const broken = invariants.check(changed)
    changed.clear()
    if (invariants.elections() > elections) {
      elections = invariants.elections()
      if (elections === 3) world.reached('three terms had leaders')
    }
    return broken ?? true
  })
  return (state) => {
    const { id } = state.settings
    if (state.emitted > 0) haveApplied.add(id)
    else if (state.leader !== undefined && lastIndexOf(state.log) === 0 && haveApplied.has(id))
      world.fail('lost-log', `${id} has lost committed entries, and follows ${state.leader}`)
    changed.add(state)
  }
}

async function allServeAndAgree(context: ScenarioContext, runtime: Runtime): Promise<void> {
  context.phase = 'healed'
  context.served.clear()
  const rest = (): Promise<void> => sleep(runtime.timers, 20)
  const allServe = (): boolean => {
    const all = members(context)
    return all.length > 0 && all.every(({ id }) => (context.served.get(id) ?? 0) >= 2)
  }
  while (!allServe()) await rest()
  context.phase = 'quiet'
  while (!agree(members(context))) await rest()
  await outliveHungDisk(context, runtime)
}

async function outliveHungDisk(context: ScenarioContext, runtime: Runtime): Promise<void> {
  const { world, live } = context
  const all = members(context)
  const leader = all.find(({ host }) => host.status().role === 'leader')
  const [machine] = [...live].find(([, member]) => member === leader) ?? []
  const { voters = [], outgoing = [] } = leader?.host.status().configuration ?? {}
  const others = all.filter((member) => member !== leader && voters.includes(member.id))
  if (machine === undefined || outgoing.length > 0 || others.length * 2 <= voters.length) return
  const input = { type: 'put', key: 'unread', value: '' } as const
  const command = encodeCommand({ session: 'hung disk', sequence: 1, lowest: 1, input })
  const propose = (member: LiveMember | undefined): Promise<unknown> | undefined =>
    member?.host.propose(command, { timeoutMs: 300 }).catch(() => undefined)
  const successor = (): LiveMember | undefined =>
    members(context).find((member) => member !== leader && member.host.status().role === 'leader')
  const resume = world.faults.hangDisk(machine)
  for (let tries = 0; !(await propose(successor())); tries++) {
    if (tries === 30) world.fail('hung disk', `nobody took over from ${leader?.id}`)
    await Promise.all([propose(leader), sleep(runtime.timers, 100)])
  }
  resume()
  world.reached('a leader with a hung disk was replaced')
}

/** Members that run, by the word of the latest leader; none while it is not followed by a majority. */
function members({ live }: ScenarioContext): readonly LiveMember[] {
  const all = [...live.values()]
  const [leader] = all
    .map(({ host }) => host.status())
    .filter(({ role }) => role === 'leader')
    .sort((left, right) => right.term - left.term)
  const { voters = [], learners = [] } = leader?.configuration ?? {}
  const running = all.filter(({ id }) => voters.includes(id))
  if (running.length * 2 <= voters.length) return []
  return [...running, ...all.filter(({ id }) => learners.includes(id))]
}

function agree(all: readonly LiveMember[]): boolean {
  const [first] = all
  if (first === undefined) return false
  const applied = first.host.status().applied
  return all.every(({ host, machine }) => {
    const { applied: own, commit } = host.status()
    return own === applied && commit === applied && machine.digest() === first.machine.digest()
  })
}
