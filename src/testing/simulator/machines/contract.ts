/**
 * Simulated machines and their processes, which refer to each other.
 */

import type { Disk } from '../../../runtime/disk.ts'
import type { Network } from '../../../runtime/network.ts'
import type { SqlEngine } from '../../../runtime/sql.ts'
import type { Draws } from '../seeded-random.ts'
import type { MayRot } from '../storage/disk.ts'
import type { Death, Incarnation } from './incarnation.ts'
import type { MachineClock } from './machine-clock.ts'

export interface SimulatedProcess {
  /** `machine/process` */
  readonly name: string
  readonly machine: SimulatedMachine
  readonly role: ProcessRole
  alive(): boolean
  /** Did its program return? Then it stays ended. */
  finished(): boolean
  start(): void
  /** It never starts: the scenario can do without it. */
  leaveOut(): void
  end(death: Death): void
  pause(durationMs: number): void
  resume(): void
}

export interface ProcessRole {
  /** Left alone by random faults. */
  readonly protected: boolean
  /** As in `ProcessOptions`. */
  readonly mayThrow: boolean | 'misfortune'
  /** The run waits for it. */
  readonly awaited: boolean
  /** The scenario makes sense without it: shrinking may leave it out. */
  readonly optional?: boolean
  /** What its failure is called. Default: its name. */
  readonly title?: string
}

export interface SimulatedMachine {
  readonly name: string
  readonly clock: MachineClock
  readonly processes: Map<string, SimulatedProcess>
  /** Those that start with the machine, once it has power again. */
  readonly interrupted: Set<SimulatedProcess>
  isUp(): boolean
  network(owner: Incarnation): Network
  disk(owner: Incarnation): Disk
  sql(owner: Incarnation): SqlEngine
  /** Power cut. `torn`: sectors being written tear in the middle. `lost`: the disk is gone too. */
  crash(options?: { readonly torn?: boolean; readonly lost?: boolean }): void
  hasLostDisk(): boolean
  restart(): void
  /** Flips a bit of a synced sector, if one may rot. @returns what rotted. */
  rot(draws: Draws, mayRot: MayRot): string | undefined
  /** Does a file of this path have so many bytes? */
  holds(path: string, sizeBytes: number): boolean
  /** The world is over. */
  close(): void
}
