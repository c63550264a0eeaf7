/**
 * Guards the first election of a group. An initial member (a founder) with an empty log cannot tell a first start from a lost
 * disk. It stays out of elections among empty logs until every other founder, and every peer that has connected to it, has
 * accepted its disk id. If a peer knows it with another disk, it stops. A group that is known to be new (`isGroupNew`) does
 * not wait for a minority of founders that are down.
 *
 * Members that joined later go unnoticed while they are all down. Only the policy `never` covers that case.
 */
import { UnavailableError } from '../../../errors/errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { trackOutage } from '../../../runtime/lifecycle/outage.ts'
import type { MemberId } from '../../raft/log/entry.ts'
import { lastIndexOf } from '../../raft/log/log.ts'
import { isQuorum } from '../../raft/quorum.ts'
import type { MemberContext } from './member-api.ts'

export interface Bootstrap {
  onIncoming(peer: MemberId): void
  onAccepted(peer: MemberId): void
  start(): void
  /** Resolves when this member may campaign, has stopped, or has waited longer than a response takes. */
  readonly decided: Promise<void>
  stop(): void
}

interface BootstrapHooks {
  greet(peer: MemberId): void
  allowed(): void
}

/** Founders do not start at the same moment. */
const graceMs = 5_000
const callersMax = 64

export function createBootstrap(context: MemberContext, hooks: BootstrapHooks): Bootstrap {
  const { runtime, state, self, policy, directory } = context
  const { clock, timers } = runtime
  const { configuration } = context.storage.restored.snapshot
  const { electionMs, heartbeatMs } = state.settings
  // Without a directory, later members are discovered only when they connect, which they try several times in this period.
  const listenMs = directory ? 0 : Math.max(300, Math.min(2 * electionMs, 2_000))
  /** The peers that have connected to this member, and those that have accepted its disk id. */
  const callers = new Set<MemberId>()
  const accepted = new Set<MemberId>()
  const task = `the first election of Raft member "${self.id}"`
  const outage = trackOutage(context, { task, fields: { id: self.id } })
  const beganMs = clock.monotonicMs()
  let timer: Timer | undefined
  const { promise: decided, resolve: decide } = Promise.withResolvers<void>()
  state.awaitsFounders =
    policy !== undefined && lastIndexOf(state.log) === 0 && configuration.voters.includes(self.id)

  function pendingPeers(): readonly MemberId[] {
    if (!state.awaitsFounders) return []
    const all = new Set([...configuration.voters, ...callers, ...(directory?.() ?? [])])
    return [...all].filter((peer) => peer !== self.id && !accepted.has(peer))
  }

  function reasonToWait(waitedMs: number): string | undefined {
    if (policy === 'never') return 'bootstrap is "never", and no leader has called'
    if (directory && directory() === undefined) return 'the registry has not answered'
    const silent = pendingPeers()
    const isRunning = (peer: MemberId) => callers.has(peer) || directory?.()?.includes(peer)
    const isNew = context.isGroupNew?.() === true && !silent.some(isRunning)
    if (silent.length === 0) return undefined
    const mayStartWithoutAll = policy === 'majority' || isNew
    // A running peer needs time to reject this member.
    const hasWaited = waitedMs >= self.greetingMs
    const hasMajority = isQuorum(configuration, (peer) => !silent.includes(peer))
    if (mayStartWithoutAll && hasWaited && hasMajority) return undefined

    return `${silent.join(', ')} must answer first, because the group may exist already. Start all founders, or, for a group that is surely new, set bootstrap to "majority", which starts without them`
  }

  function check(): void {
    const waitedMs = clock.monotonicMs() - beganMs
    const reason = reasonToWait(waitedMs)
    if (lastIndexOf(state.log) > 0 || (reason === undefined && waitedMs >= listenMs)) {
      state.awaitsFounders = false
      outage.recovered()
      hooks.allowed()
      decide()
      return
    }
    for (const peer of pendingPeers()) hooks.greet(peer)
    if (policy === 'never' || waitedMs >= listenMs + 2 * self.greetingMs) decide()
    if (waitedMs >= graceMs) outage.failed(new UnavailableError(`its log is empty: ${reason}`))
    timer = timers.schedule(Math.min(heartbeatMs, 100), check)
  }

  return {
    decided,
    onIncoming(peer) {
      if (state.awaitsFounders && callers.size < callersMax) callers.add(peer)
    },
    onAccepted(peer) {
      if (state.awaitsFounders) accepted.add(peer)
    },
    start() {
      if (state.awaitsFounders) return check()
      hooks.allowed()
      decide()
    },
    stop() {
      timer?.cancel()
      decide()
    },
  }
}
