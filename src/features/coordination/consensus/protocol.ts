/**
 * The choice of a consensus protocol, and the group that runs it.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { BootstrapPolicy } from '../../../core/protocols/hosts/raft/types.ts'

const shared = { members: true, folder: true, timeoutMs: true, electionMs: true } as const
const aliases = {
  peers: 'members',
  dataDir: 'folder',
  directory: 'folder',
  path: 'folder',
} as const
const names = optionNames<ProtocolOptions>(shared, aliases)
const raftNames = optionNames<RaftProtocolOptions>({ ...shared, bootstrap: true }, aliases)

export interface ProtocolOptions {
  /**
   * The process names of the 1 to 15 founding members. Never edit this list: a process that `changeMembers` adds later
   * is started with the same one.
   */
  readonly members: readonly string[]
  /**
   * The folder for the log, on a disk that outlives the process.
   * @defaultValue '.holdfast'
   */
  readonly folder?: string
  /**
   * The time limit of a call, including its retries. 100 to 600_000.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number
  /**
   * How long a member waits for the leader before it starts an election, 100 to 60_000. Heartbeats are ten times as
   * frequent. Raise it, and `timeoutMs` with it, on slow machines or networks; a lost leader is then replaced later.
   * @defaultValue 1_000
   */
  readonly electionMs?: number
}

export interface RaftProtocolOptions extends ProtocolOptions {
  /**
   * When a founder with an empty folder may begin a new group: once `all` the other founders and registered processes have
   * answered, once a `majority` of the founders has, or `never`. Set `never` when the group runs, so that no loss of folders
   * can begin a second one. By default a majority is enough while the node's shared `records` say that the group has never
   * existed; otherwise the default is `all`.
   */
  readonly bootstrap?: BootstrapPolicy
}

export interface Protocol
  extends Required<Omit<ProtocolOptions, 'electionMs'>>,
    Pick<RaftProtocolOptions, 'bootstrap' | 'electionMs'> {
  readonly protocol: 'raft' | 'paxos'
}

/**
 * Selects Raft for `stateMachine` or `consensus`. A command has at most 256 KiB, and a stopping leader transfers
 * leadership.
 */
export function raft(options: RaftProtocolOptions): Protocol {
  requireKnownOptions('raft()', options, raftNames)
  return createProtocol('raft', options)
}

/** Selects Multi-Paxos for `stateMachine` or `consensus`. A command has at most 10 KiB. */
export function paxos(options: ProtocolOptions): Protocol {
  requireKnownOptions('paxos()', options, names)
  return createProtocol('paxos', options)
}

/** The size limit for the commands in one log entry. With their ids and encryption, they stay within the host's limit. */
export const entryBytesMax = { raft: 262_144, paxos: 10_240 } as const

/** Paxos stores a snapshot, in Base64 twice, and the entries after it in one record of at most 256 MiB. */
export const snapshotBytesMax: Readonly<Record<Protocol['protocol'], number>> = {
  raft: Number.POSITIVE_INFINITY,
  paxos: 128 * 2 ** 20,
}

function createProtocol(protocol: Protocol['protocol'], options: RaftProtocolOptions): Protocol {
  requireObject(`options of ${protocol}`, options, ['members'])
  const { members, folder = '.holdfast', timeoutMs = 10_000, electionMs = 1_000 } = options
  requireMembers(members)
  requireText('folder', folder, 1_000)
  requireInteger('timeoutMs', timeoutMs, 100, 600_000)
  requireInteger('electionMs', electionMs, 100, 60_000)
  const checked = { protocol, members: members.toSorted(), folder, timeoutMs, electionMs }
  const { bootstrap } = options
  if (protocol === 'paxos' || bootstrap === undefined) return checked
  requireOneOf('bootstrap', bootstrap, ['all', 'majority', 'never'])
  return { ...checked, bootstrap }
}

/** @throws {InvalidArgumentError} */
export function validateProtocol(subject: string, value: Protocol): Protocol {
  if (value?.protocol === 'raft' || value?.protocol === 'paxos')
    return createProtocol(value.protocol, value)
  throw new InvalidArgumentError(
    `protocol of ${subject} is ${shownValue(value)}; expected raft(…) or paxos(…)`,
  )
}

/** @throws {InvalidArgumentError} */
export function requireMembers(members: readonly string[]): void {
  requireList('members', members, 15)
  for (const [index, member] of members.entries()) {
    requireText('each of the members', member, 64)
    if (members.indexOf(member) === index) continue
    throw new InvalidArgumentError(
      `members has ${shownValue(member)} twice; expected each name once`,
    )
  }
}
