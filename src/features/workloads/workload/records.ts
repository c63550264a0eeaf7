/**
 * The stored records of workloads. Definitions hold the desired state, the plan assigns replicas to agents, and the agents'
 * reports hold the observed state. Stored and public names call a replica a copy. Every write is a compare-and-set, which also
 * fences a controller that has lost its lease.
 */

import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { encodeRecord, parseRecord } from '../../coordination/barrier/shared-record.ts'
import { type AllowList, limits, type Resources, type Specification } from './specification.ts'

export interface Definition {
  readonly name: string
  /** A random id that changes with the specification and with each `restart()`. */
  readonly revision: string
  readonly specification: Specification
  /** The `copies` option. While it is unchanged, starting a node does not undo scaling. */
  readonly defined: number
  readonly wanted: number
  /** Why `wanted` was last changed. */
  readonly scaled?: string
}

export interface Assignment {
  readonly id: string
  readonly workload: string
  readonly revision: string
  readonly agent: string
  /** An agent starts a fenced replica only during this term of its lease. */
  readonly term: string
  /** The replica is draining, and keeps its resources until its agent reports it as stopped. This is never reset. */
  readonly isLeaving?: boolean
  /** The replica is predicted to fail, and is replaced without a gap if there is capacity. */
  readonly isWorn?: boolean
  readonly isQuarantined?: boolean
  /** The replica replaces one that was in a crash loop, and has not yet proven stable. */
  readonly isOnProbation?: boolean
  /** The agent restarts the replica if its restart count equals this, so the request takes effect once. */
  readonly restartAt?: number
}

/** A rolling update that has not finished. */
export interface Update {
  readonly workload: string
  /** The last revision that worked. It fills the gaps until the new one has proven itself. */
  readonly from?: string | undefined
  readonly to: string
  /** The longest that a replica of the new revision ran before it crashed. */
  readonly crashedAfterMs?: number
  /** Why it does not proceed. */
  readonly stalled?: string | undefined
}

export interface Plan {
  /** The replicas, oldest first. */
  readonly copies: readonly Assignment[]
  /** The specifications, by revision. */
  readonly specifications: Readonly<Record<string, Specification>>
  readonly waiting: readonly { readonly workload: string; readonly reason: string }[]
  /** The agents on which a replica kept crashing. Its replacement prefers another agent. */
  readonly failed: readonly Pick<Assignment, 'workload' | 'agent'>[]
  readonly updates?: readonly Update[]
}

export type ReplicaState =
  'starting' | 'ready' | 'unready' | 'resting' | 'quarantined' | 'stopping' | 'stopped'

export interface ReplicaReport {
  readonly id: string
  readonly state: ReplicaState
  readonly restarts: number
  readonly pid?: number | undefined
  readonly port?: number | undefined
  /** The recent CPU usage, in cores. */
  readonly cpu?: number | undefined
  readonly memoryMb?: number | undefined
  /** The messages, jobs and calls that its Holdfast nodes are handling. Absent if none reports. */
  readonly inFlight?: number | undefined
  readonly lastExit?: string | undefined
  /** How long it had run when it last exited by itself. */
  readonly crashedAfterMs?: number | undefined
  readonly uptimeMs?: number | undefined
  /** How long it has been ready without a break. */
  readonly readyMs?: number | undefined
  /** The latency of the last health check that got a response. */
  readonly latencyMs?: number | undefined
  /** Health checks in a row without an answer. */
  readonly unanswered?: number | undefined
}

/** A report is deleted, or gets a new term, only after the fenced replicas of its term have exited. */
export interface AgentReport {
  readonly name: string
  /** A random id that changes with each lease of the agent. */
  readonly term: string
  readonly ttlMs: number
  readonly offers: Required<Resources>
  readonly allow: AllowList
  readonly isLeaving: boolean
  readonly copies: readonly ReplicaReport[]
}

interface Spaces {
  readonly workload: Definition
  readonly 'workload-plan': Plan
  readonly 'workload-agent': AgentReport
}

export type Space = keyof Spaces

export interface Stored<Value> {
  readonly value: Value
  readonly version: bigint
}

export const planAddress = { space: 'workload-plan', key: 'plan' } as const
export const emptyPlan: Plan = { copies: [], specifications: {}, waiting: [], failed: [] }

export interface WorkloadRecords {
  plan(): Promise<Stored<Plan> | undefined>
  get<Name extends Space>(space: Name, key: string): Promise<Stored<Spaces[Name]> | undefined>
  list<Name extends Space>(space: Name): Promise<Stored<Spaces[Name]>[]>
  /** Resolves with `false` if the record has changed since `before` was read. */
  put<Name extends Space>(
    address: { readonly space: Name; readonly key: string; readonly wakes?: boolean },
    before: Stored<unknown> | undefined,
    value: Spaces[Name],
  ): Promise<boolean>
  delete(space: Space, before: Stored<{ readonly name: string }>): Promise<boolean>
}

export function openWorkloadRecords(
  store: Pick<RecordStore, 'get' | 'list' | 'put'>,
): WorkloadRecords {
  function parse<Name extends Space>(space: Name, { key, value, version }: StoredRecord) {
    return { value: parseRecord<Spaces[Name]>({ space, key }, value), version }
  }
  const get: WorkloadRecords['get'] = async (space, key) => {
    const record = await store.get(space, key)
    return record && parse(space, record)
  }
  return {
    get,
    plan: () => get(planAddress.space, planAddress.key),
    async list(space) {
      // Concurrent writers can exceed the limit, so read more than it.
      const records = await store.list(space, { limit: 2 * limits.agentsMax })
      return records.map((record) => parse(space, record))
    },
    async put(address, before, value) {
      const expected = before?.version ?? 'absent'
      return (
        (await store.put({ wakes: true, ...address, expected, value: encodeRecord(value) })) !==
        undefined
      )
    },
    async delete(space, { value, version }) {
      const write = { space, key: value.name, expected: version, expiresInMs: 0, wakes: true }
      return (await store.put(write)) !== undefined
    },
  }
}

export interface AgedReport extends Stored<AgentReport> {
  /** How long this reader has seen no newer one. No clocks of different machines are compared. */
  readonly silentMs: number
  /** Whether three reports have been missed, so that this one is out of date. */
  readonly isStale: boolean
}

export const reportsPerTtl = 10

export function createReportReader(
  records: WorkloadRecords,
  clock: Clock,
): () => Promise<AgedReport[]> {
  let firstSeen = new Map<string, number>()
  return async () => {
    const reports = await records.list('workload-agent')
    const before = firstSeen
    const nowMs = clock.monotonicMs()
    firstSeen = new Map()
    return reports.map(({ value, version }) => {
      const key = `${value.term}/${version}`
      const sinceMs = before.get(key) ?? nowMs
      firstSeen.set(key, sinceMs)
      const silentMs = nowMs - sinceMs
      return { value, version, silentMs, isStale: silentMs > (3 * value.ttlMs) / reportsPerTtl }
    })
  }
}

export function replicasById(
  reports: readonly { readonly value: AgentReport }[],
): Map<string, ReplicaReport> {
  return new Map(
    reports.flatMap(({ value }) => value.copies.map((replica) => [replica.id, replica])),
  )
}
