/**
 * What a member needs to know to run, with the defaults of a small group on a local network.
 */
import { ConfigurationError } from '../../../errors/errors.ts'
import type { Observer } from '../../../observability/observer.ts'
import { requireInteger, requireOneOf, requireText } from '../../../options/arguments.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { NetworkTls } from '../../../runtime/tls/credentials.ts'
import type { Configuration, MemberId } from '../../raft/log/entry.ts'
import type { RaftOptions } from '../../raft/types.ts'
import type { BootstrapPolicy, ReplicatedMachine } from './types.ts'

export interface RaftHostOptions {
  /** Provides the clock, the disk and the network. */
  readonly runtime: Runtime
  /** This member and its disk: never give the id to another disk. */
  readonly id: MemberId
  /** The same for all members, 1 to 128 characters; members of another cluster are refused. */
  readonly clusterId: string
  /** A folder of its own. */
  readonly folder: string
  /** `host:port`; port 0 takes a free one. */
  readonly listen: string
  /** Where the other members reach it, if not where it listens. */
  readonly advertise?: string
  /**
   * The first configuration, the same on every first member. For a member that joins later: no voters at
   * all, so that it waits to be added. Its voters count only while the folder is empty; its addresses are always tried.
   */
  readonly bootstrap: Configuration
  /** When a first member with an empty folder may begin the group. Default `majority`; `all` is safer. */
  readonly bootstrapPolicy?: BootstrapPolicy | undefined
  /** The state machine that applies committed commands. */
  readonly machine: ReplicatedMachine
  /**
   * Pre-shared keys for TLS: one to four, of 16 to 1_024 random bytes. The first is offered, all are accepted. Without
   * these and without `tls`, members may talk over loopback addresses only.
   */
  readonly secrets?: readonly Uint8Array[]
  /** Instead of `secrets`. The certificates of members, and no others, have the `clusterId` among their names. */
  readonly tls?: NetworkTls | undefined
  /** Receives the events and metrics of this member. */
  readonly observer?: Observer
  /** The timeouts and limits of the protocol. Here `commitDelayMs` is 5 by default. */
  readonly raft?: Omit<RaftOptions, 'id' | 'seed'>
  /** A snapshot is taken after this many entries. 1 to 2^40, default 100_000. */
  readonly snapshotEveryEntries?: number
  /**
   * A snapshot is also taken after this many bytes of commands.
   * @defaultValue 67_108_864
   */
  readonly snapshotEveryBytes?: number
  /** Entries kept in memory behind a snapshot for followers that are a little late. Default 10_000. */
  readonly keepEntries?: number
  /**
   * The most bytes of entries kept behind a snapshot, 0 to 2^40. The disk frees whole segments, so it holds up to
   * `segmentBytes` more. A follower that is further behind gets the snapshot.
   * @defaultValue 67_108_864
   */
  readonly keepBytes?: number
  /**
   * The maximum size of a command, 1 to 16_777_216.
   * @defaultValue 1_048_576
   */
  readonly commandBytesMax?: number
  /** Proposals that wait on this member, at most; more are refused. Default 65_536. */
  readonly proposalsMax?: number
  /**
   * The maximum total size of the proposals that wait on this member.
   * @defaultValue 67_108_864
   */
  readonly proposalBytesMax?: number
  /** Reads that wait on this member. Default 65_536. */
  readonly readsMax?: number
  /** Bytes that wait to be sent to one member; beyond it they are dropped and sent again. Default 33_554_432. */
  readonly queueBytesMax?: number
  /**
   * The size of a log segment.
   * @defaultValue 67_108_864
   */
  readonly segmentBytes?: number
}

export interface HostLimits {
  readonly snapshotEveryEntries: number
  readonly snapshotEveryBytes: number
  readonly keepEntries: number
  readonly keepBytes: number
  readonly commandBytesMax: number
  readonly proposalsMax: number
  readonly proposalBytesMax: number
  readonly readsMax: number
  readonly queueBytesMax: number
}

const defaults: HostLimits = {
  snapshotEveryEntries: 100_000,
  snapshotEveryBytes: 67_108_864,
  keepEntries: 10_000,
  keepBytes: 67_108_864,
  commandBytesMax: 1_048_576,
  proposalsMax: 65_536,
  proposalBytesMax: 67_108_864,
  readsMax: 65_536,
  queueBytesMax: 33_554_432,
}

const maximums: HostLimits = {
  snapshotEveryEntries: 2 ** 40,
  snapshotEveryBytes: 2 ** 40,
  keepEntries: 2 ** 40,
  keepBytes: 2 ** 40,
  commandBytesMax: 16_777_216,
  proposalsMax: 1_048_576,
  proposalBytesMax: 2 ** 32,
  readsMax: 1_048_576,
  queueBytesMax: 2 ** 32,
}

/** @throws {InvalidArgumentError} @throws {ConfigurationError} */
export function resolveLimits(options: RaftHostOptions): HostLimits {
  requireText('clusterId', options.clusterId, 128)
  requireText('id', options.id, 64)
  requireBootstrapPolicy('bootstrapPolicy', options.bootstrapPolicy)
  if (options.folder === '') throw new ConfigurationError('a member needs a folder of its own')
  const limits = { ...defaults }
  for (const name of Object.keys(defaults) as (keyof HostLimits)[]) {
    const value = options[name] ?? defaults[name]
    const min = name === 'keepEntries' || name === 'keepBytes' ? 0 : 1
    requireInteger(name, value, min, maximums[name])
    limits[name] = value
  }
  return limits
}

export function requireBootstrapPolicy(subject: string, policy: BootstrapPolicy | undefined): void {
  if (policy !== undefined) requireOneOf(subject, policy, ['all', 'majority', 'never'])
}

export function requireWait(timeoutMs: number): void {
  requireInteger('timeoutMs', timeoutMs, 1, 600_000)
}
