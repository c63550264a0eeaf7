/**
 * A model of a database with prepared transactions, for the simulator: a journal of bookings behind a slow connection.
 * It keeps the contract of `BranchStore` and has no row locks; the live tests prove the drivers.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../src/core/errors/errors.ts'
import type {
  BranchDatabase,
  BranchId,
  BranchOutcome,
} from '../../../src/core/ports/database-store.ts'

export interface Booking {
  readonly id: string
  readonly cents: number
}

/** Called before and after each durable write, with its name. */
export type FailPoint = (label: string) => Promise<void>

export class BankModel {
  readonly name: string
  readonly journal: Booking[] = []
  readonly prepared: Map<string, { id: BranchId; bookings: Booking[] }> = new Map()
  /** Machines that do not reach it. */
  readonly cutOff: Set<string> = new Set()
  readonly #notes = new Map<string, string>()
  readonly #open = new Set<string>()
  readonly #nowMs: () => number
  #downUntilMs = 0

  constructor(name: string, nowMs: () => number) {
    this.name = name
    this.#nowMs = nowMs
  }

  /** Loses what is not prepared, and the answers on their way. */
  crash(downMs: number): void {
    this.#open.clear()
    this.#downUntilMs = this.#nowMs() + downMs
  }

  /** One request and its answer. @param write names it, if it is a durable write. */
  async call<Value>(
    { timers, random, identity }: Runtime,
    point: FailPoint,
    write: string | undefined,
    work: () => Value,
  ): Promise<Value> {
    const isAway = () => this.#nowMs() < this.#downUntilMs || this.cutOff.has(identity.machine)
    await sleep(timers, 20 * random.fraction('bank'))
    if (write) await point(`before ${this.name} ${write}`)
    if (isAway()) throw new UnavailableError(`${this.name} is out of reach`)
    const value = work()
    if (write) await point(`after ${this.name} ${write}`)
    await sleep(timers, 20 * random.fraction('bank'))
    if (isAway()) throw new OutcomeUnknownError(`${this.name} did not answer`)
    return value
  }

  finish(key: string, outcome: BranchOutcome): BranchOutcome {
    const branch = this.prepared.get(key)
    this.#open.delete(key)
    this.prepared.delete(key)
    if (branch !== undefined && outcome === 'committed') this.journal.push(...branch.bookings)
    return this.#note(key, branch === undefined ? 'rolled-back' : outcome) as BranchOutcome
  }

  database(point: FailPoint): BranchDatabase<Booking[]> {
    return {
      branches: (runtime) => {
        const call = <Value>(write: string | undefined, work: () => Value) =>
          this.call(runtime, point, write, work)
        return {
          prepares: true,
          check: async () => {},
          forget: async () => {},
          identify: async () => this.name,
          read: (key) => call(undefined, () => this.#notes.get(key)),
          note: (key, value) => call('note', () => this.#note(key, value)),
          finish: (id, outcome) => call('finish', () => this.finish(id.key, outcome)),
          prepared: () => call(undefined, () => [...this.prepared.values()].map(({ id }) => id)),
          begin: async (id) => {
            await call(undefined, () => this.#open.add(id.key))
            const tx: Booking[] = []
            return {
              tx,
              prepare: () => call('prepare', () => this.#prepare(id, tx)),
              finish: async (outcome) => {
                const real = await call('finish', () => this.finish(id.key, outcome))
                if (real !== outcome) throw new InvalidArgumentError('no such branch')
              },
              abandon: () => void this.#open.delete(id.key),
            }
          },
        }
      },
    }
  }

  #prepare(id: BranchId, bookings: Booking[]): void {
    if (!this.#open.delete(id.key) || this.#notes.has(id.key))
      throw new UnavailableError('the branch was rolled back')
    this.prepared.set(id.key, { id, bookings })
  }

  #note(key: string, value: string): string {
    if (!this.#notes.has(key)) this.#notes.set(key, value)
    return this.#notes.get(key) as string
  }
}
