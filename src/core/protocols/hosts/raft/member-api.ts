/** The API of a running member: the calls of `RaftHost`. */

import { CancelledError, InvalidArgumentError, UnavailableError } from '../../../errors/errors.ts'
import type { Observer } from '../../../observability/observer.ts'
import { requireInteger } from '../../../options/arguments.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { isDiskStalled } from '../../raft/disk-stall.ts'
import type { Configuration, MemberId } from '../../raft/log/entry.ts'
import { isQuorum } from '../../raft/quorum.ts'
import type { RaftState } from '../../raft/state.ts'
import type { ConfigurationChange, RaftOutputs } from '../../raft/types.ts'
import type { EventLoop } from './event-loop.ts'
import type { HostLimits } from './options.ts'
import { requireWait } from './options.ts'
import { whyInvalid } from './pending-admin-requests.ts'
import type { PendingRequests } from './pending-requests.ts'
import type { SnapshotManager } from './snapshot-manager.ts'
import type { StateObservers } from './state-observers.ts'
import type { RaftStorage } from './storage/types.ts'
import type { KnownAddresses } from './transport/known-addresses.ts'
import type { LocalPeer } from './transport/peer-handshake.ts'
import type {
  BootstrapPolicy,
  ChangeOptions,
  RaftHost,
  RaftHostStatus,
  ReplicatedMachine,
  StopReason,
  WaitOptions,
} from './types.ts'

export function createMemberApi(internals: MemberInternals): RaftHost {
  const { context, loop, snapshots, observers } = internals
  const { proposals, reads, adminRequests } = internals.requests
  const { state, limits, self } = context
  let closing: Promise<void> | undefined

  async function propose(command: Uint8Array, options: WaitOptions): Promise<Uint8Array> {
    requireWait(options.timeoutMs)
    requireInteger('the size of a command', command.length, 0, limits.commandBytesMax)
    requireDisk()
    return proposals.propose(command, options)
  }

  async function readBarrier(by: 'quorum' | 'lease', options: WaitOptions): Promise<void> {
    requireWait(options.timeoutMs)
    if (by === 'lease' && state.settings.leaseDrift === undefined) {
      throw new InvalidArgumentError('lease reads need a drift bound: see RaftOptions.leaseDrift')
    }
    requireDisk()
    return reads.wait(by, options)
  }

  /** A follower applies only what it has stored. A leader that stays has no better member to send its callers to. */
  function requireDisk(): void {
    if (state.lead !== undefined || !isDiskStalled(state)) return
    throw new UnavailableError(`the disk of member "${self.id}" is stalled; use another member`, {
      details: { reason: 'disk-stalled' },
    })
  }

  async function change(
    request: ConfigurationChange,
    options: WaitOptions & ChangeOptions,
  ): Promise<Configuration> {
    requireWait(options.timeoutMs)
    requireRunning()
    if (options.force !== true) await requireLiveMajority(context, request, options)
    requireRunning()
    const { id, end } = adminRequests.begin('change', options, () =>
      whyInvalid(internals.status().configuration, request),
    )
    loop.push({ kind: 'change', id, change: request })
    await end
    return internals.status().configuration
  }

  async function transfer(target: MemberId, options: WaitOptions): Promise<void> {
    requireWait(options.timeoutMs)
    requireRunning()
    const { id, end } = adminRequests.begin('transfer', options, () =>
      whyInvalid(internals.status().configuration, { kind: 'transfer', member: target }),
    )
    loop.push({ kind: 'transfer', id, target })
    return end
  }

  function requireRunning(): void {
    if (closing !== undefined) throw new UnavailableError(`member "${self.id}" is closing`)
    if (isStopped) throw new UnavailableError(`member "${self.id}" has stopped`)
  }
  let isStopped = false
  void internals.stopped.then(() => {
    isStopped = true
  })

  async function shutDown(): Promise<void> {
    const target = chooseSuccessor(state)
    if (target !== undefined && !isStopped) {
      const { id, end } = adminRequests.begin('transfer', {
        timeoutMs: 2 * state.settings.electionMs,
      })
      loop.push({ kind: 'transfer', id, target })
      // If no member takes over, the others elect a leader by themselves.
      await end.catch(() => {})
    }
    await internals.stop({ kind: 'closed' })
  }

  function close(): Promise<void> {
    closing ??= shutDown()
    return closing
  }

  return {
    id: self.id,
    get address() {
      return internals.address()
    },
    status: internals.status,
    propose,
    readBarrier,
    change,
    transfer,
    async compact() {
      requireRunning()
      return snapshots.save()
    },
    observe: observers.add,
    stopped: internals.stopped,
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** The dependencies and the restored state of a member. */
export interface MemberContext {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly machine: ReplicatedMachine
  readonly limits: HostLimits
  readonly storage: RaftStorage
  readonly state: RaftState
  readonly self: LocalPeer
  readonly folder: string
  /** With `undefined`, the first election waits for no peer. */
  readonly policy: BootstrapPolicy | undefined
  readonly directory: (() => readonly MemberId[] | undefined) | undefined
  /** While it is true, the policy `all` does not wait for a minority of founders that do not run. */
  readonly isGroupNew: (() => boolean) | undefined
  /** From the options of this start. */
  readonly givenAddresses: Configuration['addresses']
  readonly knownAddresses: KnownAddresses
  readonly listen: string
  readonly advertise: string | undefined
  requireAddress(address: string): void
  outputs(outputs: RaftOutputs): RaftOutputs
  watch(state: RaftState): void
}

/** The components of a running member that its API uses. */
export interface MemberInternals {
  readonly context: MemberContext
  readonly loop: EventLoop
  readonly requests: PendingRequests
  readonly snapshots: SnapshotManager
  readonly observers: StateObservers
  address(): string
  status(): RaftHostStatus
  stop(reason: StopReason): Promise<void>
  readonly stopped: Promise<StopReason>
}

/**
 * A configuration is in force as soon as it is in the log, so one without a live majority cannot be undone. Only answers to
 * heartbeats sent after the request count: a member that has just died still looks active.
 */
async function requireLiveMajority(
  { state, self, runtime: { clock, timers } }: MemberContext,
  request: ConfigurationChange,
  { timeoutMs, signal }: WaitOptions,
): Promise<void> {
  const { lead, settings } = state
  const current = state.configurations.at(-1)?.configuration
  const voters = current && votersAfter(current, request)
  // Everything else the protocol refuses by itself.
  if (lead === undefined || current === undefined || voters === undefined) return
  const { round } = lead
  const hasResponded = (id: MemberId): boolean =>
    id === self.id || (lead.followers.get(id)?.round ?? 0) > round
  const untilMs = clock.monotonicMs() + Math.min(timeoutMs, 2 * settings.electionMs)
  while (!isQuorum({ ...current, voters, outgoing: current.voters }, hasResponded)) {
    if (signal?.aborted) throw new CancelledError('the wait was aborted before the change began')
    if (state.lead !== lead) throw new UnavailableError('the leader has changed')
    if (clock.monotonicMs() >= untilMs) {
      const silent = [...new Set([...voters, ...current.voters])].filter((id) => !hasResponded(id))
      throw new UnavailableError(
        `the change was refused: it would leave no live majority, because there is no answer from ${silent.join(', ')}. Remove members that are down first, or force the change`,
        { details: { reason: 'no-majority' } },
      )
    }
    await sleep(timers, Math.ceil(settings.heartbeatMs / 2))
  }
}

/** @returns `undefined` if the change leaves the voters alone, or is invalid. */
function votersAfter(
  { voters, learners }: Configuration,
  request: ConfigurationChange,
): readonly MemberId[] | undefined {
  let after = voters
  if (request.kind === 'replace') after = request.voters
  if (request.kind === 'remove') after = voters.filter((id) => id !== request.member)
  if (request.kind === 'promote') after = [...new Set([...voters, request.member])]
  const isValid = after.length > 0 && after.every((id) => [...voters, ...learners].includes(id))
  const isSame = after.length === voters.length && after.every((id) => voters.includes(id))
  return isValid && !isSame ? after : undefined
}

/** On a leader, returns the active voter with the longest matching log. */
export function chooseSuccessor(state: RaftState): MemberId | undefined {
  const voters = state.configurations.at(-1)?.configuration.voters ?? []
  const followers = [...(state.lead?.followers.values() ?? [])]
    .filter(({ id }) => voters.includes(id))
    // A leader that was just elected has had no responses yet.
    .sort((left, right) => Number(right.active) - Number(left.active) || right.match - left.match)
  return followers[0]?.id
}
