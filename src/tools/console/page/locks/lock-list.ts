/**
 * Leases that are held, and the members of the cluster that grants them, merged from what all processes publish.
 */
import { latestBySection, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { byName } from '../parts/rows.tsx'

export interface HeldLock {
  readonly name: string
  /** A 64-bit value as text; absent where the engine has no tokens. */
  readonly token?: string
  readonly holder: string
  readonly remainingMs: number
  /** Wall time at which it was taken. */
  readonly sinceMs: number
  /** The process that reported it. */
  readonly instance: string
  readonly old: boolean
  readonly atMs: number
}

interface LocksPart {
  readonly total?: number
  readonly held?: readonly Omit<HeldLock, 'instance' | 'old' | 'atMs'>[]
}

export interface Locks {
  /** Processes list at most 1,000 each, and count the rest. */
  readonly total: number
  readonly held: readonly HeldLock[]
}

export const selectLocks: (view: ConsoleView) => Locks = memoizeByView((view) => {
  const parts = readSections<LocksPart>(view, 'locks')
  const held = parts.flatMap(({ part, ...from }) =>
    (part.held ?? []).map((item) => ({ ...from, ...item })),
  )
  return {
    total: parts.reduce((sum, { part }) => sum + (part.total ?? part.held?.length ?? 0), 0),
    held: held.sort((a, b) => byName(a.name, b.name)),
  }
})

interface RaftPart {
  readonly id: string
  readonly role: string
  readonly term: number
  readonly commit: number
  readonly applied: number
  readonly logBytes: number
  readonly configuration: {
    readonly voters: readonly string[]
    readonly outgoing: readonly string[]
    readonly learners: readonly string[]
  }
  /** What the leader knows of the others. */
  readonly followers: readonly { readonly id: string; readonly match: number }[]
}

export interface Member {
  readonly id: string
  /** `silent`: it does not answer. */
  readonly role: string
  readonly commit: number | undefined
  readonly logBytes: number | undefined
  /** The number of committed entries that it has not applied, if that is known. */
  readonly behind: number | undefined
}

export interface Cluster {
  readonly leader: string | undefined
  readonly term: number
  readonly members: readonly Member[]
  /** How many more voters the cluster can lose. It is negative if the quorum is lost. */
  readonly spare: number
}

/** @returns `undefined` if no process is a member of a cluster. */
export function selectCluster(view: ConsoleView): Cluster | undefined {
  const all = latestBySection(readSections<RaftPart>(view, 'raft/'))
  const responsive = all.filter(({ old }) => !old).map(({ part }) => part)
  const latest = (responsive.length > 0 ? responsive : all.map(({ part }) => part)).sort(
    (a, b) => b.term - a.term,
  )[0]
  if (latest === undefined) return undefined
  const leader = responsive.find(({ role, term }) => role === 'leader' && term === latest.term)
  const { voters, outgoing, learners } = (leader ?? latest).configuration
  const ids = [...new Set([...voters, ...outgoing, ...learners])].sort()
  const members = ids.map((id) => {
    const member = responsive.find((item) => item.id === id)
    // For an unresponsive member, the leader's match index is used.
    const reached = member?.applied ?? leader?.followers.find((item) => item.id === id)?.match
    const isKnown = leader !== undefined && reached !== undefined
    const role = member?.role ?? 'silent'
    return {
      id,
      role: role === 'follower' && learners.includes(id) ? 'learner' : role,
      commit: member?.commit,
      logBytes: member?.logBytes,
      behind: isKnown ? Math.max(0, leader.commit - reached) : undefined,
    }
  })
  const alive = voters.filter((id) => responsive.some((item) => item.id === id)).length
  const spare = alive - (Math.floor(voters.length / 2) + 1)
  return { leader: leader?.id, term: latest.term, members, spare }
}
