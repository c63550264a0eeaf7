/**
 * Exhaustive model checking of MESI: a few caches run short programs, and messages arrive in every order. A scope may also
 * double messages, let all leases run out at any moment, and replace the directory. A lost message is one that has not
 * arrived yet, and a dead cache one that has not taken its next step, so the invariants are checked for both.
 */
import {
  MesiCache,
  type MesiCacheState,
  type MesiCacheView,
} from '../../../src/core/protocols/mesi/cache.ts'
import {
  MesiDirectory,
  type MesiDirectoryState,
} from '../../../src/core/protocols/mesi/directory.ts'
import { findIncoherence } from '../../../src/core/protocols/mesi/invariants.ts'
import type {
  CacheEvent,
  DirectoryEvent,
  MesiMessage,
} from '../../../src/core/protocols/mesi/types.ts'
import type { Action, Exploration } from '../../../src/testing/simulator/exploration/explore.ts'

export type Member = MesiCache<string> | MesiDirectory<string>
export type Message = MesiMessage<string>
/** Sees a message before its receiver, and may change both. */
export type Mutant = (message: Message, receiver: Member) => Message

export interface Scope {
  /** One for each cache, such as `get x, set y, evict x`. Only an eviction may overlap a request. */
  readonly programs: readonly string[]
  readonly duplicates?: number
  /** `expiry`: time passes beyond all leases. `failover`: then another directory begins, while the first still runs. */
  readonly fault?: 'expiry' | 'failover'
  readonly directoryLinesMax?: number
}

/** One state of one member. Equal states are one object, so the production code takes each step from it only once. */
interface Local {
  readonly id: number
  readonly state: Member['state']
  readonly view: MesiCacheView<string> | undefined
  readonly wakeAtMs: number
  readonly steps: Map<string, Step>
}

interface Step {
  readonly after: Local
  readonly sent: readonly Packet[]
  readonly events: readonly (CacheEvent<string> | DirectoryEvent)[]
}

interface Packet {
  readonly id: number
  readonly name: string
  readonly from: number
  readonly to: number
  readonly message: Message
}

export interface World {
  /** The caches, then the directories. */
  readonly members: readonly Local[]
  readonly packets: readonly Packet[]
  readonly positions: readonly number[]
  readonly written: Readonly<Record<string, string>>
  readonly duplicates: number
  readonly nowMs: number
}

const leaseMs = 2_000
const isWaiting = ({ state }: Local): boolean => 'waiting' in state && state.waiting.size > 0
const textOf = (value: unknown): string =>
  JSON.stringify(value, (_, part) =>
    part instanceof Map || part instanceof Set ? [...part] : part,
  )

export class SmallScope implements Exploration<World> {
  readonly initial: World
  readonly statesMax: number = 20_000_000
  private readonly scope: Scope
  private readonly bug: Mutant
  private readonly programs: readonly (readonly string[])[]
  private readonly locals = new Map<string, Local>()
  private readonly packets = new Map<string, Packet>()

  constructor(scope: Scope, bug: Mutant = (message) => message) {
    this.scope = scope
    this.bug = bug
    this.programs = scope.programs.map((program) => program.split(', '))
    const length = this.programs.length + (scope.fault === 'failover' ? 2 : 1)
    let world: World = {
      members: Array.from({ length }, (_, index) => this.localOf(index, this.memberOf(index))),
      positions: this.programs.map(() => 0),
      packets: [],
      written: {},
      duplicates: scope.duplicates ?? 0,
      nowMs: 0,
    }
    for (const index of this.programs.keys()) world = this.tick(world, index)
    while (world.packets[0]) world = this.deliver(world, world.packets[0], 0)
    this.initial = world
  }

  *actions(world: World): Iterable<Action<World>> {
    const { packets, members, positions, duplicates, nowMs } = world
    for (const [at, packet] of packets.entries()) {
      yield { name: packet.name, next: () => this.deliver(world, packet, at) }
      if (duplicates === 0) continue
      const next = () => this.deliver({ ...world, duplicates: duplicates - 1 }, packet, -1)
      yield { name: `a duplicate of ${packet.name}`, next }
    }
    for (const [index, local] of members.entries()) {
      const line = this.programs[index]?.[positions[index] ?? 0]
      if (line !== undefined && (line.startsWith('evict') || !isWaiting(local))) {
        yield { name: `${index}: ${line}`, next: () => this.perform(world, index, line) }
      }
      const hasWork = 'busy' in local.state ? local.state.busy.size > 0 : isWaiting(local)
      if (hasWork && local.wakeAtMs <= nowMs) {
        yield { name: `${index}: tick`, next: () => this.tick(world, index) }
      }
    }
    if (this.scope.fault && nowMs === 0) {
      yield { name: 'the leases run out', next: () => ({ ...world, nowMs: leaseMs }) }
    }
  }

  invariant({ members, nowMs, written }: World): true | string {
    const caches = members.flatMap(({ view }) => (view ? { nowMs, view } : []))
    return findIncoherence(caches, (key) => written[key]) ?? true
  }

  key({ members, packets, positions, written, duplicates, nowMs }: World): string {
    const ids = [...members, ...packets].map(({ id }) => id)
    return `${ids} ${positions} ${written.x} ${written.y} ${duplicates} ${nowMs}`
  }

  /** After a fault a request may wait for a later tick, which this world does not have. */
  mayEnd({ members }: World): boolean {
    return this.scope.fault !== undefined || !members.some(isWaiting)
  }

  private perform(world: World, index: number, line: string): World {
    const [verb, key = ''] = line.split(' ')
    const position = world.positions[index] ?? 0
    const moved = { ...world, positions: world.positions.with(index, position + 1) }
    return this.step(moved, index, `${position}`, (cache) => {
      if (!(cache instanceof MesiCache)) return
      if (verb === 'get') cache.get(world.nowMs, verb, key)
      else if (verb === 'set') cache.set(world.nowMs, verb, key, `${index}.${position}`)
      else if (verb === 'leave') cache.leave(world.nowMs)
      else cache.evict(world.nowMs, key)
    })
  }

  private tick(world: World, index: number): World {
    return this.step(world, index, 'tick', (member) => member.tick(world.nowMs))
  }

  private deliver(world: World, { id, from, to, message }: Packet, at: number): World {
    const packets = world.packets.filter((_, index) => index !== at)
    return this.step({ ...world, packets }, to, `packet ${id}`, (member) => {
      if (member instanceof MesiDirectory && this.scope.fault === 'failover') {
        member.holdUntil(to === this.programs.length ? leaseMs : 2 * world.nowMs)
      }
      member.receive(world.nowMs, `${from}`, this.bug(message, member))
    })
  }

  private step(world: World, index: number, input: string, act: (member: Member) => void): World {
    const { state, steps } = world.members[index] as Local
    const name = `${input} at ${world.nowMs}`
    let step = steps.get(name)
    if (step === undefined) {
      const member = this.memberOf(index, structuredClone(state))
      act(member)
      const { send, events } = member.take()
      const sent = send.map(({ to, message }) => this.packetOf(index, Number(to), message))
      step = { after: this.localOf(index, member), sent, events }
      steps.set(name, step)
    }
    const packets = [...world.packets, ...step.sent].sort((one, other) => one.id - other.id)
    const members = world.members.with(index, step.after)
    return { ...world, members, packets, written: this.checked(world, step) }
  }

  /** @returns the last writes. @throws a read has given something else. Without a reason, a miss is wrong, too. */
  private checked({ written, nowMs }: World, { events }: Step): World['written'] {
    const { directoryLinesMax, programs } = this.scope
    const event = events.find((one) => one.kind === 'answered')
    if (event === undefined) return written
    const { id, key, value } = event
    if (id === 'set') return { ...written, [key]: value as string }
    const mayMiss = nowMs > 0 || directoryLinesMax !== undefined || `${programs}`.includes('leave')
    if (value === written[key] || (mayMiss && value === undefined)) return written
    throw new Error(`data value: ${key} was read as ${value} after ${written[key]} was written`)
  }

  private memberOf(index: number, state?: Member['state']): Member {
    const { fault, directoryLinesMax: linesMax = 2 } = this.scope
    const first = this.programs.length
    if (index >= first) {
      const options = { epoch: `${index}`, leaseMs, linesMax }
      return new MesiDirectory(options, state as MesiDirectoryState<string>)
    }
    const candidates = (fault === 'failover' ? [first, first + 1] : [first]).map(String)
    return new MesiCache({ incarnation: `${index}`, candidates }, state as MesiCacheState<string>)
  }

  private localOf(index: number, member: Member): Local {
    const text = textOf([index, member.state])
    const local = this.locals.get(text) ?? {
      id: this.locals.size,
      state: member.state,
      wakeAtMs: member.wakeAtMs(),
      view: member instanceof MesiCache ? member.view() : undefined,
      steps: new Map(),
    }
    this.locals.set(text, local)
    return local
  }

  private packetOf(from: number, to: number, message: Message): Packet {
    const name = `${from} → ${to}: ${textOf(message)}`
    const packet = this.packets.get(name) ?? { id: this.packets.size, name, from, to, message }
    this.packets.set(name, packet)
    return packet
  }
}
