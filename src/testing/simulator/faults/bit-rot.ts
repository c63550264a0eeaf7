/**
 * Injects bit rot that replicas can repair: each sector of a file is corrupted on only a minority of the machines that have
 * it. A file that exists on one machine is never corrupted.
 */

import type { SimulatedMachine } from '../machines/types.ts'
import type { Draws } from '../seeded-random.ts'
import type { MayRot } from '../storage/disk.ts'
import { sectorBytes } from '../storage/disk-file.ts'

export interface BitRotInjector {
  /** Corrupts one sector and returns its location, or `undefined` if it finds no eligible sector. */
  rot(machines: readonly SimulatedMachine[], draws: Draws): string | undefined
}

export function createBitRotInjector(): BitRotInjector {
  // To be safe, a sector counts as corrupted for the rest of the run, even if it was repaired.
  const corrupted = new Map<string, Set<string>>()
  return {
    rot(machines, draws) {
      for (let attempt = 0; attempt < 8 && machines.length > 0; attempt++) {
        const machine = draws.pick(machines)
        const mayRot: MayRot = (path, sector) => {
          const bad = corrupted.get(`${path} ${sector}`) ?? new Set()
          const holders = machines.filter(({ holds }) => holds(path, sector * sectorBytes + 1))
          return !bad.has(machine.name) && bad.size + 1 <= (holders.length - 1) / 2
        }
        const location = machine.rot(draws, mayRot)
        if (location === undefined) continue
        const key = location.replace(' sector ', ' ')
        corrupted.set(key, (corrupted.get(key) ?? new Set()).add(machine.name))
        return `${machine.name} ${location}`
      }
      return undefined
    },
  }
}
