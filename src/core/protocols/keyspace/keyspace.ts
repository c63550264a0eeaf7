/**
 * The state machine of one process in a replicated keyspace. It connects caller, coordinator and anti-entropy, and holds
 * back each message until the disk has what the message tells.
 *
 * One write to the disk is out at a time. A message that depends on the replica waits in `writing.held` if that write covers
 * the replica's state, and in `heldForNext` if the replica has changed since. Every input ends with `settle`, which starts the
 * next write.
 */
import type { Outgoing } from '../machine.ts'
import { antiEntropy } from './anti-entropy.ts'
import { createCaller } from './caller.ts'
import type { Context } from './context.ts'
import { createCoordinator } from './coordinator.ts'
import { createReplica, emptyHeader } from './replica.ts'
import type {
  KeyspaceEvent,
  KeyspaceMachine,
  KeyspaceMessage,
  KeyspaceSettings,
  KeyspaceStatus,
  Stored,
} from './types.ts'
import { covers, type Vector } from './vector.ts'
import { valuesOf } from './versions.ts'

type Messages = Outgoing<KeyspaceMessage>[]

interface PendingWrite {
  readonly vector: Vector
  readonly held: Messages
  readonly sinceMs: number
}

/** Messages that wait for a disk which does not answer. Further ones are lost. */
const heldMax = 50_000

/** The disk of a member whose group is known to be new, so that it need not ask the others first. */
export function foundingState(members: readonly string[]): Stored {
  return { header: emptyHeader(members.length, true), entries: [] }
}

export function keyspaceMachine(settings: KeyspaceSettings): KeyspaceMachine {
  const { self, members, incarnation, isDurable, everyMs, timeoutMs } = settings
  const member = members.indexOf(self)
  const replica = createReplica(
    member,
    settings.stored ?? { header: emptyHeader(members.length, false), entries: [] },
  )
  /** Messages to this process. `settle` delivers them, so that no handler runs inside another. */
  const toSelf: KeyspaceMessage[] = []
  let send: Messages = []
  let events: KeyspaceEvent[] = []
  /** The vector of the last write that has completed. */
  let durable = replica.header().vector
  let writing: PendingWrite | undefined
  let heldForNext: Messages = []
  /** The stable vector of the previous sweep. Tombstones stay for one more sweep, so that readers of changes see them. */
  let stable: Vector = []
  let sweepMs = member < 0 ? Infinity : 0
  let uniques = 0
  let isLeaving = false

  const context: Context = {
    settings,
    member,
    replica,
    nowMs: 0,
    wallMs: settings.wallMs ?? (() => context.nowMs),
    unique: () => `${incarnation}.${++uniques}`,
    takesWrites() {
      const isDiskStalled =
        writing !== undefined && context.nowMs >= writing.sinceMs + timeoutMs / 2
      return !isLeaving && !isDiskStalled
    },
    send: (to, message) => void (to === self ? toSelf.push(message) : send.push({ to, message })),
    sendDurable(to, message, position) {
      const held = replica.isDirty() ? heldForNext : writing?.held
      if (!isDurable || !held || (position && covers(durable, position))) context.send(to, message)
      else if (held.length < heldMax) held.push({ to, message })
    },
  }
  const peers = antiEntropy(context)
  const coordinator = createCoordinator(context, peers)
  const caller = createCaller(context, (id, { status, values, position, tag, leftMs }) =>
    events.push({ type: 'answered', id, status, values, position, tag, leftMs }),
  )

  function dispatch(from: string, message: KeyspaceMessage): void {
    if (message.type === 'sync' || message.type === 'synced') {
      peers.receive(from, message)
      coordinator.advanceAll()
    } else if (message.type === 'ask' || message.type === 'commit')
      coordinator.receive(from, message)
    else caller.receive(from, message)
  }

  /** Delivers local messages, starts the rounds that are due, and asks the host to store what has changed. */
  function settle(): void {
    for (let next = toSelf.shift(); next !== undefined; next = toSelf.shift()) dispatch(self, next)
    peers.drive()
    if (writing !== undefined || !replica.isDirty()) return
    const { header, entries } = replica.takeDirty()
    if (!isDurable) return
    writing = { vector: header.vector, held: heldForNext, sinceMs: context.nowMs }
    heldForNext = []
    events.push({ type: 'write', header, entries })
  }

  function status(): KeyspaceStatus {
    const { vector, collected, term, isReady } = replica.header()
    const tombstones = replica.tombstones.size
    const keys = replica.entries.size - tombstones
    const size = replica.size()
    return { vector, collected, term, isReady, keys, tombstones, size, awaited: peers.awaited() }
  }

  return {
    status,
    unfilled: peers.unfilled,
    recoveryPages: peers.recoveryPages,
    cancel: caller.cancel,
    position: caller.position,
    request(nowMs, id, request) {
      context.nowMs = nowMs
      caller.request(id, request)
      settle()
    },
    receive(nowMs, from, message) {
      context.nowMs = nowMs
      dispatch(from, message)
      settle()
    },
    written(nowMs) {
      if (writing === undefined) return
      context.nowMs = nowMs
      durable = writing.vector
      for (const { to, message } of writing.held) context.send(to, message)
      writing = undefined
      settle()
    },
    leave(nowMs) {
      context.nowMs = nowMs
      isLeaving = true
      peers.begin()
      settle()
    },
    isDrained() {
      const localWrites = replica
        .header()
        .vector.map((time, index) => (index === member ? time : 0))
      const isKept =
        members.length > 1
          ? peers.holders(localWrites) > 1
          : !isDurable || covers(durable, localWrites)
      return member < 0 || (isKept && !coordinator.hasWrites())
    },
    tick(nowMs) {
      context.nowMs = nowMs
      caller.tick()
      if (nowMs >= sweepMs) {
        sweepMs = nowMs + everyMs
        coordinator.sweep()
        replica.collect(stable)
        stable = peers.stable()
      }
      settle()
    },
    wakeAtMs: () => Math.min(sweepMs, caller.dueMs(), peers.dueMs()),
    take() {
      const outputs = { send, events }
      send = []
      events = []
      return outputs
    },
    view() {
      const live = [...replica.entries].filter(([key]) => !replica.tombstones.has(key))
      const values = Object.fromEntries(live.map(([key, versions]) => [key, valuesOf(versions)]))
      return Object.assign(status(), { values })
    },
  }
}
