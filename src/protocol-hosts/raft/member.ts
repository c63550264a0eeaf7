/**
 * Runs a Raft member: it passes events to the pure protocol and executes the outputs. Entries are written to disk and sent to
 * followers in parallel. A message that depends on a write is sent after it is durable. Committed entries are applied once, in
 * order.
 */

import { errorFields, errorMessage } from '../../errors/describe-error.ts'
import { UnavailableError } from '../../errors.ts'
import type { RaftOutputs } from '../../protocols/raft/contract.ts'
import type { Configuration, MemberId } from '../../protocols/raft/log/entry.ts'
import { lastIndexOf } from '../../protocols/raft/log/log.ts'
import { snapshotMark } from '../../protocols/raft/log/snapshots.ts'
import { status, step, take } from '../../protocols/raft/raft.ts'
import type { RaftState } from '../../protocols/raft/state.ts'
import { type Applier, applier } from './applier.ts'
import type { RaftHost, RaftHostStatus, StopReason } from './contract.ts'
import { loop } from './event-loop.ts'
import { founding } from './founding.ts'
import { type MemberGround, memberDoor, successor, type Works } from './member-api.ts'
import { desk } from './pending-requests.ts'
import { snapshotting } from './snapshotting.ts'
import { notices } from './state-observers.ts'
import { lostFolderError, markSuperseded } from './storage/superseded.ts'
import { type Writer, writer } from './storage/writer.ts'
import { PeerError, RefusedByPeer } from './transport/peer-error.ts'
import { type Transport, transport } from './transport/transport.ts'

export async function member(ground: MemberGround): Promise<RaftHost> {
  const { runtime, observer, limits, storage, state, self } = ground
  let roads: Transport | undefined
  let stopping: Promise<void> | undefined
  let removed = false
  let lost: Error | undefined

  const front = desk(runtime, limits, () => turns.wake())
  const turns = loop({ runtime, state, gather: front.gather, carryOut, failed: fault })
  const disk: Writer = writer({
    tasks: runtime.tasks,
    storage,
    send: (message) => roads?.send(message),
    written: (ticket) => turns.push({ kind: 'written', ticket }),
    failed: diskFailed,
  })
  const states: Applier = applier({
    timers: runtime.timers,
    machine: ground.machine,
    index: state.emitted,
    applied: ({ index, term }, answer) => front.proposals.applied(index, term, answer),
    configured,
    paused(index) {
      front.reads.applied(index)
      snapshots.consider()
    },
    failed: fault,
  })
  const snapshots = snapshotting({
    ...{ ...ground, writer: disk, applier: states, transport: opened, push: turns.push },
    silentMs: Math.max(1_000, 4 * state.settings.electionMs),
    markAt: (index) => snapshotMark(state, index),
    replaced({ index, configuration }) {
      front.skipped(index)
      configured(configuration)
    },
    failed: diskFailed,
  })
  const told = notices({ ...front, state, observer, runtime, status: currentStatus })
  const first = founding(ground, {
    greet: (peer) => roads?.greet(peer),
    allowed: () => void (standsAlone(state) && turns.push({ kind: 'campaign' })),
  })

  function opened(): Transport {
    if (roads === undefined) throw new UnavailableError('the member is not up yet')
    return roads
  }

  function carryOut(taken: RaftOutputs): void {
    const outputs = ground.outputs(taken)
    for (const message of outputs.send) roads?.send(message)
    if (outputs.write !== undefined) disk.write(outputs.write)
    for (const { ticket, message } of outputs.sendAfter) disk.after(ticket, message)
    front.placed(outputs)
    states.push(outputs.committed)
    front.answered(outputs, states.index)
    for (const { to, term } of outputs.sendSnapshot) snapshots.send(to, term)
    if (outputs.install !== undefined) snapshots.install(outputs.install)
    told.look()
    ground.watch(state)
    if (removed) void stop({ kind: 'removed' })
  }

  /** A committed configuration, or the first one. */
  function configured(configuration: Configuration): void {
    roads?.configure(configuration)
    if (configuration.retired.includes(self.id)) removed = true
  }

  function currentStatus(): RaftHostStatus {
    const here = { applied: states.index, snapshotIndex: snapshots.index }
    return { ...status(state), ...here, ...roads?.moved(), logBytes: storage.sizeBytes() }
  }

  function fault(error: Error): void {
    observer.event('raftFault', { id: self.id, reason: errorMessage(error), ...errorFields(error) })
    void stop({ kind: 'fault', error })
  }

  /** A full disk wrote nothing, so the member can still transfer leadership safely. */
  function diskFailed(error: Error): void {
    observer.event('raftDiskFailed', {
      id: self.id,
      reason: errorMessage(error),
      ...errorFields(error),
    })
    const target = error instanceof UnavailableError ? successor(state) : undefined
    if (target !== undefined && stopping === undefined) {
      step(state, { kind: 'transfer', id: 'disk', target }, runtime.clock.monotonicMs())
      for (const message of take(state).send) roads?.send(message)
    }
    void stop({ kind: 'disk', error })
  }

  /** In an established group, one peer's rejection may be that peer's mistake, so it is only reported. */
  const isOnItsOwn = (): boolean => lastIndexOf(state.log) === 0 || standsAlone(state)

  function unreachable(peer: MemberId, error: Error): void {
    observer.count('raftLinksLost', { peer })
    if (error instanceof PeerError && error.reason === 'retired') void stop({ kind: 'removed' })
    else if (error instanceof RefusedByPeer && error.reason === 'disk' && isOnItsOwn()) {
      lost ??= lostFolderError(self.id, ground.folder)
      void stop({ kind: 'disk', error: lost })
    } else turns.push({ kind: 'unreachable', member: peer })
  }

  let settle: (reason: StopReason) => void = () => {}
  const stopped = new Promise<StopReason>((resolve) => {
    settle = resolve
  })

  function stop(reason: StopReason): Promise<void> {
    stopping ??= shutDown(reason)
    return stopping
  }

  async function shutDown(reason: StopReason): Promise<void> {
    const text = `member "${self.id}" has stopped: ${reason.kind}`
    turns.stop()
    first.stop()
    states.stop()
    told.stop()
    snapshots.stop()
    front.end(text)
    withdraw()
    await roads?.close()
    await disk.stop()
    if (lost !== undefined) await recordLoss(ground, lost)
    await storage.close().catch(() => {})
    observer.event('raftStopped', { id: self.id, reason: reason.kind })
    settle(reason)
  }

  function openTransport(): Promise<Transport> {
    return transport(runtime, {
      ...roadOptions(ground),
      receive(messages) {
        for (const message of messages) turns.push({ kind: 'message', message })
      },
      unreachable,
      connected(peer) {
        observer.count('raftLinksOpened', { peer })
        first.accepted(peer)
      },
      called(peer) {
        first.called(peer)
        // A dialing peer disconnects from an unknown disk without a reason. It gives the reason only when it is dialed.
        if (isOnItsOwn()) roads?.greet(peer)
      },
      snapshot: snapshots.receive,
    })
  }

  async function begin(): Promise<void> {
    try {
      roads = await openTransport()
    } catch (error) {
      withdraw()
      throw error
    }
    configured(storage.restored.snapshot.configuration)
    turns.start()
    first.start()
    if (standsAlone(state)) await first.decided
    if (lost === undefined) return
    await stopped
    throw lost
  }

  const withdraw = observer.snapshot(`raft/${self.id}`, currentStatus)
  await begin()
  const works: Works = {
    ground,
    loop: turns,
    desk: front,
    snapshots,
    notices: told,
    address: () => opened().address,
    status: currentStatus,
    stop,
    stopped,
  }
  return memberDoor(works)
}

async function recordLoss({ runtime, observer, folder, self }: MemberGround, lost: Error) {
  observer.event('raftFolderLost', { id: self.id, ...errorFields(lost) })
  await markSuperseded(runtime.disk, folder).catch((error: unknown) =>
    observer.event('taskFailed', { task: `marking the folder ${folder}`, ...errorFields(error) }),
  )
}

function roadOptions({
  self,
  listen,
  advertise,
  requireAddress,
  limits,
  state,
  observer,
  givenAddresses,
  knownAddresses,
  directory,
}: MemberGround) {
  return {
    ...{ self, listen, advertise, requireAddress, observer, givenAddresses, knownAddresses },
    isByName: directory !== undefined,
    queueBytesMax: limits.queueBytesMax,
    pulseMs: 2 * state.settings.electionMs,
    turnedAway(remote: string, { reason, message }: PeerError): void {
      observer.count('raftStrangersRefused', { reason })
      observer.event('raftStrangerRefused', { remote, reason, message, error: message })
    },
  }
}

function standsAlone({ configurations, settings }: RaftState): boolean {
  const voters = configurations.at(-1)?.configuration.voters ?? []
  return voters.length === 1 && voters[0] === settings.id
}
