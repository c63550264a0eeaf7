/**
 * Election of a primary: seal a quorum of servers, then promote the most advanced of them. It is safe to run in two
 * processes at once, and to stop or pause at any step.
 */
import { OutcomeUnknownError, UnavailableError } from '../../errors.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { newestTerm, primaryOf, type Survey, votesNeeded, winnerOf } from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

export async function elect(group: ServerGroup, survey: Survey, term: number): Promise<void> {
  // Sealing stops commits, so it does not begin unless it can succeed.
  requireWinner(group, survey)
  const votes = await seal(group, survey, term)
  await group.server(requireWinner(group, votes).name).lead(term)
}

/** An election with the primary as a voter, in which `target` catches up before it votes. */
export async function switchOver(
  runtime: Runtime,
  group: ServerGroup,
  survey: Survey,
  target: string,
): Promise<void> {
  const term = newestTerm(survey)
  const primary = primaryOf(group, survey, term)
  if (primary?.name === target) return
  const chosen = survey.filter((one) => one.name === target && one.following === 'confirming')
  if (primary === undefined || chosen[0]?.logTerm !== term) {
    throw new UnavailableError(`"${target}" does not follow a primary of "${group.name}"`)
  }
  requireWinner(group, survey)

  /** All waits together stay below `ttlMs`, after which the coordinator would begin an election of its own. */
  async function soon(holds: () => Promise<boolean>): Promise<boolean> {
    const endMs = runtime.clock.monotonicMs() + group.ttlMs / 4
    while (!(await holds().catch(() => false))) {
      if (runtime.clock.monotonicMs() >= endMs) return false
      await sleep(runtime.timers, 10)
    }
    return true
  }
  const catchUp = (...others: Survey) =>
    soon(async () => includesAll(await group.server(target).status(), others))

  const behind = new UnavailableError(`"${target}" has not caught up, and was not promoted`)
  if (!(await catchUp(primary))) throw behind
  try {
    await group.server(primary.name).fence(term)
    await soon(group.server(primary.name).isIdle)
    await catchUp(await group.server(primary.name).status())
    const others = await seal(
      group,
      survey.filter(({ name }) => name !== target),
      term + 1,
    )
    await catchUp(...others)
    const own = await seal(group, chosen, term + 1)
    const best = requireWinner(group, [...own, ...others])
    const winner = own.find((vote) => includesAll(vote, others)) ?? best
    await group.server(winner.name).lead(term + 1)
    if (winner.name === target) return
  } catch (cause) {
    const message = `the switch to "${target}" was interrupted; the next election chooses a primary`
    throw new OutcomeUnknownError(message, { cause })
  }
  throw behind
}

function includesAll({ logTerm, position }: ServerStatus, others: Survey): boolean {
  return others.every(
    (other) => logTerm > other.logTerm || (logTerm === other.logTerm && position >= other.position),
  )
}

async function seal(group: ServerGroup, voters: Survey, term: number): Promise<Survey> {
  const votes = await Promise.allSettled(voters.map(({ name }) => group.server(name).seal(term)))
  return votes.flatMap((vote) => (vote.status === 'fulfilled' ? [vote.value] : []))
}

function requireWinner(group: ServerGroup, votes: Survey): ServerStatus {
  const winner = winnerOf(group, votes)
  if (winner !== undefined) return winner
  const present = votes.map(({ name, role }) => `${name} (${role})`).join(', ') || 'none'
  throw new UnavailableError(
    `an election needs ${votesNeeded(group)} servers, with the primary or ${group.confirmedBy + 1} standbys among them; it has ${present}`,
  )
}
