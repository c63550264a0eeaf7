/**
 * The pending proposals, reads and admin requests of a member. They become inputs of the next tick, and the protocol's outputs
 * settle them.
 */

import type { Runtime } from '../../../runtime/runtime.ts'
import type { RaftInput, RaftOutputs } from '../../raft/types.ts'
import type { HostLimits } from './options.ts'
import { type AdminRequests, pendingAdminRequests } from './pending-admin-requests.ts'
import { PendingProposals } from './pending-proposals.ts'
import { PendingReads } from './pending-reads.ts'

export interface PendingRequests {
  readonly proposals: PendingProposals
  readonly reads: PendingReads
  readonly adminRequests: AdminRequests
  gather(): readonly RaftInput[]
  /** Records the log index of each proposal, before committed entries are applied. */
  beforeApply(outputs: RaftOutputs): void
  /** Completes reads and admin requests. */
  afterApply(outputs: RaftOutputs, applied: number): void
  /** Called when a snapshot has replaced the entries up to `index`. */
  skipped(index: number): void
  end(reason: string): void
}

const batch = { batchMax: 1_024, batchBytesMax: 1_048_576 } as const

export function pendingRequests(
  runtime: Runtime,
  limits: HostLimits,
  wake: () => void,
): PendingRequests {
  const proposals = new PendingProposals(runtime, { ...limits, ...batch, wake })
  const reads = new PendingReads(runtime, { readsMax: limits.readsMax, wake })
  const admin = pendingAdminRequests(runtime)
  return {
    proposals,
    reads,
    adminRequests: admin,
    gather: () => [
      ...proposals.take().map((item): RaftInput => ({ kind: 'propose', ...item })),
      ...reads.take().map((item): RaftInput => ({ kind: 'read', ...item })),
    ],
    beforeApply({ accepted, refused }) {
      for (const item of accepted) proposals.accepted(item)
      for (const { id, reason } of refused) {
        if (!proposals.refused(id, reason) && !reads.refused(id, reason)) admin.refused(id, reason)
      }
    },
    afterApply(outputs, applied) {
      for (const { id, index } of outputs.reads) reads.onReadIndex(id, index, applied)
      for (const { id, ok } of outputs.ended) admin.ended(id, ok)
    },
    skipped(index) {
      proposals.skipped(index)
      reads.applied(index)
    },
    end(reason) {
      proposals.end(reason)
      reads.end(reason)
      admin.end(reason)
    },
  }
}
