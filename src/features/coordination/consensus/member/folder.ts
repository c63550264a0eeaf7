/**
 * The folder of a member, with two checks before its log is opened: it belongs to a group with these founders, and no other
 * process runs on it. Both are kept in the names of empty files, which a crash cannot tear.
 *
 * The log's lock keeps out a second process. The check by name comes earlier and says where the first one runs, but it does
 * not notice one that is paused or unreachable.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { parentOf } from '../../../../core/protocols/hosts/raft/storage/recovery.ts'
import type { Disk } from '../../../../core/runtime/disk.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { GroupPeers, MemberDescription } from './group-peers.ts'
import { toStopError } from './log.ts'
import type { Definition } from './replica.ts'

export interface ClaimedFolder {
  readonly path: string
  /** Never rejects. */
  release(): Promise<unknown>
}

const toPathSegment = (name: string): string => encodeURIComponent(name).replace(/^\./, '%2E')

export function memberFolder(node: HoldfastNode, definition: Definition): string {
  return [definition.protocol.folder, ...pathSegments(node, definition)].join('/')
}

function pathSegments({ namespace, runtime }: HoldfastNode, { kind, name }: Definition): string[] {
  return [namespace, `${kind}-${name}`, runtime.identity.process].map(toPathSegment)
}

/** Longer than a process that has crashed stays registered. */
const responseTimeoutMs = 12_000

/** Asks again until all registered processes have answered, for up to `withinMs`. Each round takes a second at most. */
async function describeAll(
  { clock }: Runtime,
  peers: GroupPeers,
  withinMs: number,
): Promise<readonly (MemberDescription | undefined)[]> {
  const untilMs = clock.monotonicMs() + withinMs
  for (;;) {
    const all = await Promise.all(peers.current().map((peer) => peers.describe(peer.address)))
    if (!all.includes(undefined) || clock.monotonicMs() >= untilMs) return all
  }
}

/** @throws {ConfigurationError} */
export async function claimFolder(
  node: HoldfastNode,
  definition: Definition,
  peers: GroupPeers,
  groupId: string,
  disk: Disk,
): Promise<ClaimedFolder> {
  const { runtime } = node
  const { subject, protocol } = definition
  const { process, address } = peers.self
  const segments = pathSegments(node, definition)
  const path = memberFolder(node, definition)
  const create = async (file: string) => (await disk.open(`${path}/${file}`, 'create')).close()
  const remove = (user: string) => disk.remove(`${path}/user-${toPathSegment(user)}`)
  const founderMismatchError = (where: string) =>
    new ConfigurationError(
      `${subject} has ${protocol.protocol}({ members: ${JSON.stringify(protocol.members)} }), unlike ${where}; expected the protocol and the members that it was founded with, also after changeMembers, and the same restore if it had one. To restore a backup, stop the old group and start all members on empty folders`,
    )

  await disk.makeDirectory(`${path}/log`)
  await create(`user-${toPathSegment(address)}`)
  const files = await disk.list(path)
  const namesWithPrefix = (prefix: string): string[] =>
    files.flatMap((file) =>
      file.startsWith(prefix) ? decodeURIComponent(file.slice(prefix.length)) : [],
    )
  await Promise.all(
    namesWithPrefix('user-').map(async (user) => {
      if (user === address) return
      if ((await peers.describe(user))?.process !== process) return remove(user)
      throw new ConfigurationError(
        `the process "${process}" runs ${subject} already, at ${user}; expected one process of each name`,
      )
    }),
  )

  const [founded] = namesWithPrefix('group-')
  if (founded === undefined) {
    // Raft asks by itself. Paxos asks only the founders, and the group may have outgrown them.
    const mustQueryPeers = protocol.protocol === 'paxos' && protocol.members.includes(process)
    const others = await describeAll(runtime, peers, mustQueryPeers ? responseTimeoutMs : 0)
    const foreignMember = others.find((other) => other?.isRunning && other.groupId !== groupId)
    if (foreignMember) throw founderMismatchError(`the process "${foreignMember.process}"`)
    const hasChanged = others.some(
      (other) => other?.members && `${other.members.toSorted()}` !== `${protocol.members}`,
    )
    if (mustQueryPeers && hasChanged) throw toStopError({ kind: 'lost-disk' })
    await disk.syncDirectory(parentOf(protocol.folder))
    for (const depth of segments.keys())
      await disk.syncDirectory([protocol.folder, ...segments.slice(0, depth)].join('/'))
    await create(`group-${groupId}`)
  } else if (founded !== groupId) throw founderMismatchError(`its log in ${path}`)
  await disk.syncDirectory(path)
  return { path: `${path}/log`, release: () => remove(address).catch(() => false) }
}
