/**
 * A cluster member that runs in your process. It stores the Raft log on disk, and serves members and clients on one port.
 */

import type { Observer } from '../../core/observability/observer.ts'
import { silentObserver } from '../../core/observability/observer.ts'
import { requireObject, requireRuntime, requireText } from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import {
  type RaftHostOptions,
  requireBootstrapPolicy,
} from '../../core/protocols/hosts/raft/options.ts'
import { type RaftHostParts, startRaftHost } from '../../core/protocols/hosts/raft/raft-host.ts'
import type {
  BootstrapPolicy,
  RaftHost,
  RaftHostStatus,
  StopReason,
} from '../../core/protocols/hosts/raft/types.ts'
import { watchedDisk } from '../../core/protocols/hosts/wal/watched-disk.ts'
import type { Configuration, MemberId } from '../../core/protocols/raft/log/entry.ts'
import { lazyModule } from '../../core/runtime/lazy-module.ts'
import type { ByteStream } from '../../core/runtime/network.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { checkCredentialNames } from '../shared/credentials.ts'
import { membershipMethod, membershipSource } from './connection/membership.ts'
import { type LinkServerOptions, serveLink } from './connection/server-connection.ts'
import {
  defaultClusterId,
  type MemberCredentials,
  type RoleCheck,
  resolveTls,
  roleCheck,
} from './credentials.ts'
import { demoteDeadWaiters } from './dead-waiters.ts'
import { type LeaderClock, leaderClock } from './leader-clock.ts'
import { commandBytesMax, type MemberParts, memberService } from './member-service.ts'
import type { Monitor } from './monitor/monitor.ts'
import { operatorNamespace, operatorService } from './operator-service.ts'
import { heapBudget } from './quota/heap-budget.ts'
import { createQuota } from './quota/quota.ts'
import { sharedPort } from './shared-port.ts'
import { type ClusterMachine, clusterMachine } from './state-machine/state-machine.ts'

export interface ClusterMemberOptions extends MemberCredentials {
  /** Names this member and its disk, 1 to 64 characters. Never give it to another disk. */
  readonly id: MemberId
  /** `host:port` for members and clients alike. */
  readonly listen: string
  /** Where others reach it, if not at `listen`. */
  readonly advertise?: string
  /**
   * The initial members, as addresses by id. Give every member the same list; it may omit the member itself. Its ids
   * count only while the folder is empty, but its addresses are always tried, so update them when members move. Omit it
   * for a member that joins later, which waits until an operator adds it.
   */
  readonly peers?: Readonly<Record<MemberId, string>>
  /**
   * When an initial member with an empty folder may begin a new cluster: once `all` the others have answered, once a
   * `majority` has, or `never`. Set `never` when the cluster runs, so that no loss of folders can begin a second one.
   * @defaultValue 'all'
   */
  readonly bootstrap?: BootstrapPolicy
  /** A folder of its own, on a local disk. */
  readonly folder: string
  /**
   * The election timeout, 10 to 600_000. A member that hears from no leader for a random time between this and twice
   * this starts an election. A lower value fails over sooner, but any pause of that length deposes a healthy leader.
   * @defaultValue 1_000
   */
  readonly electionMs?: number
  /**
   * The interval of the leader's heartbeats.
   * @defaultValue a tenth of `electionMs`
   */
  readonly heartbeatMs?: number
  /**
   * With `quorum`, a majority confirms each read. With `lease`, the leader answers alone while its lease lasts, which
   * assumes that clock rates differ by at most 5 %.
   * @defaultValue 'quorum'
   */
  readonly readBy?: 'quorum' | 'lease'
  /**
   * The number of log entries between snapshots.
   * @defaultValue 100_000
   */
  readonly snapshotEveryEntries?: number
  /**
   * The quota of the state, in bytes of heap. Above it the leader refuses writes that grow the state. Leases and the registry
   * may always take a tenth of it. Give every member the same value and the same heap limit. It must be at least 65_536,
   * and at most 40 % of what the heap limit leaves after 32 MiB.
   * @defaultValue 25 % of what the heap limit leaves after 32 MiB
   */
  readonly stateBytesMax?: number
  /**
   * `host:port` for HTTP without authentication: `/health` for readiness, `/health/live` for liveness, and `/metrics` for
   * Prometheus.
   * @defaultValue none
   */
  readonly monitor?: string
  /** Receives the events and metrics of this member. */
  readonly observer?: Observer
}

const names = optionNames<ClusterMemberOptions>(
  {
    id: true,
    listen: true,
    advertise: true,
    peers: true,
    bootstrap: true,
    folder: true,
    electionMs: true,
    heartbeatMs: true,
    readBy: true,
    snapshotEveryEntries: true,
    stateBytesMax: true,
    monitor: true,
    observer: true,
    secret: true,
    tls: true,
    clusterId: true,
    clientSecret: true,
    operatorSecret: true,
    allow: true,
  },
  { members: 'peers', directory: 'folder' },
)

export interface ClusterMemberStatus extends RaftHostStatus {
  /** An estimate of the heap that the state takes. */
  readonly stateBytes: number
  /** The quota that this member enforces while it leads. */
  readonly stateBytesMax: number
}

export interface ClusterMember extends AsyncDisposable {
  readonly id: MemberId
  /** The member's address, with the port that was actually bound. */
  readonly address: string
  /** The address of `monitor`, with the port that was actually bound. */
  readonly monitorAddress?: string
  /** Returns this member's own view of its role and progress. */
  status(): ClusterMemberStatus
  /** Resolves when the member stops because it was closed or removed, or its disk failed. */
  readonly stopped: Promise<StopReason>
  /** Hands leadership over if it has it, then stops. Safe to repeat. */
  close(): Promise<void>
}

/**
 * Runs a member of a Raft cluster in this process until it or its runtime is closed. The member keeps its log in `folder`, and serves
 * other members and clients on one port.
 * @throws {ConfigurationError} The folder belongs to another member, the cluster knows this member with another
 * folder, the address needs a secret or TLS, or the heap is too small for `stateBytesMax`.
 * @throws {CorruptDataError} The data in the folder is damaged.
 */
export function clusterMember(
  runtime: Runtime,
  options: ClusterMemberOptions,
): Promise<ClusterMember> {
  return startMember(runtime, options, {})
}

/** Replacements for tests. */
export interface MemberOverrides {
  /** Any address is allowed without credentials. */
  readonly trustsNetwork?: boolean
  readonly machine?: ClusterMachine
  clock?(real: LeaderClock, host: RaftHost, machine: ClusterMachine): LeaderClock
  readonly host?: Partial<RaftHostParts>
}

export async function startMember(
  given: Runtime,
  options: ClusterMemberOptions,
  overrides: MemberOverrides,
): Promise<ClusterMember> {
  requireRuntime(given)
  const runtime = { ...given, tasks: given.detachedTasks ?? given.tasks }
  requireObject('options of the member', options, ['id', 'listen', 'folder'])
  checkCredentialNames(
    { observer: options.observer ?? silentObserver },
    'clusterMember()',
    options,
    names,
  )
  requireText('listen', options.listen, 300)
  requireText('folder', options.folder, 4_096)
  requireBootstrapPolicy('bootstrap', options.bootstrap)
  if (options.monitor === undefined) return runMember(runtime, options, overrides)
  const { monitor: listen, observer } = options
  const { heartbeatMs } = timing(options)
  const monitor = await (await monitorCode()).openMonitor(runtime, {
    listen,
    heartbeatMs,
    observer,
  })
  try {
    return await runMember(runtime, { ...options, observer: monitor.observer }, overrides, monitor)
  } catch (error) {
    await monitor.close()
    throw error
  }
}

async function runMember(
  given: Runtime,
  options: ClusterMemberOptions,
  overrides: MemberOverrides,
  monitor?: Monitor,
): Promise<ClusterMember> {
  const { readBy = 'quorum', observer = silentObserver } = options
  const disk = watchedDisk({ runtime: given, observer }, given.disk, `member "${options.id}"`)
  const runtime = { ...given, disk }
  const budget = await heapBudget(runtime, options.stateBytesMax)
  const folder = await raftFolder(runtime, options.folder)
  const { upgradingMachine } = await upgradeCode()
  const requireRole = roleCheck(options)
  const machine = overrides.machine ?? clusterMachine()
  let acceptClient = (stream: ByteStream): void => stream.destroy()
  const network = sharedPort(runtime, (stream) => acceptClient(stream))
  const host = await startRaftHost(
    {
      ...raftOptions(options),
      folder,
      runtime: { ...runtime, network },
      machine: upgradingMachine(machine),
    },
    { ...overrides.host, trustsNetwork: overrides.trustsNetwork ?? false },
  )
  const tickMs = timing(options).electionMs
  const real = leaderClock(runtime, host, machine, { door: host.address, tickMs })
  const clock = overrides.clock?.(real, host, machine) ?? real
  const { stateBytesMax } = budget
  const quota = createQuota({ ...budget, runtime, observer, host, machine })
  const parts = { runtime, host, machine, clock, readBy, quota }
  demoteDeadWaiters(parts)
  const clients = createClientAcceptor(runtime, services(parts, requireRole, options))
  acceptClient = clients.accept
  const stopped = host.stopped.then(async (reason) => {
    clock.close()
    clients.close(reason.kind === 'removed')
    await monitor?.close()
    return reason
  })
  async function close(): Promise<void> {
    await host.close()
    await stopped
  }
  const member: ClusterMember = {
    id: host.id,
    address: host.address,
    ...(monitor && { monitorAddress: monitor.address }),
    status: () => ({ ...host.status(), stateBytes: machine.sizeBytes(), stateBytesMax }),
    stopped,
    close,
    [Symbol.asyncDispose]: close,
  }
  monitor?.watch(host, member.status)
  return member
}

function timing(options: ClusterMemberOptions): { electionMs: number; heartbeatMs: number } {
  const { electionMs = 1_000, heartbeatMs = Math.ceil(electionMs / 10) } = options
  return { electionMs, heartbeatMs }
}

const monitorCode = lazyModule(() => import('./monitor/monitor.ts'))
export const upgradeCode: () => Promise<typeof import('./format-1/upgrading-machine.ts')> =
  lazyModule(() => import('./format-1/upgrading-machine.ts'))

/** Release 0.1 kept its files in the folder itself, and they stay there. */
export async function raftFolder({ disk }: Runtime, folder: string): Promise<string> {
  return (await disk.list(folder)).includes('identity') ? folder : `${folder}/format-2`
}

function raftOptions(
  options: ClusterMemberOptions,
): Omit<RaftHostOptions, 'runtime' | 'machine' | 'folder'> {
  const { id, listen, advertise, peers, clusterId = defaultClusterId } = options
  return {
    id,
    clusterId,
    listen,
    bootstrap: initialConfiguration(id, advertise ?? listen, peers),
    bootstrapPolicy: options.bootstrap ?? 'all',
    commandBytesMax,
    ...(advertise === undefined ? {} : { advertise }),
    tls: resolveTls(options),
    ...(options.observer === undefined ? {} : { observer: options.observer }),
    ...(options.snapshotEveryEntries === undefined
      ? {}
      : { snapshotEveryEntries: options.snapshotEveryEntries }),
    raft: {
      ...timing(options),
      ...(options.readBy === 'lease' ? { leaseDrift: 0.05 } : {}),
    },
  }
}

/** Sorts the voters, so that all initial members compute the same configuration. */
function initialConfiguration(
  id: MemberId,
  address: string,
  peers: Readonly<Record<MemberId, string>> | undefined,
): Configuration {
  const none = { outgoing: [], learners: [], retired: [] }
  if (peers === undefined) return { ...none, voters: [], addresses: {} }
  const all = { [id]: address, ...peers }
  const voters = Object.keys(all).sort()
  const addresses = Object.fromEntries(voters.map((voter) => [voter, all[voter] ?? '']))
  return { ...none, voters, addresses }
}

type ServiceResolver = (stream: ByteStream) => LinkServerOptions['service']

function services(
  parts: MemberParts,
  requireRole: RoleCheck,
  { clusterId = defaultClusterId }: MemberCredentials,
): ServiceResolver {
  const incarnation = (): string => parts.machine.state.clusterId
  const membership = membershipSource({ ...parts, clusterId, incarnation })
  const forUsers = memberService(parts)
  const forOperators = operatorService(parts)
  return (stream) => async (namespace) => {
    const isOperator = namespace === operatorNamespace
    requireRole(stream, isOperator ? 'operators' : 'clients')
    const { calls, sources } = isOperator ? forOperators : forUsers(namespace)
    return { calls, sources: { ...sources, [membershipMethod]: membership } }
  }
}

interface ClientAcceptor {
  accept(stream: ByteStream): void
  /** Disconnects all clients. A leader that has removed itself must flush, or the operator would not get the response. */
  close(flushes: boolean): void
}

const clientsMax = 4_096
const flushMs = 1_000

function createClientAcceptor(runtime: Runtime, resolveService: ServiceResolver): ClientAcceptor {
  const streams = new Set<ByteStream>()
  let closed = false
  return {
    accept(raw) {
      if (closed || streams.size >= clientsMax) {
        raw.destroy()
        return
      }
      streams.add(raw)
      runtime.tasks.spawn('cluster-client', async () => {
        try {
          const options = { requestBytesMax: 2 * commandBytesMax, service: resolveService(raw) }
          await serveLink(runtime, options, raw)
        } finally {
          streams.delete(raw)
        }
      })
    },
    close(flushes) {
      closed = true
      const destroyAll = (): void => {
        for (const stream of [...streams]) stream.destroy()
        streams.clear()
      }
      if (!flushes) return destroyAll()
      for (const stream of streams) stream.end()
      runtime.timers.schedule(flushMs, destroyAll, { background: true })
    },
  }
}
