/**
 * Keeps one process's takes and changes of a key in the order of the calls. The store applies a take after the changes that it
 * was given earlier. It promises nothing for a change after a take, so that change is held until the take has ended, and later
 * calls are held behind it.
 */
import type { Clock } from '../../runtime/clock.ts'

interface HeldCall {
  readonly lines: readonly Line[]
  readonly isChange: boolean
  readonly sinceMs: number
  start(): void
}

/** The calls of one key. It exists while a take runs or a call is held. A take of several keys is held in all their lines. */
interface Line {
  readonly key: string
  /** Those that have started and not ended. */
  takes: number
  readonly held: HeldCall[]
  heldChanges: number
}

/**
 * Each alternation of takes and changes costs a round trip, so a key could never catch up with a steady stream of both. Beyond
 * both of these bounds, a change no longer waits.
 */
const heldChangesMax = 16
const heldMsMax = 250

export class KeyTurns {
  readonly #clock: Clock
  readonly #lines = new Map<string, Line>()
  /** The lines whose first call may have become free. Calls can end as they start, so a work list replaces recursion. */
  readonly #toCheck = new Set<Line>()
  #isAdvancing = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  takesOf(key: string): number {
    return this.#lines.get(key)?.takes ?? 0
  }

  /** @param start must call `end` once, when a change may follow. */
  take(requests: readonly { readonly key: string }[], start: (end: () => void) => void): void {
    const lines = requests.map(({ key }) => this.#lineOf(key))
    const begin = (): void => {
      for (const line of lines) line.takes += 1
      start(() => {
        for (const line of lines) line.takes -= 1
        this.#advance(lines)
      })
    }
    if (lines.every(({ held }) => held.length === 0)) begin()
    else this.#hold([...new Set(lines)], false, begin)
  }

  /** @param start must give the change to the store before it returns. */
  change(key: string, start: () => void): void {
    const line = this.#lines.get(key)
    if (line === undefined) start()
    else this.#hold([line], true, start)
  }

  #lineOf(key: string): Line {
    let line = this.#lines.get(key)
    if (line === undefined) {
      line = { key, takes: 0, held: [], heldChanges: 0 }
      this.#lines.set(key, line)
    }
    return line
  }

  #hold(lines: readonly Line[], isChange: boolean, start: () => void): void {
    const call = { lines, isChange, start, sinceMs: this.#clock.monotonicMs() }
    for (const line of lines) {
      line.held.push(call)
      if (isChange) line.heldChanges += 1
    }
  }

  #advance(lines: readonly Line[]): void {
    for (const line of lines) {
      if (line.held.length > 0) this.#toCheck.add(line)
      else if (line.takes === 0) this.#lines.delete(line.key)
    }
    if (this.#isAdvancing || this.#toCheck.size === 0) return
    this.#isAdvancing = true
    for (const line of this.#toCheck) {
      this.#toCheck.delete(line)
      const [call] = line.held
      if (call === undefined || !this.#isFree(call, line)) continue
      for (const { held } of call.lines) held.shift()
      if (call.isChange) line.heldChanges -= 1
      call.start()
      this.#advance(call.lines)
    }
    this.#isAdvancing = false
  }

  #isFree(call: HeldCall, { takes, heldChanges }: Line): boolean {
    if (!call.isChange) return call.lines.every(({ held }) => held[0] === call)
    if (takes === 0) return true
    return heldChanges > heldChangesMax && this.#clock.monotonicMs() - call.sinceMs > heldMsMax
  }
}
