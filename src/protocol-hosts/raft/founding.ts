/**
 * Guards the first election of a group. An initial member (a founder) with an empty log cannot tell a first start from a lost
 * disk. It stays out of elections among empty logs until every other founder, and every peer that has connected to it, has
 * accepted its disk id. If a peer knows it with another disk, it stops. A group that is known to be new (`isGroupNew`) does
 * not wait for a minority of founders that are down.
 *
 * Members that joined later go unnoticed while they are all down. Only the policy `never` covers that case.
 */
import { UnavailableError } from '../../errors.ts'
import type { MemberId } from '../../protocols/raft/log/entry.ts'
import { lastIndexOf } from '../../protocols/raft/log/log.ts'
import { quorumOf } from '../../protocols/raft/quorum.ts'
import type { Timer } from '../../runtime/clock.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import type { MemberGround } from './member-api.ts'

export interface Founding {
  called(peer: MemberId): void
  accepted(peer: MemberId): void
  start(): void
  /** Resolves when this member may campaign, has stopped, or has waited longer than a response takes. */
  readonly decided: Promise<void>
  stop(): void
}

interface FoundingSteps {
  greet(peer: MemberId): void
  allowed(): void
}

/** Founders do not start at the same moment. */
const graceMs = 5_000
const callersMax = 64

export function founding(ground: MemberGround, steps: FoundingSteps): Founding {
  const { runtime, state, self, policy, directory } = ground
  const { clock, timers } = runtime
  const { configuration } = ground.storage.restored.snapshot
  const { electionMs, heartbeatMs } = state.settings
  // Without a directory, later members are discovered only when they connect, which they try several times in this period.
  const listenMs = directory ? 0 : Math.max(300, Math.min(2 * electionMs, 2_000))
  const [callers, accepted] = [new Set<MemberId>(), new Set<MemberId>()]
  const task = `the first election of Raft member "${self.id}"`
  const report = trackOutage(ground, { task, fields: { id: self.id } })
  const beganMs = clock.monotonicMs()
  let timer: Timer | undefined
  let decide = (): void => {}
  const decided = new Promise<void>((resolve) => {
    decide = resolve
  })
  state.awaitsFounders =
    policy !== undefined && lastIndexOf(state.log) === 0 && configuration.voters.includes(self.id)

  function awaited(): readonly MemberId[] {
    if (!state.awaitsFounders) return []
    const all = new Set([...configuration.voters, ...callers, ...(directory?.() ?? [])])
    return [...all].filter((peer) => peer !== self.id && !accepted.has(peer))
  }

  function obstacle(waitedMs: number): string | undefined {
    if (policy === 'never') return 'bootstrap is "never", and no leader has called'
    if (directory && directory() === undefined) return 'the registry has not answered'
    const silent = awaited()
    const runs = (peer: MemberId) => callers.has(peer) || directory?.()?.includes(peer)
    const isNew = ground.isGroupNew?.() === true && !silent.some(runs)
    // A running peer needs time to reject this member.
    const isEnough =
      (policy === 'majority' || isNew) &&
      waitedMs >= self.greetingMs &&
      quorumOf(configuration, (peer) => !silent.includes(peer))
    if (silent.length === 0 || isEnough) return undefined
    return `${silent.join(', ')} must answer first, because the group may exist already. Start all founders, or, for a group that is surely new, set bootstrap to "majority", which starts without them as release 0.2 did`
  }

  function check(): void {
    const waitedMs = clock.monotonicMs() - beganMs
    const reason = obstacle(waitedMs)
    if (lastIndexOf(state.log) > 0 || (reason === undefined && waitedMs >= listenMs)) {
      state.awaitsFounders = false
      report.recovered()
      steps.allowed()
      decide()
      return
    }
    for (const peer of awaited()) steps.greet(peer)
    if (policy === 'never' || waitedMs >= listenMs + 2 * self.greetingMs) decide()
    if (waitedMs >= graceMs) report.failed(new UnavailableError(`its log is empty: ${reason}`))
    timer = timers.schedule(Math.min(heartbeatMs, 100), check)
  }

  return {
    decided,
    called(peer) {
      if (state.awaitsFounders && callers.size < callersMax) callers.add(peer)
    },
    accepted(peer) {
      if (state.awaitsFounders) accepted.add(peer)
    },
    start() {
      if (state.awaitsFounders) return check()
      steps.allowed()
      decide()
    },
    stop() {
      timer?.cancel()
      decide()
    },
  }
}
