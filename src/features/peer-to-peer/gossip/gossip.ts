/**
 * Gossip replicates a CRDT to every process. A change is visible locally at once and elsewhere soon, even after a partition.
 *
 * The state is in memory only, so a change is lost if its process crashes before another has received it. Changes to different
 * keys arrive in any order.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  drainMsOf,
  requireInteger,
  requireNode,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import { observedPart } from '../../../core/primitives/registration/observed-part.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import type { Crdt, ReplicatedCrdt } from './crdts.ts'

export interface GossipOptions<State> {
  /** The data type: `orSet()`, `pnCounter()` or `lwwMap()`. */
  readonly state: Crdt<State>
  /**
   * The interval between gossip rounds, 10 to 60_000. A change reaches n processes in about log₂ n rounds.
   * @defaultValue 200
   */
  readonly everyMs?: number
  /**
   * How long the tombstone of a deletion is kept, one minute to ten years. A process that is partitioned for longer,
   * and is not restarted, brings deleted entries back.
   * @defaultValue 7 days
   */
  readonly retainMs?: number
}

/** `stop` waits until a process that stays has all changes, for at most `drainMs`. */
export interface GossipedState<State> extends Running {
  readonly state: State
  /** Gives `state` now, and again after changes. */
  watch(options?: Waiting): AsyncIterable<State>
}

const loadHost = lazyModule(() => import('./gossip-host.ts'))
const dayMs = 86_400_000

const gossipNames = optionNames<GossipOptions<unknown>>(
  { state: true, everyMs: true, retainMs: true },
  { interval: 'everyMs', intervalMs: 'everyMs' },
)

/**
 * Replicates a CRDT in the memory of all processes that define it.
 *
 * Reads and writes are local and never wait. The replicas converge, even after a network partition. Nothing is stored
 * on disk.
 *
 * @example
 * const openTills = gossip(node, 'open-tills', { state: orSet<string>() })
 * await node.start()
 * openTills.state.add('till-7')
 */
export function gossip<State>(
  node: HoldfastNode,
  name: string,
  options: GossipOptions<State>,
): GossipedState<State> {
  requireNode(node)
  requireText('name of the gossip', name, 100)
  const subject = `gossip "${name}"`
  requireObject(`options of the ${subject}`, options, ['state'])
  checkOptionNames(node, subject, options, gossipNames)
  const { everyMs = 200, retainMs = 7 * dayMs } = options
  const crdt = options.state as ReplicatedCrdt<State>
  if (typeof crdt?.replicate !== 'function') {
    throw new InvalidArgumentError(
      `state of the ${subject} is ${shownValue(crdt)}; expected orSet(), pnCounter() or lwwMap()`,
    )
  }
  requireInteger(`everyMs of the ${subject}`, everyMs, 10, 60_000)
  requireInteger(`retainMs of the ${subject}`, retainMs, 60_000, 3_650 * dayMs)

  return node.part('gossip', name, options, (): GossipedState<State> & Part => {
    const { random, clock } = node.runtime
    const id = random.id('gossip-replica').slice(0, 16)
    const wallMs = () => Math.max(0, Math.floor(clock.wallMs()))
    const { state, replica } = crdt.replicate({ id, wallMs, retainMs }, (): void =>
      part.signal.throwIfAborted(),
    )
    let drainMs = 0
    const part = observedPart(node, {
      subject,
      unknown: state,
      async open() {
        const { hostGossip } = await loadHost()
        const hosted = await hostGossip(node, name, replica, everyMs)
        return { ...hosted, state: () => state, close: () => hosted.close(drainMs, isUnshared()) }
      },
    })
    /** It has changes, and has not finished opening. */
    const isUnshared = (): boolean => part.source === undefined && replica.tree.count > 0
    const stop: Running['stop'] = async (stopOptions) => {
      drainMs = drainMsOf(stopOptions)
      const isFirst = !part.signal.aborted
      await part.stop()
      if (isFirst && isUnshared()) node.observer.event('gossipNotHandedOver', { name })
    }
    return {
      get state() {
        return part.current()
      },
      watch: part.watch,
      signal: part.signal,
      start: part.start,
      stop,
      [Symbol.asyncDispose]: () => stop(),
    }
  })
}
