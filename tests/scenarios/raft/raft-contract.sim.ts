/**
 * What the members and the operator of the Raft scenario share.
 */

import type { RaftHostParts } from '../../../src/core/protocols/hosts/raft/raft-host.ts'
import type { RaftHost } from '../../../src/core/protocols/hosts/raft/types.ts'
import type { MemberId } from '../../../src/core/protocols/raft/log/entry.ts'
import type { RaftState } from '../../../src/core/protocols/raft/state.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { History } from '../../../src/testing/simulator/timeline/history.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import type { KvInput, KvMachine, KvOutput } from './kv-machine.sim.ts'

/** A bug to plant. */
export interface Bug {
  readonly parts?: Partial<RaftHostParts>
  readonly runtime?: (runtime: Runtime) => Runtime
  /** Believes that what is not known did not happen. */
  readonly forgetsDoubt?: boolean
  /** A lost disk comes back under its old name. */
  readonly sameName?: boolean
  readonly machine?: (machine: KvMachine) => KvMachine
}

export interface LiveMember {
  readonly id: MemberId
  readonly host: RaftHost
  readonly machine: KvMachine
}

export interface ScenarioContext {
  readonly world: World
  readonly history: History<KvInput, KvOutput>
  /** Machines whose members are the first ones. */
  readonly founders: readonly string[]
  /** By machine: what runs there now, or did when it died. */
  readonly live: Map<string, LiveMember>
  /** Machines that have had a member. */
  readonly begun: Set<string>
  phase: 'working' | 'healed' | 'quiet'
  /** Operations answered since the healing, by member. */
  readonly served: Map<MemberId, number>
  readonly bug: Bug
  watch(state: RaftState): void
}

export interface RunningMember {
  readonly context: ScenarioContext
  readonly runtime: Runtime
  readonly id: MemberId
  readonly host: RaftHost
  readonly machine: KvMachine
  running(): boolean
}
