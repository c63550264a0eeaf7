/**
 * Collects the writes of a worker's jobs (results, progress and journal entries) for its next exchange. A write whose row is
 * locked, or whose value the server refuses, leaves the exchange and is retried alone, so that it delays no other job.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { JobWrite, WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { Locked } from '../../../../core/ports/jobs/job-store.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { isLocked, requestLengthMax } from '../store/isolated-batch.ts'
import { type StoreClient, writeLength, writesMax } from '../store/store-client.ts'
import type { Heartbeats } from './heartbeats.ts'
import type { LeasedJob } from './leased-job.ts'

export interface ResultWriterOptions {
  readonly name: string
  readonly timers: Timers
  readonly storeClient: StoreClient
  readonly heartbeats: Heartbeats
  /** The jobs that use a concurrency slot. A write that ends a lease frees its job's slot. */
  readonly usingSlot: Set<LeasedJob>
  /** Called when there is something to write, or a slot has become free. */
  onChange(): void
  /** Called when a job has been released, so that it is due now or later. */
  onReleased(): void
  /** Called when a write that was sent alone has failed. The next exchange includes it again. */
  onFailure(error: unknown): void
}

/** The writes of one exchange. If it gets no response, the next exchange repeats them. */
export interface OutgoingWrites {
  readonly writes: readonly JobWrite[]
  /** How many of them end a lease. */
  readonly freedSlots: number
  onResponse(results: readonly (WriteResult | Locked)[]): void
  /** Resends the writes individually, after the server has refused one of them. */
  sendSeparately(): void
}

const reconnect = { tries: 10, pauseMs: 200 } as const

export class ResultWriter {
  readonly #options: ResultWriterOptions
  /** Jobs that have a write for the next exchange. */
  readonly #queued = new Set<LeasedJob>()
  /** Jobs whose write is being retried outside the exchange. */
  readonly #separate = new Set<LeasedJob>()

  constructor(options: ResultWriterOptions) {
    this.#options = options
  }

  get hasWrites(): boolean {
    return this.#queued.size > 0
  }

  add(leased: LeasedJob): void {
    if (this.#separate.has(leased)) return
    this.#queued.add(leased)
    this.#options.onChange()
  }

  remove(leased: LeasedJob): void {
    this.#queued.delete(leased)
  }

  collect(nowMs: number): OutgoingWrites {
    const { heartbeats, usingSlot } = this.#options
    const jobs: LeasedJob[] = []
    const writes: JobWrite[] = []
    const sent: JobWrite[] = []
    let length = 0
    let freedSlots = 0
    for (const leased of this.#queued) {
      if (writes.length >= writesMax || length >= requestLengthMax) break
      const write = leased.nextWrite() as JobWrite
      jobs.push(leased)
      writes.push(write)
      length += writeLength(write)
      sent.push(heartbeats.withRenewal(leased, write))
      if (write.move !== undefined && usingSlot.has(leased)) freedSlots += 1
    }
    return {
      writes: sent,
      freedSlots,
      onResponse: (results) => {
        for (const [index, leased] of jobs.entries()) {
          const write = writes[index] as JobWrite
          const result = results[index] as WriteResult | Locked
          if (sent[index] !== write) heartbeats.onRenewed(leased, result, nowMs)
          if (isLocked(result)) void this.#writeSeparately(leased, write, 'lock')
          else this.#onWritten(leased, write, result)
        }
      },
      sendSeparately: () => {
        for (const [index, leased] of jobs.entries())
          void this.#writeSeparately(leased, writes[index] as JobWrite, 'refusal')
      },
    }
  }

  #onWritten(leased: LeasedJob, write: JobWrite, result: WriteResult): void {
    const { usingSlot, onReleased } = this.#options
    // Work that continues after it has ended its lease, as after a timeout, takes no slot.
    if (write.move !== undefined && result.outcome !== 'behind') usingSlot.delete(leased)
    if (write.move?.to === 'release') onReleased()
    leased.onWritten(result)
    // Move the job to the end of the queue, so that it cannot starve the writes of others.
    this.#queued.delete(leased)
    if (leased.hasWrites) this.#queued.add(leased)
  }

  /** @param reason why the write failed in the exchange. */
  async #writeSeparately(
    leased: LeasedJob,
    write: JobWrite,
    reason: 'lock' | 'refusal',
  ): Promise<void> {
    if (leased.hasLeaseEnded) return
    const { name, storeClient, heartbeats, usingSlot, onChange, onFailure } = this.#options
    this.#queued.delete(leased)
    this.#separate.add(leased)
    if (write.move !== undefined) usingSlot.delete(leased)
    const send = reason === 'lock' ? storeClient.writes.sendLocked : storeClient.writes.send
    let isValueAtFault = false
    try {
      if (reason === 'refusal') await this.#requireWritable(leased)
      isValueAtFault = reason === 'refusal'
      const result = await send({ name, write: heartbeats.withRenewal(leased, write) })
      this.#onWritten(leased, write, result)
    } catch (error) {
      if (isValueAtFault && isRefusedValue(error)) leased.onValueRefused(error)
      else onFailure(error)
      if (leased.hasWrites) this.#queued.add(leased)
    }
    this.#separate.delete(leased)
    onChange()
  }

  /**
   * Sends a renewal to distinguish a refused value from a server that currently refuses every write. It retries, because a
   * server may disconnect when it refuses a value.
   */
  async #requireWritable(leased: LeasedJob, triesLeft: number = reconnect.tries): Promise<void> {
    const { name, timers, storeClient, heartbeats } = this.#options
    try {
      await storeClient.writes.send({ name, write: heartbeats.buildRenewal(leased) })
    } catch (error) {
      if (triesLeft === 1 || outcomeOf(error) === 'invalid') throw error
      await sleep(timers, reconnect.pauseMs)
      await this.#requireWritable(leased, triesLeft - 1)
    }
  }
}
