/**
 * Starts a Raft member. It restores the protocol and the state machine from disk before it accepts peers.
 */

import { silentObserver } from '../../../observability/observer.ts'
import { checkOptionNames, optionNames } from '../../../options/option-names.ts'
import type { ByteStream, Network } from '../../../runtime/network.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { requireLoopback } from '../../../runtime/tls/credentials.ts'
import { raft } from '../../raft/raft.ts'
import type { RaftState } from '../../raft/state.ts'
import type { RaftOutputs } from '../../raft/types.ts'
import { runMember } from './member.ts'
import type { MemberContext } from './member-api.ts'
import { type HostLimits, type RaftHostOptions, resolveLimits } from './options.ts'
import { loadSnapshot } from './storage/snapshot-files.ts'
import { raftStorage } from './storage/storage.ts'
import { requireNotSuperseded } from './storage/superseded.ts'
import type { RaftStorage, RaftStorageOptions } from './storage/types.ts'
import { knownAddresses } from './transport/known-addresses.ts'
import { type KnownDiskIds, openKnownDiskIds } from './transport/known-disk-ids.ts'
import { memberNetwork } from './transport/member-network.ts'
import { protocolVersions } from './transport/message-codec.ts'
import type { LocalPeer } from './transport/peer-handshake.ts'
import type { RaftHost, ReplicatedMachine } from './types.ts'

/** The parts of a host that tests or an embedding host can replace. */
export interface RaftHostParts {
  openStorage(runtime: Runtime, options: RaftStorageOptions): Promise<RaftStorage>
  /** Allows any address without credentials. */
  readonly trustsNetwork: boolean
  readonly versions: { readonly min: number; readonly max: number }
  /** Lets tests inject bugs by changing the protocol's outputs. */
  outputs(outputs: RaftOutputs): RaftOutputs
  /** An injected bug for tests, which disables the checks of disk ids. */
  readonly forgetful: boolean
  /** Receives the state after each tick, to check invariants. */
  watch(state: RaftState): void
  /** The running processes that may be members, for a host that has a registry; `undefined` while that is not known. */
  readonly directory?: MemberContext['directory']
  /** Whether a store outside the group knows that it has never existed. Needs `directory`. */
  readonly isGroupNew?: MemberContext['isGroupNew']
}

const names = optionNames<RaftHostOptions>({
  runtime: true,
  id: true,
  clusterId: true,
  folder: true,
  listen: true,
  advertise: true,
  bootstrap: true,
  bootstrapPolicy: true,
  machine: true,
  secrets: true,
  tls: true,
  observer: true,
  raft: true,
  snapshotEveryEntries: true,
  snapshotEveryBytes: true,
  keepEntries: true,
  keepBytes: true,
  commandBytesMax: true,
  proposalsMax: true,
  proposalBytesMax: true,
  readsMax: true,
  queueBytesMax: true,
  segmentBytes: true,
})

const realParts: RaftHostParts = {
  openStorage: raftStorage,
  trustsNetwork: false,
  versions: protocolVersions,
  outputs: (outputs) => outputs,
  forgetful: false,
  watch() {},
}

/**
 * Starts a member and keeps it running until it is closed, removed, or its disk fails: see `stopped`.
 * It does not wait for a leader, but an only founder with an empty folder first listens for up to two seconds for a group
 * that has grown from it.
 * @throws {InvalidArgumentError} @throws {ConfigurationError} the options, or a folder that is not this member's.
 * @throws {CorruptDataError} what is on the disk is damaged beyond what a crash can do.
 */
export function raftHost(options: RaftHostOptions): Promise<RaftHost> {
  if (options?.observer)
    checkOptionNames({ observer: options.observer }, 'raftHost()', options, names)
  return startRaftHost(options, realParts)
}

/** Starts a host with some of its parts replaced. */
export async function startRaftHost(
  options: RaftHostOptions,
  overrides: Partial<RaftHostParts>,
): Promise<RaftHost> {
  const parts = { ...realParts, ...overrides }
  const limits = resolveLimits(options)
  const secured = memberNetwork(options)
  const requireAddress = (subject: string, address: string): void => {
    if (secured === undefined && !parts.trustsNetwork)
      requireLoopback(subject, address, 'a secret or tls')
  }
  requireAddress('listen', options.listen)
  const port = await reservePort(secured ?? options.runtime.network, options.listen)
  try {
    const { tasks, detachedTasks = tasks } = options.runtime
    const runtime = { ...options.runtime, tasks: detachedTasks, network: port.network }
    const host = await restoreAndRun({ ...options, runtime }, parts, limits, requireAddress)
    void host.stopped.then(runtime.beforeClose?.(host.close))
    return host
  } catch (error) {
    await port.release().catch(() => {})
    throw error
  }
}

async function restoreAndRun(
  options: RaftHostOptions,
  parts: RaftHostParts,
  limits: HostLimits,
  requireAddress: (subject: string, address: string) => void,
): Promise<RaftHost> {
  const { runtime, id, folder, bootstrap, segmentBytes, machine } = options
  const storage = await parts.openStorage(runtime, {
    folder,
    id,
    bootstrap,
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
  })
  try {
    await requireNotSuperseded(runtime.disk, folder, id)
    await restoreMachine(storage, machine)
    const knownDiskIds = await openKnownDiskIds(runtime.disk, folder)
    const { clock, random } = runtime
    const seed = new DataView(random.bytes('raft-seed', 4).buffer).getInt32(0)
    const { commitDelayMs = 5 } = options.raft ?? {}
    const state = raft(
      { ...options.raft, commitDelayMs, id, seed },
      storage.restored,
      clock.monotonicMs(),
    )
    const { observer = silentObserver, listen, advertise } = options
    const context: MemberContext = {
      runtime,
      observer,
      machine,
      limits,
      storage,
      state,
      self: toLocalPeer(options, parts, storage, knownDiskIds, state),
      folder,
      policy: parts.forgetful ? undefined : (options.bootstrapPolicy ?? 'majority'),
      directory: parts.directory,
      isGroupNew: parts.isGroupNew,
      givenAddresses: bootstrap.addresses,
      knownAddresses: await knownAddresses(runtime.disk, folder),
      listen,
      advertise,
      requireAddress: (address) => requireAddress('the address of a member', address),
      outputs: parts.outputs,
      watch: parts.watch,
    }
    return await runMember(context)
  } catch (error) {
    await storage.close().catch(() => {})
    throw error
  }
}

function toLocalPeer(
  { id, clusterId }: RaftHostOptions,
  { versions, forgetful }: RaftHostParts,
  { diskId }: RaftStorage,
  knownDiskIds: KnownDiskIds,
  { settings }: RaftState,
): LocalPeer {
  return {
    id,
    clusterId,
    diskId,
    versions,
    // A dead address must not cost more than an election.
    greetingMs: Math.max(200, Math.min(5_000, settings.electionMs)),
    approve: forgetful ? () => Promise.resolve(true) : knownDiskIds.approve,
  }
}

async function restoreMachine(storage: RaftStorage, machine: ReplicatedMachine): Promise<void> {
  const stored = await storage.readSnapshot()
  const finish = stored && (await loadSnapshot(stored, machine))
  finish?.()
}

interface ReservedPort {
  /** The same network; its first `listen` on the held address gets the listener that is there. */
  readonly network: Network
  /** For a start that failed. */
  release(): Promise<void>
}

/**
 * Reserves the member's port before its folder is opened. A duplicate process then fails on the address, instead of repairing
 * the running member's log. Connections that arrive early are closed, and the peers redial.
 * @throws {ConfigurationError} the address is taken or not ours.
 */
async function reservePort(network: Network, address: string): Promise<ReservedPort> {
  let onStream = (stream: ByteStream): void => stream.destroy()
  const listener = await network.listen(address, (stream) => onStream(stream))
  let taken = false
  return {
    network: {
      async listen(requested, accept, options) {
        if (requested !== address || taken) return network.listen(requested, accept, options)
        taken = true
        onStream = accept
        return listener
      },
      connect: (target, options) => network.connect(target, options),
      bind: (requested, receive) => network.bind(requested, receive),
      resolve: (name, type, options) => network.resolve(name, type, options),
      request: (request) => network.request(request),
    },
    release: () => listener.close(),
  }
}
