/**
 * Quorum rules of a failover, as pure functions of what the servers say. The proof is in
 * docs/internals/design/data.md, "Postgres failover".
 */
import type { ServerGroup, ServerStatus } from './server.ts'

type GroupSize = Pick<ServerGroup, 'names' | 'confirmedBy'>
export type ServerStatuses = readonly ServerStatus[]

/** A majority ensures one primary per term. Any set of all but `confirmedBy` servers includes every acknowledged commit. */
export function votesNeeded({ names, confirmedBy }: GroupSize): number {
  const majority = Math.floor(names.length / 2) + 1
  return confirmedBy === 0 ? majority : Math.max(majority, names.length - confirmedBy)
}

export function newestTerm(statuses: ServerStatuses): number {
  return Math.max(0, ...statuses.flatMap((status) => [status.promisedTerm, status.logTerm]))
}

const wroteItsLog = ({ name, role, logPrimary = name }: ServerStatus): boolean =>
  role !== 'standby' && logPrimary === name

/** The term is compared before the log position, because a deposed primary can have a long unconfirmed log. */
export function mostAdvanced(statuses: ServerStatuses): ServerStatus | undefined {
  return statuses.toSorted(
    (one, other) =>
      other.logTerm - one.logTerm ||
      Number(wroteItsLog(other)) - Number(wroteItsLog(one)) ||
      Number(other.position - one.position),
  )[0]
}

/** The server that these votes elect. A promotion cannot be undone, so none is made that could not confirm a commit. */
export function chooseWinner(size: GroupSize, votes: ServerStatuses): ServerStatus | undefined {
  const best = mostAdvanced(votes)
  if (best === undefined || votes.length < votesNeeded(size)) return undefined
  if (best.role !== 'standby') return best
  // Before the first term nothing was confirmed: only the primary is known to have everything.
  if (best.logTerm === 0) return undefined
  return votes.filter(({ role }) => role === 'standby').length > size.confirmedBy ? best : undefined
}

/** Returns the primary of `term`, if it is active. */
export function findPrimary(
  size: GroupSize,
  statuses: ServerStatuses,
  term: number,
): ServerStatus | undefined {
  // Without confirmations nothing stops a deposed primary, so the silent servers must be too few to have elected another.
  const silent = size.names.length - statuses.length
  if (size.confirmedBy === 0 && silent >= votesNeeded(size)) return undefined
  return statuses.find(
    (status) =>
      status.role === 'primary' &&
      status.isAsElected &&
      status.logPrimary === status.name &&
      status.logTerm === term,
  )
}
