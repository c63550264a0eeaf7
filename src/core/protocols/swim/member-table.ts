/** The membership list of one SWIM member: the latest update about each other member, and who is probed next. */
import { isPresent, membersMax } from '../failure-detection/types.ts'
import type { Update } from './message.ts'

export class MemberTable {
  readonly updates: Map<string, Update> = new Map()
  /** The names of those that are alive or suspect, in no order. */
  readonly present: string[] = []
  /** Since when each of the others is gone, the oldest first. */
  private readonly gone = new Map<string, number>()
  /** Those of `present` that this cycle has not probed yet. */
  private unprobed: string[] = []
  private readonly random: () => number

  constructor(random: () => number) {
    this.random = random
  }

  /** @returns `false` if there is no room. */
  set(nowMs: number, update: Update): boolean {
    const [process, , state] = update
    const before = this.updates.get(process)
    if (before === undefined && this.updates.size >= membersMax) {
      const [oldest] = this.gone.keys()
      if (oldest === undefined) return false
      this.forget(oldest)
    }
    this.updates.set(process, update)
    if (isPresent(state) === isPresent(before?.[2])) return true
    if (isPresent(state)) {
      this.gone.delete(process)
      this.present.push(process)
      this.unprobed.push(process)
    } else {
      this.gone.set(process, nowMs)
      removeAt(this.present, this.present.indexOf(process))
      removeAt(this.unprobed, this.unprobed.indexOf(process))
    }
    return true
  }

  /** Round robin in random order: each member once in a cycle. */
  nextToProbe(): Update | undefined {
    if (this.unprobed.length === 0) this.unprobed = [...this.present]
    const index = Math.floor(this.random() * this.unprobed.length)
    const process = this.unprobed[index]
    if (process === undefined) return undefined
    removeAt(this.unprobed, index)
    return this.updates.get(process)
  }

  /** Up to `count` different members that are present. */
  sample(count: number, except?: string): Update[] {
    const { present } = this
    const chosen: Update[] = []
    for (let index = 0; index < present.length && chosen.length < count; index++) {
      const other = index + Math.floor(this.random() * (present.length - index))
      const process = present[other] as string
      present[other] = present[index] as string
      present[index] = process
      if (process !== except) chosen.push(this.updates.get(process) as Update)
    }
    return chosen
  }

  /** The addresses of dead members, and the seeds at which no member is present. */
  unreached(seeds: readonly string[]): string[] {
    const addresses = new Set(seeds)
    for (const process of this.gone.keys()) {
      const [, , state, address] = this.updates.get(process) as Update
      if (state === 'dead') addresses.add(address)
    }
    if (addresses.size === 0) return []
    for (const update of this.updates.values())
      if (isPresent(update[2])) addresses.delete(update[3])
    return [...addresses]
  }

  forgetGoneBefore(limitMs: number): void {
    for (const [process, sinceMs] of this.gone) {
      if (sinceMs >= limitMs) return
      this.forget(process)
    }
  }

  private forget(process: string): void {
    this.gone.delete(process)
    this.updates.delete(process)
  }
}

function removeAt(names: string[], index: number): void {
  if (index < 0) return
  names[index] = names.at(-1) as string
  names.pop()
}
