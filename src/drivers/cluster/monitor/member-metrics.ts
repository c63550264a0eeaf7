/**
 * The Prometheus metrics of one member. Gauges are read from its status during a scrape.
 */
import {
  noLabels,
  type PrometheusRegistry,
  register,
} from '../../../core/observability/metrics/registry.ts'
import type { RaftHostStatus } from '../../../core/protocols/hosts/raft/types.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export interface MonitoredStatus extends RaftHostStatus {
  readonly stateBytes: number
  readonly stateBytesMax: number
}

type Gauge = readonly [
  name: string,
  help: string,
  of: (status: MonitoredStatus) => number | boolean,
]

const gauges: readonly Gauge[] = [
  ['has_leader', '1 while this member knows a leader.', (of) => of.leader !== undefined],
  ['is_leader', '1 while this member leads.', (of) => of.role === 'leader'],
  ['term', 'The Raft term.', (of) => of.term],
  ['commit_index', 'The last entry known to be committed.', (of) => of.commit],
  ['applied_index', 'The last entry applied to the state.', (of) => of.applied],
  ['snapshot_index', 'The last entry in the newest snapshot.', (of) => of.snapshotIndex],
  ['voters', 'Voters in the configuration.', (of) => of.configuration.voters.length],
  ['disk_stalled', '1 while a write to the disk hangs.', (of) => of.diskStalled === true],
  ['state_bytes', 'An estimate of the heap that the state takes.', (of) => of.stateBytes],
  ['state_quota_bytes', 'The quota of the state.', (of) => of.stateBytesMax],
  ['log_bytes', 'The size of the log on disk.', (of) => of.logBytes],
]

export function registerMemberGauges(
  registry: PrometheusRegistry,
  { timers }: Runtime,
  heartbeatMs: number,
  status: () => MonitoredStatus,
): void {
  function gauge(name: string, help: string, read: () => Promise<number | undefined>): void {
    register(registry, {
      name: `cluster_${name}`,
      help,
      type: 'gauge',
      async collect() {
        const value = await read()
        return value === undefined ? [] : [{ labels: noLabels, value }]
      },
    })
  }

  /** Each check of the quorum marks all followers inactive until their next response, so one reading is not enough. */
  async function reachableVoters(): Promise<number | undefined> {
    const reachable = new Set<string>()
    for (let readings = 1; ; readings += 1) {
      const { id, role, followers, configuration } = status()
      if (role !== 'leader') return undefined
      reachable.add(id)
      for (const follower of followers) if (follower.active) reachable.add(follower.id)
      const { length } = configuration.voters.filter((voter) => reachable.has(voter))
      if (length === configuration.voters.length || readings === 4) return length
      await sleep(timers, Math.min(heartbeatMs, 1_000))
    }
  }

  for (const [name, help, of] of gauges) gauge(name, help, async () => Number(of(status())))
  gauge('reachable_voters', 'On the leader: voters that respond, with itself.', reachableVoters)
}
