/**
 * State observers of a member: code that watches its role, term, leader, configuration and disk, and proposals
 * and reads that wait for a leader.
 */

import { errorFields } from '../../../errors/describe-error.ts'
import type { Observer } from '../../../observability/observer.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { guardedCall } from '../../../runtime/lifecycle/guarded-call.ts'
import { subscribers } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { isDiskStalled } from '../../raft/disk-stall.ts'
import type { RaftState } from '../../raft/state.ts'
import type { DiskStall } from '../wal/disk-stall.ts'
import type { PendingProposals } from './pending-proposals.ts'
import type { PendingReads } from './pending-reads.ts'
import type { RaftHostStatus } from './types.ts'

export interface StateObservers {
  afterTick(): void
  add(changed: (status: RaftHostStatus) => void): () => void
  stop(): void
}

export interface StateObserverOptions {
  readonly state: RaftState
  readonly runtime: Runtime
  readonly observer: Observer
  readonly proposals: PendingProposals
  readonly reads: PendingReads
  readonly stall: DiskStall
  status(): RaftHostStatus
}

export function stateObservers(options: StateObserverOptions): StateObservers {
  const { state, runtime, observer, proposals, reads, status } = options
  const observers = subscribers<RaftHostStatus>()
  let seen = { role: state.role, term: -1, leader: state.leader, configuration: -1 }
  let retry: Timer | undefined

  function retryParked(): void {
    retry?.cancel()
    retry = undefined
    if (state.leader === undefined) return
    proposals.retry()
    reads.retry()
  }

  return {
    afterTick() {
      const { role, term, leader } = state
      const configuration = state.configurations.at(-1)?.index ?? 0
      const newLeader = leader !== seen.leader || term !== seen.term
      const changed = newLeader || role !== seen.role || configuration !== seen.configuration
      const isStalled = isDiskStalled(state)
      if (isStalled && seen.role === 'leader' && role !== 'leader') {
        // It cannot apply anything, so its callers should try the next leader now.
        const reason = `member "${state.settings.id}" has stepped down because its disk is stalled`
        proposals.failAll(reason)
        reads.failAll(reason)
      }
      seen = { role, term, leader, configuration }
      if (newLeader && leader !== undefined) retryParked()
      if (proposals.waitsForLeader || reads.waitsForLeader) {
        retry ??= runtime.timers.schedule(state.settings.heartbeatMs, retryParked)
      }
      const hasDiskChanged = options.stall.update(isStalled)
      if (hasDiskChanged && !changed) observers.notify(status())
      if (!changed) return
      runtime.probe.note('raft-role', { role, term, ...(leader === undefined ? {} : { leader }) })
      observer.event('raftRoleChanged', { id: state.settings.id, role, term, leader })
      observers.notify(status())
    },
    add: (changed) =>
      observers.add((current) =>
        guardedCall(
          () => changed(current),
          (error) =>
            observer.event('taskFailed', {
              task: 'listener of a Raft member',
              ...errorFields(error),
            }),
        ),
      ),
    stop() {
      retry?.cancel()
      observers.clear()
    },
  }
}
