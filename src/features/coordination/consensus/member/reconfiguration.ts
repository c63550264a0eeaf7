/**
 * Reconfiguration from any member: the request goes to the leader, which checks it and gives it to the protocol.
 */
import { InvalidArgumentError, UnavailableError } from '../../../../core/errors/errors.ts'
import type { Change } from './group-peers.ts'
import type { LogOptions, ReplicatedLog } from './log.ts'

const areSame = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((member) => b.includes(member))

/** @returns a function that makes one attempt. The attempts of one call must pass the same array. */
export function createChangeRequester(
  { peers, timeoutMs }: LogOptions,
  log: ReplicatedLog,
): (members: readonly string[]) => Promise<void> {
  const changes = new WeakMap<readonly string[], Change>()
  let attempts = 0
  return async (members) => {
    const isFirst = !changes.has(members)
    if (isFirst) await log.barrier()
    const { leader, members: before } = log.status()
    const change = changes.get(members) ?? { before, members }
    changes.set(members, change)
    // A member that is being removed does not hear of the next leader, so it asks the others in turn.
    const leaders = leader === undefined ? [] : [leader]
    const knowsLeader = leader !== undefined && (isFirst || members.includes(peers.self.process))
    const targets = knowsLeader ? leaders : [...new Set([...leaders, ...members])]
    const target = targets[attempts % targets.length] as string
    attempts += 1
    await peers.change(target, change, Math.min(timeoutMs, 3_000))
  }
}

/** Safe to repeat. A set of members never comes twice, because removed names do not come back. */
export async function leadChange(
  options: LogOptions,
  log: ReplicatedLog,
  { before, members }: Change,
): Promise<void> {
  const { peers } = options
  function isNeeded(): boolean {
    const status = log.status()
    if (status.isChanging) throw new UnavailableError('a change of members is in progress')
    if (areSame(status.members, members)) return false
    const retired = members.find((member) => status.retired.includes(member))
    if (retired !== undefined) {
      throw new InvalidArgumentError(
        `members has "${retired}", which was removed; expected a name that the group has not had`,
      )
    }
    if (status.leader !== peers.self.process) throw new UnavailableError('the leader has changed')
    if (!areSame(status.members, before))
      throw new UnavailableError('another change of members came first')
    return true
  }

  if (!isNeeded()) return
  // A group that is handed to processes which do not run could never be changed again.
  const absent = await findAbsent(options, members)
  const lacksMajority = 2 * absent.length >= members.length
  const lacksNewMember = absent.some((member) => !before.includes(member))
  if (lacksMajority || lacksNewMember) throw notRunningError(absent)
  // Again, because the group may have changed during the wait.
  if (isNeeded()) await log.changeMembers(members)
}

/** The leader checks this too, but a call that times out while it waits for the leader has an unknown outcome. */
export async function requireNewMembers(
  options: LogOptions,
  log: ReplicatedLog,
  members: readonly string[],
): Promise<void> {
  const { members: present, retired } = log.status()
  // The leader refuses a removed name, whichever members are running.
  if (members.some((member) => retired.includes(member))) return
  const added = members.filter((member) => !present.includes(member))
  const absent = await findAbsent(options, added)
  if (absent.length > 0) throw notRunningError(absent)
}

async function findAbsent(
  { peers, groupId }: LogOptions,
  members: readonly string[],
): Promise<readonly string[]> {
  const descriptions = await Promise.all(members.map(peers.describe))
  return members.filter(
    (_, index) => !(descriptions[index]?.isRunning && descriptions[index].groupId === groupId),
  )
}

const notRunningError = (absent: readonly string[]): Error =>
  new UnavailableError(`${absent.join(', ')} must be running for this change of members`)
