/** The host of a failure detector: it runs the pure machine over sockets, and turns its events into a list of members. */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hostMachine } from '../../../core/primitives/peers/machine-host.ts'
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import { suffixedName } from '../../../core/primitives/registration/name-conflict.ts'
import type { StateSource } from '../../../core/primitives/registration/observed-part.ts'
import {
  type DetectorEvent,
  type FailureDetector,
  isPresent,
  type MemberView,
} from '../../../core/protocols/failure-detection/types.ts'
import { type Heartbeat, PhiAccrual } from '../../../core/protocols/phi-accrual/phi-accrual.ts'
import type { SwimMessage } from '../../../core/protocols/swim/message.ts'
import { Swim } from '../../../core/protocols/swim/swim.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { Member } from './membership.ts'
import { requireMetadata } from './metadata.ts'
import type { PeerDetector } from './types.ts'

export interface HostedDetector extends StateSource<readonly Member[]> {
  /** `null` withdraws the member. The process goes on watching. */
  announce(metadata: string | null): void
}

type Message = SwimMessage | Heartbeat

/** How long the first list waits for peers that are registered, and may be dead. */
const firstListMs = 2_000

export async function hostDetector(
  node: HoldfastNode,
  name: string,
  detector: PeerDetector,
): Promise<HostedDetector> {
  const { runtime, observer } = node
  const list = createMemberList(node, name)
  const firstList = desiredState(undefined)
  const markReady = (): void => firstList.markApplied(firstList.version())
  /** This member's metadata, which `rename` announces again. */
  let announced: string | null = null
  let renaming: Promise<void> | undefined
  let pruning: Timer | undefined
  let isClosed = false

  /** Starts again as another member. It sends no leave message, because the name is now the other's. */
  async function rename(): Promise<void> {
    const instance = suffixedName(runtime)
    observer.event('processNameShared', { service: name, name: runtime.identity.process, instance })
    const old = host
    try {
      const identity = { ...runtime.identity, process: instance }
      host = await open({ ...node, runtime: { ...runtime, identity } })
    } catch (error) {
      const task = `the membership "${name}"`
      return observer.event('backgroundFailed', { task, ...errorFields(error) })
    }
    const closed = old.close()
    host.run((machine, nowMs) => machine.announce(nowMs, announced))
    // Only what the new machine knows is kept up to date. By this time it has heard from the others.
    pruning = runtime.timers.schedule(firstListMs, () => list.keepOnly(host.machine.view().members))
    await closed
  }

  const open = (hostNode: HoldfastNode, { process } = hostNode.runtime.identity) =>
    hostMachine<FailureDetector<Message>, Message, DetectorEvent>(hostNode, {
      replaced() {
        if (!isClosed) renaming ??= rename()
      },
      kind: detector.detector,
      name,
      transport: 'datagrams',
      addressing: 'address',
      viaStream: (message) => 'stream' in message && message.stream,
      create({ self: { address } }) {
        const nowMs = runtime.clock.monotonicMs()
        const incarnation = Math.max(0, Math.floor(runtime.clock.wallMs()))
        const random = () => runtime.random.fraction('swim')
        const settings = { ...detector, process, address, incarnation, random }
        const Machine = detector.detector === 'swim' ? Swim : PhiAccrual
        return new Machine(nowMs, settings)
      },
      changed(machine, peers, nowMs) {
        const seeds = peers.filter((peer) => peer.process !== process).map(({ address }) => address)
        machine.seeds(nowMs, seeds)
        if (seeds.length === 0) markReady()
      },
      event(event) {
        if (event.kind === 'changed') list.apply(event.member)
        else if (event.kind === 'synchronized') markReady()
        else if (event.kind === 'paused')
          observer.event('detectorPaused', { name, forMs: event.forMs })
        else observer.event('memberNameTaken', { name, address: event.address })
      },
    })
  let host = await open(node)
  const timer = runtime.timers.schedule(firstListMs, markReady)
  const removeSnapshot = observer.snapshot(`membership/${name}`, () => {
    const members = list.state()
    const suspects = members
      .filter(({ state }) => state === 'suspect')
      .map((member) => member.process)
    return {
      detector: detector.detector,
      members: members.length,
      suspects: suspects.slice(0, 100),
    }
  })

  return {
    state: list.state,
    subscribe: list.subscribe,
    ready: firstList.waitUntilApplied,
    announce(metadata) {
      announced = metadata
      host.run((machine, nowMs) => machine.announce(nowMs, metadata))
    },
    async close() {
      isClosed = true
      timer.cancel()
      removeSnapshot()
      firstList.close(new ClosedError(`the membership "${name}" was stopped`))
      if (renaming !== undefined) await renaming
      pruning?.cancel()
      host.run((machine, nowMs) => machine.leave(nowMs))
      return host.close()
    },
  }
}

function createMemberList({ observer }: HoldfastNode, name: string) {
  const members = new Map<string, Member>()
  const changes = subscribers()
  let sorted: readonly Member[] | undefined
  return {
    subscribe: changes.add,
    state(): readonly Member[] {
      sorted ??= Object.freeze(
        [...members.values()].sort((a, b) => (a.process < b.process ? -1 : 1)),
      )
      return sorted
    },
    keepOnly(views: readonly MemberView[]): void {
      members.clear()
      for (const member of views.map(toMember)) if (member) members.set(member.process, member)
      sorted = undefined
      changes.notify()
    },
    apply(view: MemberView): void {
      const before = members.get(view.process)
      const after = toMember(view)
      if (JSON.stringify(before) === JSON.stringify(after)) return
      if (after === undefined) members.delete(view.process)
      else members.set(view.process, after)
      sorted = undefined
      const fields = { name, member: view.process }
      if (view.state === 'dead') observer.event('memberFailed', fields)
      else if (after === undefined) observer.event('memberLeft', fields)
      else if (before === undefined) observer.event('memberJoined', fields)
      else if (after.state === 'suspect') observer.event('memberSuspected', fields)
      changes.notify()
    },
  }
}

/** A member whose metadata cannot be read is not listed. */
function toMember({ process, state, metadata: text }: MemberView): Member | undefined {
  if (text === null || !isPresent(state)) return undefined
  try {
    const metadata = Object.freeze(JSON.parse(text) as Member['metadata'])
    requireMetadata('metadata', metadata)
    return Object.freeze({ process, state: state as Member['state'], metadata })
  } catch {
    return undefined
  }
}
