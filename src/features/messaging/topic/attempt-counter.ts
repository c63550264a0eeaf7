/**
 * Counts the attempts at a partition's current message, to detect one that crashes its consumers. Logs do not count
 * deliveries, and a write for every message would cost too much. So only retries and the first message of a new owner are
 * recorded. The record also has the time of the next attempt, so that a new owner keeps to the backoff.
 */

import type { StoredEntry } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'
import { updateRecord } from './update-record.ts'

export interface Attempts {
  /** How many have started. */
  readonly count: number
  /** What remains of the backoff after the last one. */
  readonly waitMs: number
}

export const noAttempts: Attempts = { count: 0, waitMs: 0 }

/** The format of what is stored. */
interface AttemptRecord {
  readonly v: 1
  readonly position: string
  readonly attempts: number
  /** Absent while an attempt runs, and in the records of 0.6. `atMs` is wall time. */
  readonly retry?: { readonly atMs: number; readonly backoffMs: number }
}

const space = 'topic-attempts'
const retainMs = 30 * 86_400_000

export class AttemptCounter {
  readonly #node: HoldfastNode
  readonly #key: string

  constructor(node: HoldfastNode, group: string, partition: number) {
    this.#node = node
    this.#key = `${group}/${partition}`
  }

  /** Returns the attempts of earlier owners. */
  async previousAttempts({ position, formerPositions = [] }: StoredEntry): Promise<Attempts> {
    const record = await (await this.#node.port('records')).get(space, this.#key)
    const stored = record && (JSON.parse(record.value) as AttemptRecord)
    if (!stored || ![position, ...formerPositions].includes(stored.position)) return noAttempts
    const { attempts: count, retry } = stored
    if (retry === undefined) return { count, waitMs: 0 }
    const waitMs = clampRemainingMs(retry.atMs - this.#node.runtime.clock.wallMs(), retry.backoffMs)
    return { count, waitMs: Math.max(0, waitMs) }
  }

  /** Records an attempt. Call it before the handler, and again with the backoff if the handler has failed. */
  async write({ position }: StoredEntry, attempts: number, backoffMs = 0): Promise<void> {
    const record: AttemptRecord = { v: 1, position, attempts }
    const retry = { atMs: this.#node.runtime.clock.wallMs() + backoffMs, backoffMs }
    const value = JSON.stringify(backoffMs > 0 ? { ...record, retry } : record)
    await updateRecord(this.#node, space, this.#key, () => ({ value, expiresInMs: retainMs }))
  }
}
