/** The host of gossip: it runs the pure machine over sockets, catches up at the start, and hands over at the end. */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hostMachine } from '../../../core/primitives/peers/machine-host.ts'
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import type { StateSource } from '../../../core/primitives/registration/observed-part.ts'
import type { Entry } from '../../../core/protocols/crdt/entry.ts'
import type { Replica } from '../../../core/protocols/crdt/replica.ts'
import {
  Gossip,
  type GossipEvent,
  type GossipMessage,
  type Phase,
} from '../../../core/protocols/gossip/gossip.ts'
import { notifier, subscribers } from '../../../core/runtime/notifier.ts'

export interface HostedGossip extends Pick<StateSource<unknown>, 'subscribe' | 'ready'> {
  /** @param needsPeer also warns if there is no peer to hand over to. */
  close(drainMs: number, needsPeer: boolean): Promise<void>
}

/** How long the start waits to agree with a peer. */
const catchUpMs = 2_000
/** The time between two calls while the start or the stop waits. */
const syncEveryMs = 100

export async function hostGossip(
  node: HoldfastNode,
  name: string,
  replica: Replica,
  everyMs: number,
): Promise<HostedGossip> {
  const { observer } = node
  const { clock, timers, random } = node.runtime
  const changes = subscribers()
  const agreements = subscribers<GossipEvent>()
  /** Backs `ready`: it is marked as applied when the first catch-up has ended, also by its timeout. */
  const first = desiredState(undefined)
  let ownAddress = ''
  let closing: Promise<void> | undefined

  const host = await hostMachine<Gossip, GossipMessage, GossipEvent>(node, {
    kind: 'gossip',
    name,
    transport: 'datagrams',
    addressing: 'address',
    listsNamesakes: true,
    create({ self }) {
      ownAddress = self.address
      return new Gossip(clock.monotonicMs(), {
        replica,
        everyMs,
        random: () => random.fraction('gossip'),
        accepts: (entry) => holdsJson(replica, entry),
      })
    },
    changed(machine, peers) {
      const others = peers.filter(({ address }) => address !== ownAddress)
      machine.peers(others.map(({ address }) => address))
    },
    event(event) {
      if (event.kind === 'agreed') agreements.notify(event)
      else observer.event('gossipStateFull', { name, peer: event.peer })
    },
  })
  replica.listeners.push(() => changes.notify())
  const unpublish = observer.snapshot(`gossip/${name}`, () => ({
    crdt: replica.crdt,
    ...host.machine.view(),
  }))

  /**
   * Gossips until a peer has the same state, or no peer is left. Peers in the same phase do not count, because two starting
   * processes are both empty, and two stopping ones would hand over to each other.
   * @returns `false` on a timeout.
   */
  async function syncWithPeer(
    phase: Phase,
    withinMs: number,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const endMs = clock.monotonicMs() + withinMs
    const wake = notifier(timers)
    const samePhase = new Set<string>()
    let isDone = false
    const unsubscribe = agreements.add((event) => {
      if (event.phase !== phase) isDone = true
      else if (samePhase.has(event.peer)) return
      samePhase.add(event.peer)
      wake.notify()
    })
    host.machine.phase = phase
    do {
      const hasPeerToCall = host.run((machine) => machine.call(samePhase))
      isDone = !hasPeerToCall
      if (!isDone) await wake.wait({ timeoutMs: Math.min(syncEveryMs, withinMs), signal })
    } while (!isDone && !signal?.aborted && clock.monotonicMs() < endMs)
    unsubscribe()
    return isDone
  }

  const starting = new AbortController()
  const caughtUp = syncWithPeer('starting', catchUpMs, starting.signal).then(() => {
    host.machine.phase = undefined
    first.markApplied(first.version())
  })

  async function close(drainMs: number, needsPeer: boolean): Promise<void> {
    starting.abort()
    await caughtUp
    first.close(new ClosedError(`the gossip "${name}" was stopped`))
    unpublish()
    const isAlone = host.peers.current().length + host.peers.namesakes().length === 1
    const isInTime = await syncWithPeer('stopping', drainMs)
    if (!isInTime || (needsPeer && isAlone)) observer.event('gossipNotHandedOver', { name })
    await host.close()
  }

  return {
    subscribe: changes.add,
    ready: first.waitUntilApplied,
    close: (drainMs, needsPeer) => (closing ??= close(drainMs, needsPeer)),
  }
}

/** A value that is not JSON would spread to all replicas and make their reads throw. */
function holdsJson({ crdt }: Replica, [key, cells]: Entry): boolean {
  try {
    if (crdt === 'orSet') JSON.parse(key)
    else for (const [, , value] of cells) JSON.parse(String(value))
    return true
  } catch {
    return false
  }
}
