/**
 * Simulated machines and their processes, which refer to each other.
 */

import type { Disk } from '../../../core/runtime/disk.ts'
import type { Network } from '../../../core/runtime/network.ts'
import type { SqlEngine } from '../../../core/runtime/sql.ts'
import type { Draws } from '../seeded-random.ts'
import type { MayRot } from '../storage/disk.ts'
import type { ExitKind, Incarnation } from './incarnation.ts'
import type { MachineClock } from './machine-clock.ts'

export interface SimulatedProcess {
  /** `machine/process` */
  readonly name: string
  readonly machine: SimulatedMachine
  readonly role: ProcessRole
  alive(): boolean
  /** Whether its program has returned. A finished process is never restarted. */
  finished(): boolean
  start(): void
  /** Prevents an optional process from ever starting. */
  leaveOut(): void
  end(death: ExitKind): void
  pause(durationMs: number): void
  resume(): void
}

export interface ProcessRole {
  /** Whether it is exempt from random faults. */
  readonly protected: boolean
  /** As in `ProcessOptions`. */
  readonly mayThrow: boolean | 'misfortune'
  /** The run waits for it. */
  readonly awaited: boolean
  /** The scenario makes sense without it: shrinking may leave it out. */
  readonly optional?: boolean
  /** The name under which its failure is reported. Default: the process name. */
  readonly title?: string
}

export interface SimulatedMachine {
  readonly name: string
  readonly clock: MachineClock
  readonly processes: Map<string, SimulatedProcess>
  /** The processes to start when the machine restarts. */
  readonly interrupted: Set<SimulatedProcess>
  isUp(): boolean
  network(owner: Incarnation): Network
  disk(owner: Incarnation): Disk
  sql(owner: Incarnation): SqlEngine
  /** Cuts the power. `torn` tears the sectors being written, and `lost` also destroys the disk. */
  crash(options?: { readonly torn?: boolean; readonly lost?: boolean }): void
  hasLostDisk(): boolean
  restart(): void
  /** Flips a bit in a synced sector that `mayRot` allows, and returns its location. */
  rot(draws: Draws, mayRot: MayRot): string | undefined
  /** Whether the file exists and has at least this size. */
  holds(path: string, sizeBytes: number): boolean
  /** Releases resources at the end of the run. */
  close(): void
}
