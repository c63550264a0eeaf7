/**
 * Sliding windows over calls: how many of the last ones failed or were slow, by count or by time.
 */

export interface CallWindow {
  readonly calls: number
  readonly failed: number
  readonly slow: number
  /** @param nowMs monotonic; a window by count does not read it. */
  add(failed: boolean, slow: boolean, nowMs: number): void
}

const failedBit = 1
const slowBit = 2

/** The last `count` calls: a ring with one byte for each. */
export class CountWindow implements CallWindow {
  calls = 0
  failed = 0
  slow = 0
  readonly #ring: Uint8Array
  #next = 0

  constructor(count: number) {
    this.#ring = new Uint8Array(count)
  }

  add(failed: boolean, slow: boolean): void {
    const ring = this.#ring
    const old = ring[this.#next] ?? 0
    const bits = (failed ? failedBit : 0) | (slow ? slowBit : 0)
    if (this.calls < ring.length) this.calls += 1
    // Nearly always both are 0, and nothing changes.
    if (old !== bits) {
      this.failed += (bits & failedBit) - (old & failedBit)
      this.slow += ((bits & slowBit) - (old & slowBit)) / slowBit
      ring[this.#next] = bits
    }
    this.#next = this.#next + 1 === ring.length ? 0 : this.#next + 1
  }
}

const bucketCount = 10

interface Bucket {
  calls: number
  failed: number
  slow: number
}

/** The calls of the last `everyMs`, in ten buckets. The oldest expires as a whole, so the window is up to a tenth shorter. */
export class TimeWindow implements CallWindow {
  calls = 0
  failed = 0
  slow = 0
  readonly #buckets: readonly Bucket[]
  readonly #bucketMs: number
  /** The number of the current bucket, counted from the start of the clock. */
  #current: number

  constructor(everyMs: number, nowMs: number) {
    this.#bucketMs = everyMs / bucketCount
    this.#current = Math.floor(nowMs / this.#bucketMs)
    this.#buckets = Array.from({ length: bucketCount }, () => ({ calls: 0, failed: 0, slow: 0 }))
  }

  add(failed: boolean, slow: boolean, nowMs: number): void {
    const bucket = this.#advance(nowMs)
    for (const counts of [this, bucket]) {
      counts.calls += 1
      if (failed) counts.failed += 1
      if (slow) counts.slow += 1
    }
  }

  /** After a long idle time, each bucket is cleared only once. */
  #advance(nowMs: number): Bucket {
    const current = Math.max(this.#current, Math.floor(nowMs / this.#bucketMs))
    const passed = Math.min(bucketCount, current - this.#current)
    for (let back = passed - 1; back >= 0; back -= 1) this.#clear(this.#bucket(current - back))
    this.#current = current
    return this.#bucket(current)
  }

  #bucket(index: number): Bucket {
    return this.#buckets[index % bucketCount] as Bucket
  }

  #clear(bucket: Bucket): void {
    this.calls -= bucket.calls
    this.failed -= bucket.failed
    this.slow -= bucket.slow
    bucket.calls = 0
    bucket.failed = 0
    bucket.slow = 0
  }
}
