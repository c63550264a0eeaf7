/**
 * A member of a consensus group: finds the others, claims its folder, and runs the log that feeds its replica.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import { requireText } from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { openLocked } from '../../../runtime/disk.ts'
import { claimFolder, memberFolder } from './folder.ts'
import { openGroupPeers } from './group-peers.ts'
import type { LogOptions, ReplicatedLog } from './log.ts'
import { openPaxosLog } from './paxos-log.ts'
import { openRaftLog } from './raft-log.ts'
import { createChangeRequester, leadChange, requireNewMembers } from './reconfiguration.ts'
import { type Definition, digestOf, Replica } from './replica.ts'

/** Each method makes one attempt. */
export interface Member
  extends Pick<ReplicatedLog, 'barrier' | 'changeMembers' | 'stopped' | 'close'> {
  readonly replica: Replica
  /** @throws {UnavailableError} this process is no member yet, or no majority could apply its commands. */
  requireWritable(): Promise<void>
  /** @throws {UnavailableError} one of these processes would be added, and does not run. */
  requireNewMembers(members: readonly string[]): Promise<void>
  /** Why the replica may be `initial` although the group's state is not. */
  whyNoReplica(): Error | undefined
  /** One call at a time. Commands and answers are JSON. */
  append(commands: readonly string[]): Promise<readonly string[]>
}

export async function openMember(node: HoldfastNode, definition: Definition): Promise<Member> {
  const { disk, identity } = node.runtime
  requireText(`the name of a process that runs ${definition.subject}`, identity.process, 64)
  // The lock comes first, so that a second process does not register under the member's name.
  return openLocked(disk, memberFolder(node, definition), () => startMember(node, definition))
}

async function startMember(node: HoldfastNode, definition: Definition): Promise<Member> {
  const { kind, name, version } = definition
  const { protocol, members: founders, timeoutMs } = definition.protocol
  const { process } = node.runtime.identity
  const groupId = digestOf(node, JSON.stringify([node.namespace, kind, name, protocol, founders]))
  let running: { readonly options: LogOptions; readonly log: ReplicatedLog } | undefined
  const peers = await openGroupPeers(node, definition, {
    describe: () => ({
      process,
      groupId,
      version,
      isRunning: running !== undefined,
      port: running?.log.port,
      members: running?.log.status().members,
      hasLog: running?.log.hasLog?.(),
    }),
    async change(change) {
      if (!running) throw new UnavailableError(`the member "${process}" is starting`)
      await leadChange(running.options, running.log, change)
    },
  })
  try {
    const folder = await claimFolder(node, definition, peers, groupId)
    const replica = new Replica(node, definition)
    const options = {
      node,
      peers,
      replica,
      founders,
      bootstrap: definition.protocol.bootstrap,
      groupId,
      subject: definition.subject,
      folder: folder.path,
      snapshotEveryEntries: node.runtime.probe.chance('early-snapshots') ? 10 : 1_000,
      timeoutMs: Math.ceil(timeoutMs / 2),
    }
    const log = await (protocol === 'raft' ? openRaftLog : openPaxosLog)(options)
    running = { options, log }
    const removeSnapshot = node.observer.snapshot(`${kind}/${name}`, () => ({
      protocol,
      ...log.status(),
      applied: replica.applied,
    }))
    return {
      ...createMemberCalls(options, log, version),
      async close() {
        removeSnapshot()
        await log.close()
        await Promise.all([folder.release(), peers.close()])
      },
    }
  } catch (error) {
    await peers.close()
    throw error
  }
}

function createMemberCalls(
  options: LogOptions,
  log: ReplicatedLog,
  version: number,
): Omit<Member, 'close'> {
  const { peers, replica } = options
  const { process, incarnation } = peers.self
  let entries = 0
  let hasJoined = false

  function whyNoMember(): Error | undefined {
    hasJoined ||= log.status().members.includes(process)
    if (hasJoined) return undefined
    return new UnavailableError(
      `the process "${process}" is not a member; set its name with holdfast({ process }), or add it with changeMembers`,
    )
  }

  function requireJoined(): void {
    const reason = whyNoMember()
    if (reason !== undefined) throw reason
  }

  function whyNoReplica(): Error | undefined {
    if (hasJoined && replica.applied > 0) return undefined
    const { leader, entries: stored } = log.status()
    const isInGroup = leader !== undefined || stored > 0 || replica.applied > 0
    const reason = `the member "${process}" has an empty log and has met no leader; a group first starts when its founders run`
    return whyNoMember() ?? (isInGroup ? undefined : new UnavailableError(reason))
  }

  return {
    replica,
    whyNoReplica,
    stopped: log.stopped,
    changeMembers: createChangeRequester(options, log),
    requireNewMembers: (members) => requireNewMembers(options, log, members),
    async barrier() {
      requireJoined()
      await log.barrier()
    },
    async requireWritable() {
      requireJoined()
      if (version <= replica.version) return
      const descriptions = await Promise.all(log.status().members.map(peers.describe))
      const upgraded = descriptions.filter(
        (member) => member !== undefined && member.version >= version,
      )
      if (2 * upgraded.length <= descriptions.length)
        throw new UnavailableError(`no majority of the members runs version ${version} yet`)
    },
    async append(commands) {
      const awaited: Replica['awaited'] = { tag: `${incarnation}.${++entries}` }
      replica.awaited = awaited
      await log.append(replica.encodeEntry(awaited.tag, commands))
      if (awaited.answers) return awaited.answers
      throw new OutcomeUnknownError(
        'the command was applied through a snapshot, so its result is not known here',
      )
    },
  }
}
