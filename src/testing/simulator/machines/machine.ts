/**
 * A machine holds the state that its processes share and that outlives them: clocks, disk, SQL files and an address. A power
 * cut ends all of its processes and can lose unsynced writes.
 */

import type { SimulatedNetwork } from '../network/network.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { createDisk } from '../storage/disk.ts'
import { createSqlDisk } from '../storage/sql.ts'
import { createMachineClock } from './machine-clock.ts'
import type { SimulatedMachine, SimulatedProcess } from './types.ts'

export function createMachine(
  core: SimulationContext,
  network: SimulatedNetwork,
  name: string,
): SimulatedMachine {
  const clock = createMachineClock(core, name)
  const disk = createDisk(core, name)
  const sql = createSqlDisk(core, name)
  const processes = new Map<string, SimulatedProcess>()
  let up = true
  let lost = false
  const interrupted = new Set<SimulatedProcess>()
  return {
    name,
    clock,
    processes,
    isUp: () => up,
    interrupted,
    network: (owner) => network.network(owner, name, () => clock.clock.wallMs()),
    disk: (owner) => disk.disk(owner),
    sql: (owner) => sql.engine(owner),
    hasLostDisk: () => lost,
    rot: (draws, mayRot) => disk.rot(draws, mayRot),
    holds: (path, sizeBytes) => disk.holds(path, sizeBytes),
    crash(options = {}) {
      if (!up) return
      up = false
      for (const process of processes.values()) {
        if (!process.alive()) continue
        interrupted.add(process)
        process.end('power-cut')
      }
      disk.crash(options.torn ?? false)
      sql.crash()
      if (options.lost !== true) return
      lost = true
      disk.lose()
      sql.close()
    },
    restart() {
      if (up) return
      up = true
      clock.boot()
      for (const process of interrupted) process.start()
      interrupted.clear()
      for (const listener of core.conditions.onHealed) listener()
    },
    close: () => sql.close(),
  }
}
