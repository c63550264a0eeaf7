/** The API of a running member: the calls of `RaftHost`. */

import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import { requireInteger } from '../../ports/arguments.ts'
import type { ConfigurationChange, RaftOutputs } from '../../protocols/raft/contract.ts'
import type { Configuration, MemberId } from '../../protocols/raft/log/entry.ts'
import type { RaftState } from '../../protocols/raft/state.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type {
  RaftHost,
  RaftHostStatus,
  ReplicatedMachine,
  StopReason,
  WaitOptions,
} from './contract.ts'
import type { Loop } from './event-loop.ts'
import type { HostLimits } from './options.ts'
import { requireWait } from './options.ts'
import type { Desk } from './pending-requests.ts'
import type { Snapshotting } from './snapshotting.ts'
import type { Notices } from './state-observers.ts'
import type { RaftStorage } from './storage/storage-contract.ts'
import type { Self } from './transport/peer-handshake.ts'

export function memberDoor(works: Works): RaftHost {
  const { ground, loop, snapshots, notices } = works
  const { proposals, reads, errands } = works.desk
  const { state, limits, self } = ground
  let closing: Promise<void> | undefined

  async function propose(command: Uint8Array, options: WaitOptions): Promise<Uint8Array> {
    requireWait(options.timeoutMs)
    requireInteger('the size of a command', command.length, 0, limits.commandBytesMax)
    return proposals.propose(command, options)
  }

  async function readBarrier(by: 'quorum' | 'lease', options: WaitOptions): Promise<void> {
    requireWait(options.timeoutMs)
    if (by === 'lease' && state.settings.leaseDrift === undefined) {
      throw new InvalidArgumentError('lease reads need a drift bound: see RaftOptions.leaseDrift')
    }
    return reads.wait(by, options)
  }

  async function change(wanted: ConfigurationChange, options: WaitOptions): Promise<Configuration> {
    requireWait(options.timeoutMs)
    requireRunning()
    const { id, end } = errands.begin('change', options)
    loop.push({ kind: 'change', id, change: wanted })
    await end
    return works.status().configuration
  }

  async function transfer(target: MemberId, options: WaitOptions): Promise<void> {
    requireWait(options.timeoutMs)
    requireRunning()
    const { id, end } = errands.begin('transfer', options)
    loop.push({ kind: 'transfer', id, target })
    return end
  }

  function requireRunning(): void {
    if (closing !== undefined) throw new UnavailableError(`member "${self.id}" is closing`)
    if (over) throw new UnavailableError(`member "${self.id}" has stopped`)
  }
  let over = false
  void works.stopped.then(() => {
    over = true
  })

  async function shut(): Promise<void> {
    const heir = successor(state)
    if (heir !== undefined && !over) {
      const { id, end } = errands.begin('transfer', { timeoutMs: 2 * state.settings.electionMs })
      loop.push({ kind: 'transfer', id, target: heir })
      // If nobody takes over, the others elect a leader by themselves.
      await end.catch(() => {})
    }
    await works.stop({ kind: 'closed' })
  }

  function close(): Promise<void> {
    closing ??= shut()
    return closing
  }

  return {
    id: self.id,
    get address() {
      return works.address()
    },
    status: works.status,
    propose,
    readBarrier,
    change,
    transfer,
    async compact() {
      requireRunning()
      return snapshots.save()
    },
    observe: notices.add,
    stopped: works.stopped,
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** What a member stands on when it begins to run. */
export interface MemberGround {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly machine: ReplicatedMachine
  readonly limits: HostLimits
  readonly storage: RaftStorage
  readonly state: RaftState
  readonly self: Self
  readonly listen: string
  readonly advertise: string | undefined
  requireAddress(address: string): void
  outputs(outputs: RaftOutputs): RaftOutputs
  watch(state: RaftState): void
}

/** The working parts of a member, for those who call on it. */
export interface Works {
  readonly ground: MemberGround
  readonly loop: Loop
  readonly desk: Desk
  readonly snapshots: Snapshotting
  readonly notices: Notices
  address(): string
  status(): RaftHostStatus
  stop(reason: StopReason): Promise<void>
  readonly stopped: Promise<StopReason>
}

/** The voter that was heard from and has most of the leader's log, if this member leads. */
export function successor(state: RaftState): MemberId | undefined {
  const voters = state.configurations.at(-1)?.configuration.voters ?? []
  const followers = [...(state.lead?.followers.values() ?? [])]
    .filter(({ id }) => voters.includes(id))
    // A leader that has just begun has heard from nobody yet.
    .sort((left, right) => Number(right.active) - Number(left.active) || right.match - left.match)
  return followers[0]?.id
}
