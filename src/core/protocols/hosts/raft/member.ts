/**
 * Runs a Raft member: it passes events to the pure protocol and executes the outputs. Entries are written to disk and sent to
 * followers in parallel. A message that depends on a write is sent after it is durable. Committed entries are applied once, in
 * order.
 *
 * This file only connects the pieces, which call each other, so they are created first and run from `begin` on:
 *
 *   loop        feeds inputs to the protocol, and calls `handleOutputs`
 *   requests    the proposals, reads and operator's requests that callers await
 *   disk        the queue of writes, and the messages that wait for them
 *   applier     gives committed entries to the state machine
 *   snapshots   saves, sends and installs snapshots
 *   peers       the connections, which exist once `begin` has opened them
 *
 * The member stops for good after a failure of its disk or its state machine, or when it is removed from the group.
 */

import { errorFields, errorMessage } from '../../../errors/describe-error.ts'
import { UnavailableError } from '../../../errors/errors.ts'
import { isDiskStalled } from '../../raft/disk-stall.ts'
import type { Configuration, MemberId } from '../../raft/log/entry.ts'
import { firstIndexWithin, lastIndexOf } from '../../raft/log/log.ts'
import { snapshotMark } from '../../raft/log/snapshots.ts'
import { status, step, take } from '../../raft/raft.ts'
import type { RaftState } from '../../raft/state.ts'
import type { RaftOutputs } from '../../raft/types.ts'
import { type DiskStall, diskStall } from '../wal/disk-stall.ts'
import { type Applier, createApplier } from './applier.ts'
import { createBootstrap } from './bootstrap.ts'
import { createEventLoop } from './event-loop.ts'
import {
  chooseSuccessor,
  createMemberApi,
  type MemberContext,
  type MemberInternals,
} from './member-api.ts'
import { pendingRequests } from './pending-requests.ts'
import { createSnapshotManager } from './snapshot-manager.ts'
import { stateObservers } from './state-observers.ts'
import { lostFolderError, markSuperseded } from './storage/superseded.ts'
import { createWriter, type Writer } from './storage/writer.ts'
import { PeerError, RefusedByPeer } from './transport/peer-error.ts'
import { createTransport, type Transport } from './transport/transport.ts'
import type { RaftHost, RaftHostStatus, StopReason } from './types.ts'

export async function runMember(context: MemberContext): Promise<RaftHost> {
  const { runtime, observer, limits, storage, state, self } = context
  let peers: Transport | undefined
  let stopping: Promise<void> | undefined
  let removed = false
  /** Set when a peer knows this member with another disk, so its log and votes are lost. */
  let lostError: Error | undefined

  const requests = pendingRequests(runtime, limits, () => loop.wake())
  const { gather } = requests
  const loop = createEventLoop({ runtime, state, gather, handleOutputs, failed: onFault })
  const disk: Writer = createWriter({
    tasks: runtime.tasks,
    storage,
    send: (message) => peers?.send(message),
    written: (writeSequence) => loop.push({ kind: 'written', ticket: writeSequence }),
    failed: onDiskError,
  })
  const applier: Applier = createApplier({
    timers: runtime.timers,
    machine: context.machine,
    index: state.emitted,
    onApplied: ({ index, term }, result) => requests.proposals.applied(index, term, result),
    onConfiguration,
    onBatchApplied(index) {
      requests.reads.applied(index)
      snapshots.saveIfDue()
    },
    failed: onFault,
  })
  const snapshots = createSnapshotManager({
    ...context,
    writer: disk,
    applier,
    transport: getTransport,
    push: loop.push,
    silentMs: Math.max(1_000, 4 * state.settings.electionMs),
    matchOf: (member) => state.lead?.followers.get(member)?.match,
    markAt: (index) => snapshotMark(state, index),
    keepFrom: (index) => firstIndexWithin(state.log, index, limits.keepEntries, limits.keepBytes),
    replaced({ index, configuration }) {
      requests.skipped(index)
      onConfiguration(configuration)
    },
    failed: onDiskError,
  })
  const stall = reportedStall(context)
  const observers = stateObservers({ ...context, ...requests, stall, status: currentStatus })
  const bootstrap = createBootstrap(context, {
    greet: (peer) => peers?.connect(peer),
    allowed: () => void (isSoleVoter(state) && loop.push({ kind: 'campaign' })),
  })

  function getTransport(): Transport {
    if (peers === undefined) throw new UnavailableError('the member is not up yet')
    return peers
  }

  function handleOutputs(raw: RaftOutputs): void {
    const outputs = context.outputs(raw)
    for (const message of outputs.send) peers?.send(message)
    if (outputs.write !== undefined) disk.write(outputs.write)
    for (const { ticket: writeSequence, message } of outputs.sendAfter)
      disk.sendAfter(writeSequence, message)
    // The order matters: a proposal must know its index before that entry is applied, or it would miss its result.
    requests.beforeApply(outputs)
    applier.push(outputs.committed)
    requests.afterApply(outputs, applier.index)
    for (const { to, term } of outputs.sendSnapshot) snapshots.send(to, term)
    if (outputs.install !== undefined) snapshots.install(outputs.install)
    for (const lost of outputs.lostEntries ?? []) observer.event('raftFollowerLostEntries', lost)
    observers.afterTick()
    context.watch(state)
    if (removed) void stop({ kind: 'removed' })
  }

  /** A committed configuration, or the first one. */
  function onConfiguration(configuration: Configuration): void {
    peers?.configure(configuration)
    if (configuration.retired.includes(self.id)) removed = true
  }

  function currentStatus(): RaftHostStatus {
    const local = { applied: applier.index, snapshotIndex: snapshots.index }
    const stored = { logBytes: storage.sizeBytes(), diskStalled: isDiskStalled(state) }
    return { ...status(state), ...local, ...peers?.moved(), ...stored }
  }

  function onFault(error: Error): void {
    observer.event('raftFault', { id: self.id, reason: errorMessage(error), ...errorFields(error) })
    void stop({ kind: 'fault', error })
  }

  /** A full disk wrote nothing, so the member can still transfer leadership safely. */
  function onDiskError(error: Error): void {
    observer.event('raftDiskFailed', {
      id: self.id,
      reason: errorMessage(error),
      ...errorFields(error),
    })
    const target = error instanceof UnavailableError ? chooseSuccessor(state) : undefined
    if (target !== undefined && stopping === undefined) {
      step(state, { kind: 'transfer', id: 'disk', target }, runtime.clock.monotonicMs())
      for (const message of take(state).send) peers?.send(message)
    }
    void stop({ kind: 'disk', error })
  }

  /** In an established group, one peer's rejection may be that peer's mistake, so it is only reported. */
  const isNewOrSoleVoter = (): boolean => lastIndexOf(state.log) === 0 || isSoleVoter(state)

  function unreachable(peer: MemberId, error: Error): void {
    observer.count('raftLinksLost', { peer })
    if (error instanceof PeerError && error.reason === 'retired') void stop({ kind: 'removed' })
    else if (error instanceof RefusedByPeer && error.reason === 'disk' && isNewOrSoleVoter()) {
      lostError ??= lostFolderError(self.id, context.folder)
      void stop({ kind: 'disk', error: lostError })
    } else loop.push({ kind: 'unreachable', member: peer })
  }

  const { promise: stopped, resolve: settle } = Promise.withResolvers<StopReason>()

  function stop(reason: StopReason): Promise<void> {
    stopping ??= shutDown(reason)
    return stopping
  }

  async function shutDown(reason: StopReason): Promise<void> {
    const text = `member "${self.id}" has stopped: ${reason.kind}`
    loop.stop()
    bootstrap.stop()
    applier.stop()
    observers.stop()
    snapshots.stop()
    requests.end(text)
    unregister()
    await stall.waitForClose(closeResources())
    observer.event('raftStopped', { id: self.id, reason: reason.kind })
    settle(reason)
  }

  async function closeResources(): Promise<void> {
    await peers?.close()
    await disk.stop()
    if (lostError !== undefined) await recordLoss(context, lostError)
    await storage.close().catch(() => {})
  }

  function openTransport(): Promise<Transport> {
    return createTransport(runtime, {
      ...transportOptions(context),
      receive(messages) {
        for (const message of messages) loop.push({ kind: 'message', message })
      },
      unreachable,
      connected(peer) {
        observer.count('raftLinksOpened', { peer })
        bootstrap.onAccepted(peer)
      },
      called(peer) {
        bootstrap.onIncoming(peer)
        // A dialing peer disconnects from an unknown disk without a reason. It gives the reason only when it is dialed.
        if (isNewOrSoleVoter()) peers?.connect(peer)
      },
      snapshot: snapshots.receive,
    })
  }

  async function begin(): Promise<void> {
    try {
      peers = await openTransport()
    } catch (error) {
      unregister()
      throw error
    }
    onConfiguration(storage.restored.snapshot.configuration)
    loop.start()
    bootstrap.start()
    if (isSoleVoter(state)) await bootstrap.decided
    if (lostError === undefined) return
    await stopped
    throw lostError
  }

  const unregister = observer.snapshot(`raft/${self.id}`, currentStatus)
  await begin()
  const internals: MemberInternals = {
    context,
    loop,
    requests,
    snapshots,
    observers,
    address: () => getTransport().address,
    status: currentStatus,
    stop,
    stopped,
  }
  return createMemberApi(internals)
}

function reportedStall({ runtime, observer, folder, state }: MemberContext): DiskStall {
  const { id, electionMs } = state.settings
  return diskStall(runtime, 2 * electionMs, {
    stalled: (forMs) => observer.event('raftDiskStalled', { id, folder, forMs }),
    recovered: (forMs) => observer.event('raftDiskRecovered', { id, forMs }),
  })
}

async function recordLoss({ runtime, observer, folder, self }: MemberContext, lostError: Error) {
  observer.event('raftFolderLost', { id: self.id, ...errorFields(lostError) })
  await markSuperseded(runtime.disk, folder).catch((error: unknown) =>
    observer.event('taskFailed', { task: `marking the folder ${folder}`, ...errorFields(error) }),
  )
}

function transportOptions({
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
}: MemberContext) {
  return {
    self,
    listen,
    advertise,
    requireAddress,
    observer,
    givenAddresses,
    knownAddresses,
    isByName: directory !== undefined,
    queueBytesMax: limits.queueBytesMax,
    pulseMs: 2 * state.settings.electionMs,
    turnedAway(remote: string, { reason, message }: PeerError): void {
      if (reason === 'silent') {
        observer.event('raftHandshakeUnfinished', { remote, message })
        return
      }
      observer.count('raftStrangersRefused', { reason })
      observer.event('raftStrangerRefused', { remote, reason, message, error: message })
    },
  }
}

function isSoleVoter({ configurations, settings }: RaftState): boolean {
  const voters = configurations.at(-1)?.configuration.voters ?? []
  return voters.length === 1 && voters[0] === settings.id
}
