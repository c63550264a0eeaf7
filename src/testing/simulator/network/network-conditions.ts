/**
 * The current network and disk conditions: cut links, loss rates and delays. Faults change them, healing resets them, and the
 * simulated network, disk and SQL read them.
 */
import { createDraws, type Draws, hashText, mix } from '../seeded-random.ts'

export interface Conditions {
  /** Cuts one direction. Cuts are counted, so overlapping faults end one by one. */
  cut(source: string, target: string): void
  restore(source: string, target: string): void
  isBlocked(source: string, target: string): boolean
  /** Called after links are restored, so that stalled streams resume. */
  readonly onHealed: Set<() => void>
  /** Shares from 0 to 1. */
  datagramLoss: number
  datagramCopies: number
  /** The share of datagrams that are delayed, and therefore reordered. */
  datagramDisorder: number
  hintLoss: number
  /** Extra delay of each message, in microseconds, at most. */
  networkDelayUs: number
  diskOf(machine: string): DiskFaults
  /** @returns A function that ends the hang. The disk goes on when all overlapping hangs have ended. */
  hangDisk(machine: string): () => void
  /** If the disk hangs, calls `resume` when it goes on, and returns `true`. */
  waitsForDisk(machine: string, resume: () => void): boolean
  /** Enables minor irregularities, such as timers that fire late. Off in runs without faults. */
  readonly rough: boolean
  /** Time for one message to travel. */
  latencyUs(source: string, target: string, draws: Draws): number
  /** Time for one disk operation of about `baseUs`. */
  diskUs(machine: string, baseUs: number, draws: Draws): number
  /** Removes all faults. */
  clear(): void
}

export interface DiskFaults {
  /** The slowdown factor. */
  factor: number
  /** Share of writes that find no space. */
  fullShare: number
  /** Share of syncs and commits that fail. */
  syncFailureShare: number
}

// Latencies come from tables because logarithms can differ between JavaScript engines. One sample in sixteen is slow.
const loopbackUs = [20, 20, 25, 25, 30, 30, 35, 35, 40, 40, 50, 50, 60, 80, 120, 400] as const
const remoteUs = [
  180, 190, 200, 220, 240, 260, 280, 300, 330, 360, 400, 500, 700, 1_000, 2_500, 9_000,
] as const
const diskTimes = [4, 5, 6, 7, 8, 8, 9, 9, 10, 10, 11, 12, 14, 18, 30, 80] as const

export function createConditions(rough: boolean): Conditions {
  const blockedLinks = new Map<string, number>()
  const disks = new Map<string, DiskFaults>()
  const hangs = new Map<string, { count: number; readonly waiting: (() => void)[] }>()
  function endHang(machine: string): void {
    const waiting = hangs.get(machine)?.waiting ?? []
    hangs.delete(machine)
    for (const resume of waiting) resume()
  }
  const link = (source: string, target: string): string => `${source}>${target}`
  const state: Conditions = {
    rough,
    datagramLoss: 0,
    datagramCopies: 0,
    datagramDisorder: 0,
    hintLoss: 0,
    networkDelayUs: 0,
    onHealed: new Set(),
    diskOf(machine) {
      let disk = disks.get(machine)
      if (disk === undefined) {
        disk = { factor: 1, fullShare: 0, syncFailureShare: 0 }
        disks.set(machine, disk)
      }
      return disk
    },
    hangDisk(machine) {
      const hang = hangs.get(machine) ?? { count: 0, waiting: [] }
      hangs.set(machine, hang)
      hang.count += 1
      let isOver = false
      return () => {
        if (isOver) return
        isOver = true
        hang.count -= 1
        if (hang.count === 0 && hangs.get(machine) === hang) endHang(machine)
      }
    },
    waitsForDisk(machine, resume) {
      hangs.get(machine)?.waiting.push(resume)
      return hangs.has(machine)
    },
    cut(source, target) {
      blockedLinks.set(link(source, target), (blockedLinks.get(link(source, target)) ?? 0) + 1)
    },
    restore(source, target) {
      const left = (blockedLinks.get(link(source, target)) ?? 0) - 1
      if (left > 0) blockedLinks.set(link(source, target), left)
      else blockedLinks.delete(link(source, target))
      for (const listener of state.onHealed) listener()
    },
    isBlocked: (source, target) =>
      blockedLinks.size > 0 && source !== target && blockedLinks.has(link(source, target)),
    latencyUs(source, target, draws) {
      const table = source === target ? loopbackUs : remoteUs
      const word = draws.word()
      const extra = state.networkDelayUs === 0 ? 0 : draws.below(state.networkDelayUs)
      return (table[word & 15] ?? 0) + ((word >>> 8) & 31) + extra
    },
    diskUs(machine, baseUs, draws) {
      const word = draws.word()
      const factor = disks.get(machine)?.factor ?? 1
      return Math.ceil((baseUs * (diskTimes[word & 15] ?? 10) * factor) / 10) + ((word >>> 8) & 7)
    },
    clear() {
      blockedLinks.clear()
      for (const machine of [...hangs.keys()]) endHang(machine)
      state.datagramLoss = 0
      state.datagramCopies = 0
      state.datagramDisorder = 0
      state.hintLoss = 0
      state.networkDelayUs = 0
      for (const disk of disks.values()) {
        Object.assign(disk, { factor: 1, fullShare: 0, syncFailureShare: 0 })
      }
      for (const listener of state.onHealed) listener()
    },
  }
  return state
}

export function randomStream(key: number, label: string): Draws {
  return createDraws(mix(key, hashText(label)))
}
