/**
 * Replication lag with hysteresis. The lag of a replica is the age of the newest position of the primary that it has.
 * So an idle primary makes no replica look late, a broken stream does, and only this process's clock is read.
 */
import { includes, type Position } from './position.ts'

export interface Sample {
  /** When the position was requested. */
  readonly atMs: number
  readonly position: Position
}

/** A replica that was left out returns after this many checks in a row with at most half of the lag allowed. */
const checksToReturn = 3

export class ReplicaLag {
  position: Position | undefined
  /** The replica has every commit from before this time. */
  freshAtMs: number = Number.NEGATIVE_INFINITY
  /** The good checks still needed before the replica is used, or 0 while it is in use. */
  checksMissing = 1
  readonly #lagMaxMs: number

  constructor(lagMaxMs: number) {
    this.#lagMaxMs = lagMaxMs
  }

  isUsable(nowMs: number): boolean {
    return this.checksMissing === 0 && nowMs - this.freshAtMs <= this.#lagMaxMs
  }

  /**
   * @param position `undefined` if the replica did not respond.
   * @param primary the primary's samples, oldest first.
   */
  record(position: Position | undefined, primary: readonly Sample[], nowMs: number): void {
    this.position = position
    const newest = position && primary.findLast((sample) => includes(position, sample.position))
    this.freshAtMs = newest?.atMs ?? Number.NEGATIVE_INFINITY
    const allowedMs = this.checksMissing === 0 ? this.#lagMaxMs : this.#lagMaxMs / 2
    const isGood = nowMs - this.freshAtMs <= allowedMs
    this.checksMissing = isGood ? Math.max(0, this.checksMissing - 1) : checksToReturn
  }
}
