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

/** The number of results kept while a remote leader has not yet reported a proposal's index. */
const recentMax = 4_096

export class PendingProposals {
  readonly #runtime: Runtime
  readonly #options: PendingOptions
  // Ids must differ after each start, even within one process, because the leader deduplicates them.
  readonly #idPrefix: string
  #queue: Proposal[] = []
  /** Proposals that wait for a leader. */
  #parked: Proposal[] = []
  /** The batches in the stage `machine`, by their id. */
  readonly #submitted = new Map<string, readonly Proposal[]>()
  /** The proposals in the stage `log`. Leaders of different terms may have given several of them the same index. */
  readonly #byIndex = new Map<number, { readonly term: number; readonly proposal: Proposal }[]>()
  /** The entries that were applied while a batch was submitted. A remote leader may report its index only afterwards. */
  readonly #recent = new Map<number, { readonly term: number; readonly result?: Uint8Array }>()
  #appliedIndex = 0
  #count = 0
  #bytes = 0
  #batches = 0
  #endReason: string | undefined

  constructor(runtime: Runtime, options: PendingOptions) {
    this.#runtime = runtime
    this.#options = options
    this.#idPrefix = runtime.random.id('raft-proposals').slice(0, 16)
  }

  propose(command: Uint8Array, wait: WaitOptions): Promise<Uint8Array> {
    if (this.#endReason !== undefined) throw new UnavailableError(this.#endReason)
    if (wait.signal?.aborted) throw new CancelledError('the wait was aborted before it began')
    const { proposalsMax, proposalBytesMax } = this.#options
    const exceedsBytes = this.#count > 0 && this.#bytes + command.length > proposalBytesMax
    if (this.#count >= proposalsMax || exceedsBytes) {
      throw new LimitExceededError(`${this.#count} proposals of ${this.#bytes} bytes wait already`)
    }
    this.#count += 1
    this.#bytes += command.length
    const proposal: Proposal = {
      command,
      place: 'queue',
      wait: cancellableWait(
        this.#runtime,
        wait,
        (why) => this.#abortError(proposal, why),
        () => {
          this.#count -= 1
          this.#bytes -= command.length
        },
      ),
    }
    this.#queue.push(proposal)
    this.#options.wake()
    return proposal.wait.promise
  }

  /** What may be handed to the machine now. */
  take(): readonly ProposalBatch[] {
    this.#queue = this.#queue.filter(({ wait }) => !wait.over)
    const taken: ProposalBatch[] = []
    while (this.#queue.length > 0) {
      const batch = this.#nextBatch()
      this.#batches += 1
      const id = `${this.#idPrefix}-${this.#batches}`
      for (const proposal of batch) proposal.place = 'machine'
      this.#submitted.set(id, batch)
      taken.push({ id, commands: batch.map(({ command }) => command) })
    }
    return taken
  }

  accepted({ id, index, term }: Accepted): void {
    const batch = this.#submitted.get(id) ?? []
    this.#submitted.delete(id)
    for (const [offset, proposal] of batch.entries()) this.#place(proposal, index + offset, term)
    if (this.#submitted.size === 0) this.#recent.clear()
  }

  /**
   * Fails the batch, or parks it until there is a leader.
   * @returns `false` if the id does not belong to a batch.
   */
  refused(id: string, reason: Refusal): boolean {
    const batch = this.#submitted.get(id)
    if (batch === undefined) return false
    this.#submitted.delete(id)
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
      } else this.#parked.push(proposal)
    }
    return true
  }

  /** The entry at `index` is applied. `result` is absent for one that is no command. */
  applied(index: number, term: number, result: Uint8Array | undefined): void {
    this.#appliedIndex = index
    if (this.#submitted.size > 0) {
      this.#recent.set(index, result === undefined ? { term } : { term, result })
      if (this.#recent.size > recentMax)
        this.#recent.delete(this.#recent.keys().next().value as number)
    }
    const waiters = this.#byIndex.get(index)
    if (waiters === undefined) return
    this.#byIndex.delete(index)
    for (const waiter of waiters) this.#settle(waiter.proposal, index, waiter.term === term, result)
  }

  /** A snapshot has replaced the entries up to `index`, so their outcomes are unknown. */
  skipped(index: number): void {
    this.#appliedIndex = Math.max(this.#appliedIndex, index)
    this.#recent.clear()
    for (const [at, waiters] of this.#byIndex) {
      if (at > index) continue
      this.#byIndex.delete(at)
      for (const { proposal } of waiters) {
        proposal.wait.reject(new OutcomeUnknownError(`entry ${at} came as part of a snapshot`))
      }
    }
  }

  /** There may be a leader now: refused proposals are tried again. */
  retry(): void {
    if (this.#parked.length === 0) return
    this.#queue = [...this.#parked, ...this.#queue]
    this.#parked = []
    this.#options.wake()
  }

  get waitsForLeader(): boolean {
    return this.#parked.length > 0
  }

  get count(): number {
    return this.#count
  }

  /** Fails the proposals that wait now, each with the outcome of its stage. */
  failAll(reason: string): void {
    for (const { wait } of [...this.#queue, ...this.#parked])
      wait.reject(new UnavailableError(reason))
    const unknown = [
      ...this.#submitted.values(),
      ...[...this.#byIndex.values()].map(proposalsOf),
    ].flat()
    for (const { wait } of unknown) wait.reject(new OutcomeUnknownError(reason))
    this.#queue = []
    this.#parked = []
    this.#submitted.clear()
    this.#byIndex.clear()
    this.#recent.clear()
  }

  /** Nothing will be handed over or applied any more. */
  end(reason: string): void {
    this.#endReason = reason
    this.failAll(reason)
  }

  #abortError(proposal: Proposal, why: 'timeout' | 'aborted'): HoldfastError {
    const text = why === 'timeout' ? 'the time is up' : 'the wait was aborted'
    if (proposal.place !== 'queue') {
      return new OutcomeUnknownError(`${text}; the command may be applied, now or later`)
    }
    if (why === 'aborted') return new CancelledError(`${text} before anything was done`)
    return new UnavailableError(`${text}: no leader took the command`)
  }

  #nextBatch(): readonly Proposal[] {
    let size = 0
    let taken = 0
    for (const { command } of this.#queue) {
      if (taken >= this.#options.batchMax) break
      if (taken > 0 && size + command.length > this.#options.batchBytesMax) break
      size += command.length
      taken += 1
    }
    return this.#queue.splice(0, taken)
  }

  #settle(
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

  #place(proposal: Proposal, index: number, term: number): void {
    proposal.place = 'log'
    if (proposal.wait.over) return
    if (index > this.#appliedIndex) {
      const waiters = this.#byIndex.get(index) ?? []
      waiters.push({ term, proposal })
      this.#byIndex.set(index, waiters)
      return
    }
    // The entry was applied before the leader reported its index, so its result is in `recent` or lost.
    const applied = this.#recent.get(index)
    if (applied === undefined) {
      proposal.wait.reject(new OutcomeUnknownError(`entry ${index} was applied long ago`))
    } else this.#settle(proposal, index, applied.term === term, applied.result)
  }
}

function proposalsOf(waiters: readonly { readonly proposal: Proposal }[]): readonly Proposal[] {
  return waiters.map(({ proposal }) => proposal)
}
