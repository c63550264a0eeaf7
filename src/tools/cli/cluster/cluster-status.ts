/**
 * Merges the members' reports into the status of the cluster. Each member is authoritative for its own state, and the
 * membership comes from the report with the highest term.
 */
import type { MemberReport, MemberStatus } from '../../../drivers/cluster/operator.ts'

export interface ClusterStatus {
  readonly leader: string | undefined
  readonly term: number
  readonly clusterIncarnation: string
  readonly members: readonly MemberSummary[]
  /** How many more voters can fail before the cluster stops. Absent without a leader. */
  readonly failuresTolerated?: number
  /** Set if the responding members belong to different clusters. */
  readonly conflict?: string
}

export interface MemberSummary {
  readonly address: string
  /** `undefined` if the member is unreachable and no other member knows its address. */
  readonly id: string | undefined
  readonly answers: boolean
  /** `voter`, `learner`, or `none` if it is not a member (yet, or any more). */
  readonly membership: 'voter' | 'learner' | 'none'
  readonly role?: string
  readonly term?: number
  readonly commit?: number
  readonly applied?: number
  /** Entries behind the leader. */
  readonly lag?: number
  readonly snapshotIndex?: number
  readonly logBytes?: number
  readonly stateBytes?: number | undefined
  readonly stateBytesMax?: number | undefined
  readonly diskStalled?: boolean | undefined
}

export function mergeStatuses(statuses: readonly MemberStatus[]): ClusterStatus {
  const reports = statuses.flatMap(({ report }) => report ?? [])
  const newest = [...reports].sort(
    (left, right) =>
      right.raft.term - left.raft.term ||
      Number(right.raft.role === 'leader') - Number(left.raft.role === 'leader'),
  )[0]
  const leader = newest?.raft.role === 'leader' ? newest : undefined
  const configuration = newest?.raft.configuration
  const voters = [...(configuration?.voters ?? []), ...(configuration?.outgoing ?? [])]
  const learners = configuration?.learners ?? []
  const addressOf = new Map(Object.entries({ ...configuration?.addresses, ...newest?.raft.moved }))
  const idAt = new Map([...addressOf].map(([id, address]) => [address, id]))

  const summarize = ({ address, report }: MemberStatus): MemberSummary => {
    const id = report?.id ?? idAt.get(address)
    const membership = membershipOf(id, voters, learners)
    if (report === undefined) return { address, id, answers: false, membership }
    const { role, term, commit, applied, snapshotIndex, logBytes } = report.raft
    const lag = leader === undefined ? {} : { lag: Math.max(0, leader.raft.commit - applied) }
    const state = { role, term, commit, applied, ...lag, snapshotIndex, logBytes }
    const { stateBytes, stateBytesMax } = report
    const storage = { stateBytes, stateBytesMax, diskStalled: report.raft.diskStalled }
    return { address, id, answers: true, membership, ...state, ...storage }
  }

  const queried = statuses.map(summarize)
  // This includes a member whose address another one has taken over.
  const silent = [...new Set([...voters, ...learners])].flatMap((id): MemberSummary[] => {
    const address = addressOf.get(id)
    if (address === undefined || queried.some((member) => member.id === id)) return []
    return [{ address, id, answers: false, membership: membershipOf(id, voters, learners) }]
  })
  return {
    leader: leader?.id,
    term: newest?.raft.term ?? 0,
    clusterIncarnation: newest?.clusterIncarnation ?? '',
    members: [...queried, ...silent].sort(byId),
    ...(leader && { failuresTolerated: failuresTolerated(leader, reports) }),
    ...findConflict(reports),
  }
}

/** A busy follower is always somewhat behind. */
const lagEntriesMax = 5_000

/** Counts the voters that could acknowledge a write now. During a joint change, both sets of voters need a majority. */
function failuresTolerated(leader: MemberReport, reports: readonly MemberReport[]): number {
  const { configuration, followers, commit } = leader.raft
  function isHealthy(id: string): boolean {
    const raft = reports.find((report) => report.id === id)?.raft
    if (raft === undefined || raft.diskStalled) return false
    if (id === leader.id) return true
    const progress = followers.find((follower) => follower.id === id)
    const isCaughtUp = progress?.mode === 'replicating' && commit - progress.match <= lagEntriesMax
    return raft.leader === leader.id && isCaughtUp
  }
  const spare = [configuration.voters, configuration.outgoing]
    .filter((voters) => voters.length > 0)
    .map((voters) => voters.filter(isHealthy).length - Math.floor(voters.length / 2) - 1)
  return Math.max(0, Math.min(...spare))
}

/** A healthy cluster of one voter is not at risk in this sense, because it is as available as it was set up to be. */
function isAtRisk({ failuresTolerated: tolerated, members }: ClusterStatus): boolean {
  const voters = members.filter(({ membership }) => membership === 'voter')
  return tolerated === 0 && (voters.length > 1 || voters.some(({ diskStalled }) => diskStalled))
}

export function exitCodeOfStatus(status: ClusterStatus): number {
  if (status.leader === undefined || status.conflict !== undefined) return 1
  return isAtRisk(status) ? 2 : 0
}

/**
 * Compares the random incarnation ids of the clusters. Two leaders are no proof of a conflict, because a deposed leader may
 * not have noticed yet.
 */
function findConflict(
  reports: readonly NonNullable<MemberStatus['report']>[],
): Pick<ClusterStatus, 'conflict'> {
  const groups = new Map<string, string[]>()
  for (const { id, clusterIncarnation } of reports) {
    if (clusterIncarnation === '') continue
    groups.set(clusterIncarnation, [...(groups.get(clusterIncarnation) ?? []), id])
  }
  if (groups.size < 2) return {}
  const sides = [...groups.values()].map((ids) => `(${ids.join(', ')})`).join(' and ')
  return { conflict: `${sides} are separate clusters with different logs; stop all but one` }
}

function membershipOf(
  id: string | undefined,
  voters: readonly string[],
  learners: readonly string[],
): MemberSummary['membership'] {
  if (id === undefined) return 'none'
  if (voters.includes(id)) return 'voter'
  return learners.includes(id) ? 'learner' : 'none'
}

function byId(left: MemberSummary, right: MemberSummary): number {
  return (left.id ?? left.address) < (right.id ?? right.address) ? -1 : 1
}

const columns = [
  'member',
  'address',
  'vote',
  'role',
  'term',
  'commit',
  'applied',
  'lag',
  'log',
  'state',
]

function formatBytes(bytes: number): string {
  const kib = Math.ceil(bytes / 1_024)
  return kib < 10_240 ? `${kib} KiB` : `${Math.ceil(kib / 1_024)} MiB`
}

export function formatClusterStatus(status: ClusterStatus): string {
  const { leader, term, members, conflict } = status
  const head = leader === undefined ? 'no leader is known' : `leader ${leader}, term ${term}`
  const rows = members.map((member) => {
    const { id = '?', address, membership, answers: isReachable } = member
    if (!isReachable) return [id, address, membership, 'does not answer']
    const numbers = [member.term, member.commit, member.applied, member.lag ?? '?']
    const log = formatBytes(member.logBytes ?? 0)
    const sizes = [member.stateBytes, member.stateBytesMax].filter((bytes) => bytes !== undefined)
    const state = sizes.map(formatBytes).join(' of ') || '?'
    return [id, address, membership, member.role ?? '', ...numbers.map(String), log, state]
  })
  const widths = columns.map((name, column) =>
    Math.max(name.length, ...rows.map((row) => (row[column] ?? '').length)),
  )
  const formatRow = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd()
  const problems = [
    ...members.flatMap(({ id, diskStalled }) =>
      diskStalled ? `the disk of ${id} is stalled` : [],
    ),
    ...(isAtRisk(status) ? ['one more failure would stop the cluster'] : []),
    ...(conflict ? [conflict] : []),
  ]
  return [head, formatRow(columns), ...rows.map(formatRow), ...problems].join('\n')
}
