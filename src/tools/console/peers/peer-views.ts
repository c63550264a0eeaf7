/**
 * Builds views from the registered processes. Each has at most one request in flight. A slow process does not hold up the
 * view, and its response is used for the next one.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import type { Sections } from '../../../core/observability/publications.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { ProcessView, ViewSource } from '../server/view.ts'
import type { InspectablePart } from './inspectable.ts'
import type { PeerDirectory } from './peer-directory.ts'
import type { PeerEntry } from './peer-protocol.ts'

interface Peer {
  readonly entry: PeerEntry
  readonly restarts: number
  isGone?: boolean
  isPolling?: boolean
  sections?: Sections
  answeredAtMs?: number
  failure?: string
}

const waitMs = 400

export function createPeerViews(node: HoldfastNode, part: InspectablePart): ViewSource {
  const { clock, timers } = node.runtime
  let peers = new Map<string, Peer>()

  function updatePeer(entry: PeerEntry, isGone: boolean): [string, Peer] {
    const existing = peers.get(entry.instance)
    const peer =
      existing?.entry.salt === entry.salt
        ? existing
        : { entry, restarts: (existing?.restarts ?? -1) + 1 }
    return [entry.instance, Object.assign(peer, { isGone })]
  }

  async function read(directory: PeerDirectory, peer: Peer): Promise<void> {
    if (peer.isGone || peer.isPolling) return
    peer.isPolling = true
    try {
      peer.sections = await directory.client(peer.entry.instance).read()
      peer.answeredAtMs = clock.wallMs()
    } catch (error) {
      peer.failure = errorText(error)
    }
    peer.isPolling = false
  }

  return {
    name: node.namespace,
    processes: () => [...peers.values()].map(toProcessView),
    async snapshots() {
      const directory = await part.directory()
      peers = new Map([
        ...directory.present().map((entry) => updatePeer(entry, false)),
        ...directory.vanished().map((entry) => updatePeer(entry, true)),
      ])
      const reads = [...peers.values()].map((peer) => read(directory, peer))
      await settledWithin(timers, waitMs, Promise.all(reads))
      return Object.fromEntries([...peers].map(([name, { sections = {} }]) => [name, sections]))
    },
  }
}

function toProcessView({ entry, restarts, isGone, answeredAtMs, failure }: Peer): ProcessView {
  const { instance, pid, startedAtMs } = entry
  const initialState = failure === undefined ? 'starting' : 'unreachable'
  return {
    instance,
    service: instance.replace(/(?<!^pid)-\d+$/, ''),
    pid: isGone ? null : pid,
    state: isGone ? 'gone' : answeredAtMs === undefined ? initialState : 'ready',
    restarts,
    startedAtMs,
    lastExit: isGone ? 'its registration expired' : undefined,
    paused: false,
    answeredAtMs,
    failure,
  }
}
