/**
 * Election of a primary: seal a quorum of servers, then promote the most advanced of them. It is safe to run in two
 * processes at once, and to stop or pause at any step.
 *
 * As in Raft, each term has at most one primary. To seal a server is to take its vote: it promises to confirm no commit of an
 * older term, and returns how far its log has got. A commit needs `confirmedBy` standbys, and a quorum is large enough to
 * include a server with every acknowledged commit. So the most advanced voter lacks none of them. `quorum.ts` has the counting
 * rules.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  chooseWinner,
  findPrimary,
  newestTerm,
  type ServerStatuses,
  votesNeeded,
} from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

export async function elect(
  group: ServerGroup,
  statuses: ServerStatuses,
  term: number,
): Promise<void> {
  // Sealing stops commits, so it does not begin unless it can succeed.
  requireWinner(group, statuses)
  const votes = await seal(group, statuses, term)
  await group.server(requireWinner(group, votes).name).promote(term)
}

/**
 * A planned election, which `target` should win. A sealed server receives no more log, so `target` is sealed last:
 *
 *   1. `target` catches up while the primary still takes writes. If it cannot, nothing has changed.
 *   2. The primary is fenced: it refuses new transactions. Those in flight end, and `target` catches up again.
 *   3. All other servers are sealed, the primary too, and `target` catches up with their votes.
 *   4. `target` is sealed, and promoted if it has all that the others have. Otherwise the most advanced voter is promoted.
 *
 * The waits of steps 2 and 3 may time out without harm, because only the votes decide.
 */
export async function switchOver(
  runtime: Runtime,
  group: ServerGroup,
  statuses: ServerStatuses,
  target: string,
): Promise<void> {
  const term = newestTerm(statuses)
  const primary = findPrimary(group, statuses, term)
  if (primary?.name === target) return
  const chosen = statuses.filter(
    (status) => status.name === target && status.following === 'confirming',
  )
  if (primary === undefined || chosen[0]?.logTerm !== term) {
    throw new UnavailableError(`"${target}" does not follow a primary of "${group.name}"`)
  }
  if (!primary.streamsTo.includes(target)) {
    throw new UnavailableError(
      `"${target}" does not stream from "${primary.name}", and was not promoted`,
    )
  }
  requireWinner(group, statuses)

  /**
   * Returns whether the condition came true in time. There are four waits, which share `ttlMs`, because after that time the
   * coordinator would begin an election of its own.
   */
  async function waitBriefly(condition: () => Promise<boolean>): Promise<boolean> {
    const endMs = runtime.clock.monotonicMs() + group.ttlMs / 4
    while (!(await condition().catch(() => false))) {
      if (runtime.clock.monotonicMs() >= endMs) return false
      await sleep(runtime.timers, 10)
    }
    return true
  }
  const catchUp = (...others: ServerStatuses) =>
    waitBriefly(async () => includesAll(await group.server(target).status(), others))

  const behind = new UnavailableError(`"${target}" has not caught up, and was not promoted`)
  if (!(await catchUp(primary))) throw behind
  try {
    await group.server(primary.name).fence(term)
    await waitBriefly(group.server(primary.name).isIdle)
    await catchUp(await group.server(primary.name).status())
    const others = await seal(
      group,
      statuses.filter(({ name }) => name !== target),
      term + 1,
    )
    await catchUp(...others)
    const targetVotes = await seal(group, chosen, term + 1)
    const best = requireWinner(group, [...targetVotes, ...others])
    // With equal logs, `best` is the old primary, so `target` is preferred explicitly.
    const winner = targetVotes.find((vote) => includesAll(vote, others)) ?? best
    await group.server(winner.name).promote(term + 1)
    if (winner.name === target) return
  } catch (cause) {
    const message = `the switch to "${target}" was interrupted; the next election chooses a primary`
    throw new OutcomeUnknownError(message, { cause })
  }
  throw behind
}

/** Whether this log is at least as advanced as each of the others: by term first, and then by position. */
function includesAll({ logTerm, position }: ServerStatus, others: ServerStatuses): boolean {
  return others.every(
    (other) => logTerm > other.logTerm || (logTerm === other.logTerm && position >= other.position),
  )
}

/** Returns the votes of the servers that answered. The caller checks that they are a quorum. */
async function seal(
  group: ServerGroup,
  voters: ServerStatuses,
  term: number,
): Promise<ServerStatuses> {
  const votes = await Promise.allSettled(voters.map(({ name }) => group.server(name).seal(term)))
  return votes.flatMap((vote) => (vote.status === 'fulfilled' ? [vote.value] : []))
}

function requireWinner(group: ServerGroup, votes: ServerStatuses): ServerStatus {
  const winner = chooseWinner(group, votes)
  if (winner !== undefined) return winner
  const present = votes.map(({ name, role }) => `${name} (${role})`).join(', ') || 'none'
  throw new UnavailableError(
    `an election needs ${votesNeeded(group)} servers, with the primary or ${group.confirmedBy + 1} standbys among them; it has ${present}`,
  )
}
