/**
 * The deduplication table of a replica: the latest ids, each with a fingerprint of its command and its result. It is part of
 * every snapshot, so only the latest long results are kept. The ids of evicted results stay, and never run again.
 */

/**
 * A record is the fingerprint, a line break, and the result as JSON. `sorted` is the fingerprint of the command with its
 * properties sorted, if that differs.
 */
export type StoredResults = readonly (readonly [id: string, record: string, sorted?: string])[]

/** In characters. Both limits are part of the format, because all members must evict the same results. */
const shortMax = 128
const longSizeMax = 8_388_608

export class ResultCache {
  /** Both have the oldest first. */
  private readonly records = new Map<string, string>()
  private readonly long = new Set<string>()
  private readonly sorted = new Map<string, string>()
  private longSize = 0
  /**
   * The iterators are reused, because a new one would scan past all deleted entries. Each deletion must advance one, or it
   * would retain memory.
   */
  private readonly oldest = this.records.keys()
  private readonly oldestLong = this.long.keys()

  constructor(stored: StoredResults = []) {
    for (const [id, record, sorted] of stored) this.add(id, record, sorted)
  }

  /** @param fingerprint has no line break. @param run is called if the id is new. */
  runOnce(id: string, fingerprint: string, sorted: string, run: () => string): string {
    const head = `${fingerprint}\n`
    const existing = this.records.get(id)
    if (existing !== undefined) {
      const isSame =
        existing.startsWith(head) ||
        existing.startsWith(`${sorted}\n`) ||
        this.sorted.get(id) === sorted
      return isSame ? existing.slice(existing.indexOf('\n') + 1) : '["reused"]'
    }
    const result = run()
    this.add(id, head + result, sorted === fingerprint ? undefined : sorted)
    return result
  }

  has(id: string): boolean {
    return this.records.has(id)
  }

  trim(idsMax: number): void {
    while (this.longSize > longSizeMax) this.evictLongResult()
    while (this.records.size > idsMax) {
      const id = this.oldest.next().value as string
      if (this.long.has(id)) this.evictLongResult()
      this.records.delete(id)
      this.sorted.delete(id)
    }
  }

  toStored(): StoredResults {
    return Array.from(this.records, ([id, record]) => {
      const sorted = this.sorted.get(id)
      return sorted === undefined ? [id, record] : [id, record, sorted]
    })
  }

  private add(id: string, record: string, sorted: string | undefined): void {
    this.records.set(id, record)
    if (sorted !== undefined) this.sorted.set(id, sorted)
    if (record.length <= shortMax) return
    this.long.add(id)
    this.longSize += record.length
  }

  private evictLongResult(): void {
    const id = this.oldestLong.next().value as string
    const record = this.records.get(id) as string
    this.long.delete(id)
    this.longSize -= record.length
    this.records.set(id, `${record.slice(0, record.indexOf('\n'))}\n["forgotten"]`)
  }
}
