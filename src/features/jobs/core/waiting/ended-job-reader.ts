/**
 * Yields each ended job of a name once, reading by the time at which it ended.
 *
 * A job gets that timestamp before its transaction commits, so it can appear behind the reader's position. The reader
 * therefore rescans each time range after each of `lagsMs`, and remembers the jobs it has yielded until the last rescan. A
 * cursor holds the time up to which rescans are complete, and a digest of the jobs yielded after that time.
 *
 * For example, job A ends at time 1000 but commits slowly, and job B ends at 1005. The reader yields B, and from then on lists
 * from 1005, which would miss A. Moving to 1005 has left a *mark* in each `Rescan`. When the mark is older than the lag, the
 * range up to 1005 is listed again, which yields A and skips B.
 *
 * There are two clocks. `atMs`, `dueAtMs` and `nowMs` are monotonic times of this process. All other times are those at which
 * jobs ended, by the store's clock.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { shownValue } from '../../../../core/options/arguments.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'

/** Lists the jobs that ended within an inclusive time range, oldest first. */
export type ListEndedJobs = (fromMs: number, toMs?: number) => AsyncIterable<StoredJob>

/** The first rescan catches nearly all late commits. The last lag is longer than any statement may take. */
const lagsMs = [250, 10_000] as const

interface Rescan {
  readonly lagMs: number
  /** Everything before this time has been rescanned. */
  fromMs: number
  /** The reader's position (`toMs`) at each monotonic time (`atMs`), oldest first. */
  readonly marks: { readonly toMs: number; readonly atMs: number }[]
}

const keyOf = ({ id, status, changedAtMs }: StoredJob): string => `${changedAtMs}:${status}:${id}`

function fnv1a(text: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at += 1)
    hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/** @throws {InvalidArgumentError} */
export function parseCursor(cursor: string): readonly [number, number, number] {
  const parts = typeof cursor === 'string' && /^(\d{1,16})-(\d{1,16})-(\d{1,10})$/.exec(cursor)
  if (parts) return [Number(parts[1]), Number(parts[2]), Number(parts[3])]
  throw new InvalidArgumentError(`after is ${shownValue(cursor)}; expected a cursor of watchAll()`)
}

export class EndedJobReader {
  readonly #list: ListEndedJobs
  readonly #nowMs: () => number
  readonly #rescans: readonly Rescan[]
  /** Maps the key of each yielded job to the time at which it ended. */
  readonly #yielded = new Map<string, number>()
  /**
   * The sum of the hashes of the keys in `#yielded`, modulo 2^32. A sum does not depend on the order, and lets a key be
   * removed.
   */
  #digest = 0
  /** The reader's position: the latest end that it has yielded, or the time at which it began. */
  #newestMs: number

  constructor(list: ListEndedJobs, nowMs: () => number, fromMs: number) {
    this.#list = list
    this.#nowMs = nowMs
    this.#newestMs = fromMs
    this.#rescans = lagsMs.map((lagMs) => ({ lagMs, fromMs, marks: [] }))
  }

  get cursor(): string {
    return `${this.#rescans.at(-1)?.fromMs}-${this.#newestMs}-${this.#digest}`
  }

  /** The monotonic time of the next rescan. */
  get dueAtMs(): number {
    return Math.min(
      ...this.#rescans.map(({ marks, lagMs }) => (marks[0]?.atMs ?? Infinity) + lagMs),
    )
  }

  /** Skips the jobs that a cursor covers. If no prefix of the stored jobs matches its digest, they are all yielded again. */
  async resume(toMs: number, digest: number): Promise<void> {
    const fromMs = this.#newestMs
    if (digest === 0) return
    for await (const job of this.#list(fromMs, toMs)) {
      this.#add(job)
      if (this.#digest === digest) return
    }
    this.#forget(Number.POSITIVE_INFINITY)
    this.#newestMs = fromMs
  }

  /** Yields the jobs that have not been yielded yet. It can be called again after a failure. */
  async *read(): AsyncIterable<StoredJob> {
    for await (const job of this.#list(this.#newestMs)) {
      if (!this.#add(job)) continue
      yield job
      // Rescan during a long backlog too, so that memory stays bounded.
      if (this.#nowMs() >= this.dueAtMs) yield* this.#rescan()
    }
    yield* this.#rescan()
  }

  async *#rescan(): AsyncIterable<StoredJob> {
    for (const rescan of this.#rescans) {
      const passedMs = this.#nowMs() - rescan.lagMs
      const due = rescan.marks.filter(({ atMs }) => atMs <= passedMs)
      const toMs = due.at(-1)?.toMs
      if (toMs === undefined) continue
      for await (const job of this.#list(rescan.fromMs, toMs)) if (this.#add(job)) yield job
      rescan.marks.splice(0, due.length)
      rescan.fromMs = toMs
      if (rescan === this.#rescans.at(-1)) this.#forget(toMs)
    }
  }

  /** @returns whether it is new. */
  #add(job: StoredJob): boolean {
    const key = keyOf(job)
    if (this.#yielded.has(key)) return false
    this.#yielded.set(key, job.changedAtMs)
    this.#digest = (this.#digest + fnv1a(key)) >>> 0
    if (job.changedAtMs > this.#newestMs) this.#advance(job.changedAtMs)
    return true
  }

  #advance(toMs: number): void {
    this.#newestMs = toMs
    const nowMs = this.#nowMs()
    for (const { marks, lagMs } of this.#rescans) {
      // Rounded up, so that many ends share a mark and a read.
      const atMs = Math.ceil(nowMs / (lagMs / 2)) * (lagMs / 2)
      if (marks.at(-1)?.atMs === atMs) marks.pop()
      marks.push({ toMs, atMs })
    }
  }

  #forget(beforeMs: number): void {
    for (const [key, changedAtMs] of this.#yielded) {
      if (changedAtMs >= beforeMs) continue
      this.#yielded.delete(key)
      this.#digest = (this.#digest - fnv1a(key)) >>> 0
    }
  }
}
