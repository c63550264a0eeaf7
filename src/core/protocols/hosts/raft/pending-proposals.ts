/**
 * Tracks proposals until they are applied. The stage of a proposal determines the outcome of a failure:
 * - `queue`: it waits on this member, and has had no effect.
 * - `machine`: the protocol has it, and its outcome is unknown.
 * - `log`: it has an index, and is applied only if the entry committed there has its term.
 */
import {
  CancelledError,
  type HoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors/errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Accepted, Refusal } from '../../raft/types.ts'
import { type CancellableWait, cancellableWait } from './cancellable-wait.ts'
import type { WaitOptions } from './types.ts'

interface Proposal {
  readonly command: Uint8Array
  place: 'queue' | 'machine' | 'log'
  readonly wait: CancellableWait<Uint8Array>
}

export interface ProposalBatch {
  readonly id: string
  readonly commands: readonly Uint8Array[]
}

export interface PendingOptions {
  readonly proposalsMax: number
  readonly proposalBytesMax: number
  /** The limits of a batch, which becomes one message. A larger command is sent alone. */
  readonly batchMax: number
  readonly batchBytesMax: number
  /** Something waits in the queue. */
  wake(): void
}

export interface PendingProposals {
  propose(command: Uint8Array, options: WaitOptions): Promise<Uint8Array>
  /** What may be handed to the machine now. */
  take(): readonly ProposalBatch[]
  accepted(accepted: Accepted): void
  /**
   * Fails the batch, or parks it until there is a leader.
   * @returns `false` if the id does not belong to a batch.
   */
  refused(id: string, reason: Refusal): boolean
  /** The entry at `index` is applied. `result` is absent for one that is no command. */
  applied(index: number, term: number, result: Uint8Array | undefined): void
  /** A snapshot has replaced the entries up to `index`, so their outcomes are unknown. */
  skipped(index: number): void
  /** There may be a leader now: refused proposals are tried again. */
  retry(): void
  readonly waitsForLeader: boolean
  readonly count: number
  /** Fails the proposals that wait now, each with the outcome of its stage. */
  failAll(reason: string): void
  /** Nothing will be handed over or applied any more. */
  end(reason: string): void
}

/** The number of results kept while a remote leader has not yet reported a proposal's index. */
const recentMax = 4_096

export function pendingProposals(runtime: Runtime, options: PendingOptions): PendingProposals {
  // Ids must differ after each start, even within one process, because the leader deduplicates them.
  const idPrefix = runtime.random.id('raft-proposals').slice(0, 16)
  let queue: Proposal[] = []
  /** Proposals that wait for a leader. */
  let parked: Proposal[] = []
  const submitted = new Map<string, readonly Proposal[]>()
  const byIndex = new Map<number, { readonly term: number; readonly proposal: Proposal }[]>()
  const recent = new Map<number, { readonly term: number; readonly result?: Uint8Array }>()
  let appliedIndex = 0
  let count = 0
  let bytes = 0
  let batches = 0
  let endReason: string | undefined

  function abortError(proposal: Proposal, why: 'timeout' | 'aborted'): HoldfastError {
    const text = why === 'timeout' ? 'the time is up' : 'the wait was aborted'
    if (proposal.place !== 'queue') {
      return new OutcomeUnknownError(`${text}; the command may be applied, now or later`)
    }
    if (why === 'aborted') return new CancelledError(`${text} before anything was done`)
    return new UnavailableError(`${text}: no leader took the command`)
  }

  function propose(command: Uint8Array, wait: WaitOptions): Promise<Uint8Array> {
    if (endReason !== undefined) throw new UnavailableError(endReason)
    if (wait.signal?.aborted) throw new CancelledError('the wait was aborted before it began')
    const { proposalsMax, proposalBytesMax } = options
    if (count >= proposalsMax || (count > 0 && bytes + command.length > proposalBytesMax)) {
      throw new LimitExceededError(`${count} proposals of ${bytes} bytes wait already`)
    }
    count += 1
    bytes += command.length
    const proposal: Proposal = {
      command,
      place: 'queue',
      wait: cancellableWait(
        runtime,
        wait,
        (why) => abortError(proposal, why),
        () => {
          count -= 1
          bytes -= command.length
        },
      ),
    }
    queue.push(proposal)
    options.wake()
    return proposal.wait.promise
  }

  function nextBatch(): readonly Proposal[] {
    let size = 0
    let taken = 0
    for (const { command } of queue) {
      if (taken >= options.batchMax) break
      if (taken > 0 && size + command.length > options.batchBytesMax) break
      size += command.length
      taken += 1
    }
    return queue.splice(0, taken)
  }

  function settle(
    { place, wait }: Proposal,
    index: number,
    termMatches: boolean,
    result: Uint8Array | undefined,
  ): void {
    if (termMatches && result !== undefined) {
      wait.resolve(result)
      return
    }
    wait.reject(
      termMatches || place !== 'log'
        ? new OutcomeUnknownError(`what became of entry ${index} is not known here`)
        : new UnavailableError(`another leader's entry took the place of the command at ${index}`),
    )
  }

  function place(proposal: Proposal, index: number, term: number): void {
    proposal.place = 'log'
    if (proposal.wait.over) return
    if (index > appliedIndex) {
      const waiters = byIndex.get(index) ?? []
      waiters.push({ term, proposal })
      byIndex.set(index, waiters)
      return
    }
    // The entry was applied before the leader reported its index, so its result is in `recent` or lost.
    const applied = recent.get(index)
    if (applied === undefined) {
      proposal.wait.reject(new OutcomeUnknownError(`entry ${index} was applied long ago`))
    } else settle(proposal, index, applied.term === term, applied.result)
  }

  function failAll(reason: string): void {
    for (const { wait } of [...queue, ...parked]) wait.reject(new UnavailableError(reason))
    const unknown = [...submitted.values(), ...[...byIndex.values()].map(proposalsOf)].flat()
    for (const { wait } of unknown) wait.reject(new OutcomeUnknownError(reason))
    queue = []
    parked = []
    submitted.clear()
    byIndex.clear()
    recent.clear()
  }

  return {
    propose,
    take() {
      queue = queue.filter(({ wait }) => !wait.over)
      const taken: ProposalBatch[] = []
      while (queue.length > 0) {
        const batch = nextBatch()
        batches += 1
        const id = `${idPrefix}-${batches}`
        for (const proposal of batch) proposal.place = 'machine'
        submitted.set(id, batch)
        taken.push({ id, commands: batch.map(({ command }) => command) })
      }
      return taken
    },
    accepted({ id, index, term }) {
      const batch = submitted.get(id) ?? []
      submitted.delete(id)
      for (const [offset, proposal] of batch.entries()) place(proposal, index + offset, term)
      if (submitted.size === 0) recent.clear()
    },
    refused(id, reason) {
      const batch = submitted.get(id)
      if (batch === undefined) return false
      submitted.delete(id)
      for (const proposal of batch) {
        if (reason === 'lost') {
          proposal.wait.reject(
            new OutcomeUnknownError('the leader it was sent to said no more; it may be applied'),
          )
          continue
        }
        proposal.place = 'queue'
        if (reason === 'full') {
          proposal.wait.reject(new UnavailableError('the leader has too much uncommitted'))
        } else parked.push(proposal)
      }
      return true
    },
    applied(index, term, result) {
      appliedIndex = index
      if (submitted.size > 0) {
        recent.set(index, result === undefined ? { term } : { term, result })
        if (recent.size > recentMax)
          for (const oldest of recent.keys()) {
            recent.delete(oldest)
            break
          }
      }
      const waiters = byIndex.get(index)
      if (waiters === undefined) return
      byIndex.delete(index)
      for (const waiter of waiters) settle(waiter.proposal, index, waiter.term === term, result)
    },
    skipped(index) {
      appliedIndex = Math.max(appliedIndex, index)
      recent.clear()
      for (const [at, waiters] of byIndex) {
        if (at > index) continue
        byIndex.delete(at)
        for (const { proposal } of waiters) {
          proposal.wait.reject(new OutcomeUnknownError(`entry ${at} came as part of a snapshot`))
        }
      }
    },
    retry() {
      if (parked.length === 0) return
      queue = [...parked, ...queue]
      parked = []
      options.wake()
    },
    get waitsForLeader() {
      return parked.length > 0
    },
    get count() {
      return count
    },
    failAll,
    end(reason) {
      endReason = reason
      failAll(reason)
    },
  }
}

function proposalsOf(waiters: readonly { readonly proposal: Proposal }[]): readonly Proposal[] {
  return waiters.map(({ proposal }) => proposal)
}
