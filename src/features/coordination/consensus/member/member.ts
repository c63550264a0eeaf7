/**
 * A member of a consensus group: finds the others, claims its folder, and runs the log that feeds its replica.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../core/errors/errors.ts'
import { requireText } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { watchedDisk } from '../../../../core/protocols/hosts/wal/watched-disk.ts'
import { type Disk, openLocked } from '../../../../core/runtime/disk.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import { digestOf } from '../digest.ts'
import { type DigestFile, openDigestFile } from './digest-file.ts'
import { claimFolder, memberFolder } from './folder.ts'
import { type MemberDescription, openGroupPeers } from './group-peers.ts'
import type { LogOptions, ReplicatedLog } from './log.ts'
import { openPaxosLog } from './paxos-log.ts'
import { openRaftLog } from './raft-log.ts'
import { createChangeRequester, leadChange, requireNewMembers } from './reconfiguration.ts'
import { type Definition, Replica } from './replica.ts'
import { createVerifier, type Verifier } from './verifier.ts'

/** How long a stop waits for files beside the log, in case the disk hangs. The log has its own lock. */
const closeWaitMs = 2_000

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
  /** Resolves when a majority agrees with what the replica has now. */
  confirm(): Promise<void>
  /** One call at a time. Commands and answers are JSON. */
  append(commands: readonly string[]): Promise<readonly string[]>
}

export async function openMember(node: HoldfastNode, definition: Definition): Promise<Member> {
  const { identity } = node.runtime
  const disk = watchedDisk(node, node.runtime.disk, definition.subject)
  requireText(`the name of a process that runs ${definition.subject}`, identity.process, 64)
  // The lock comes first, so that a second process does not register under the member's name.
  return openLocked(disk, memberFolder(node, definition), () => startMember(node, definition, disk))
}

interface RunningMember {
  readonly options: LogOptions
  readonly log: ReplicatedLog
  readonly verifier: Verifier | undefined
}

async function startMember(
  node: HoldfastNode,
  definition: Definition,
  disk: Disk,
): Promise<Member> {
  const { kind, name, version, restore } = definition
  const { protocol, members: founders, timeoutMs, electionMs = 1_000 } = definition.protocol
  const { process } = node.runtime.identity
  // A restored group is another group, which neither meets the old members nor opens their folders.
  const origin = restore === undefined ? [] : [digestOf(node, restore)]
  const groupId = digestOf(
    node,
    JSON.stringify([node.namespace, kind, name, protocol, founders, ...origin]),
  )
  let running: RunningMember | undefined
  let digestFile: DigestFile | undefined
  const describe = (): MemberDescription => ({
    process,
    groupId,
    version,
    isRunning: running !== undefined,
    port: running?.log.port,
    members: running?.log.status().members,
    hasLog: running?.log.hasLog?.(),
  })
  const peers = await openGroupPeers(node, definition, {
    describe,
    compare: async (theirs) => ({
      ...describe(),
      checkpoints: await running?.verifier?.compare(theirs),
    }),
    async change(change) {
      if (!running) throw new UnavailableError(`the member "${process}" is starting`)
      await leadChange(running.options, running.log, change)
    },
  })
  try {
    const folder = await claimFolder(node, definition, peers, groupId, disk)
    if (definition.isVerified)
      digestFile = await openDigestFile(node, definition, memberFolder(node, definition))
    const replica = new Replica(node, definition, digestFile?.checkpoints() ?? [])
    const options = {
      node,
      peers,
      replica,
      founders,
      bootstrap: definition.protocol.bootstrap,
      groupId,
      subject: definition.subject,
      disk,
      folder: folder.path,
      snapshotEveryEntries: node.runtime.probe.chance('early-snapshots') ? 10 : 1_000,
      electionMs,
      heartbeatMs: Math.floor(electionMs / 10),
      timeoutMs: Math.ceil(timeoutMs / 2),
    }
    const log = await (protocol === 'raft' ? openRaftLog : openPaxosLog)(options)
    const verifier = digestFile && createVerifier(options, log, digestFile)
    running = { options, log, verifier }
    const removeSnapshot = node.observer.snapshot(`${kind}/${name}`, () => ({
      protocol,
      ...log.status(),
      applied: replica.applied,
    }))
    return {
      ...createMemberCalls(running, version),
      async close() {
        removeSnapshot()
        await log.close()
        const files = Promise.all([verifier?.close(), folder.release()])
        await Promise.all([settledWithin(node.runtime.timers, closeWaitMs, files), peers.close()])
      },
    }
  } catch (error) {
    await Promise.all([digestFile?.close(), peers.close()])
    throw error
  }
}

function createMemberCalls(
  { options, log, verifier }: RunningMember,
  version: number,
): Omit<Member, 'close'> {
  const { peers, replica } = options
  const { process, incarnation } = peers.self
  /** Counts this incarnation's entries. Their tags let the replica recognize the one that `append` waits for. */
  let entries = 0
  /** It stays set after a removal, which stops the log instead. */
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
    if (replica.failure !== undefined) return replica.failure
    if (replica.isReplaying && log.status().leader !== undefined)
      return new UnavailableError(`the member "${process}" is replaying its log`)
    if (hasJoined && replica.applied > 0) return undefined
    const { leader, entries: stored } = log.status()
    const isInGroup = leader !== undefined || stored > 0 || replica.applied > 0
    const reason = `the member "${process}" has an empty log and has met no leader; a group first starts when its founders run`
    return whyNoMember() ?? (isInGroup ? undefined : new UnavailableError(reason))
  }

  return {
    replica,
    whyNoReplica,
    stopped: verifier ? Promise.race([log.stopped, verifier.diverged]) : log.stopped,
    confirm: async () => verifier?.confirm(),
    changeMembers: createChangeRequester(options, log),
    requireNewMembers: (members) => requireNewMembers(options, log, members),
    async barrier() {
      requireJoined()
      await log.barrier()
    },
    async requireWritable() {
      requireJoined()
      // An entry of a new version stops the members that do not know it, so the first one waits for a majority that
      // does.
      if (version <= replica.version) return
      const descriptions = await Promise.all(log.status().members.map(peers.describe))
      const upgraded = descriptions.filter(
        (member) => member !== undefined && member.version >= version,
      )
      if (2 * upgraded.length <= descriptions.length)
        throw new UnavailableError(`no majority of the members runs version ${version} yet`)
    },
    async append(commands) {
      entries += 1
      const awaited: Replica['awaited'] = { tag: `${incarnation}.${entries}` }
      replica.awaited = awaited
      await log.append(replica.encodeEntry(awaited.tag, commands))
      if (awaited.answers === undefined) {
        throw new OutcomeUnknownError(
          'the command was applied through a snapshot, so its result is not known here',
        )
      }
      await verifier?.confirm().catch((cause: unknown) => {
        throw new OutcomeUnknownError(
          `the command was committed, but its result is not known here: ${errorMessage(cause)}`,
          { cause },
        )
      })
      return awaited.answers
    },
  }
}
