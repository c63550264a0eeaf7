/**
 * The scenarios that Holdfast puts itself through, by name, for `holdfast simulate NAME`: the very scenarios
 * of its test suite, with the faults each must survive.
 */

import type { FaultKind } from '../../src/testing/simulator/faults/fault-kind.ts'
import type { NamedScenario } from '../../src/tools/cli/simulate/load-scenario.ts'
import { cacheScenario } from './cache/cache.sim.ts'
import { clusterFaults, clusterScenario } from './cluster/cluster.sim.ts'
import { commitScenario } from './commit/commit.sim.ts'
import { decisionScenario } from './decision/decision.sim.ts'
import { eventSourcingScenario } from './event-sourcing/event-sourcing.sim.ts'
import { gossipDurationMs, gossipScenario } from './gossip/gossip.sim.ts'
import { hashTableOptions, hashTableScenario } from './hash-table/hash-table.sim.ts'
import { idempotencyScenario } from './idempotency/idempotency.sim.ts'
import { idsScenario } from './ids/ids.sim.ts'
import { keyspaceScenario } from './keyspace/keyspace.sim.ts'
import { leaseScenario } from './lease/lease.sim.ts'
import { lockScenario } from './lock/lock.sim.ts'
import { logCollectionScenario, logFaults } from './log-collection/log-collection.sim.ts'
import { jobsScenario } from './map-reduce/map-reduce.sim.ts'
import { nodeScenario } from './node/node.sim.ts'
import { outboxScenario } from './outbox/outbox.sim.ts'
import { paxosScenario, paxosScenarioFaults } from './paxos/paxos.sim.ts'
import { composedQueueScenario } from './queue/composed.sim.ts'
import { queueScenario } from './queue/queue.sim.ts'
import { raftScenario, raftScenarioFaults } from './raft/raft.sim.ts'
import { replicationScenario } from './replication/replication.sim.ts'
import { reshardingScenario } from './resharding/resharding.sim.ts'
import { sharedLimitScenario } from './resilience/shared-limit.sim.ts'
import { badDay } from './rpc/rpc.sim.ts'
import { sagaScenario } from './saga/saga.sim.ts'
import { scheduleScenario } from './schedule/schedule.sim.ts'
import { sessionsScenario } from './sessions/sessions.sim.ts'
import { sqliteFaults, sqliteScenario } from './sqlite/sqlite.sim.ts'
import { topicScenario } from './topic/topic.sim.ts'
import { transactionalMessageScenario } from './transactional-message/transactional-message.sim.ts'
import { webhookScenario } from './webhook/webhook.sim.ts'
import { windowsOptions, windowsScenario } from './windows/windows.sim.ts'
import { exclusiveScenario } from './workflow/exclusive.sim.ts'
import { workflowScenario } from './workflow/workflow.sim.ts'
import { workloadScenario } from './workload/workload.sim.ts'

const oneMachine: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'hint-loss',
  'slow-disk',
  'wall-clock-step',
]
const betweenMachines: readonly FaultKind[] = [
  'kill',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'half-open',
  'slow-network',
]

/** All built-in scenarios. */
export const scenarios: Readonly<Record<string, NamedScenario>> = {
  cache: {
    about: 'caches written through and behind: no value stays old, no write is lost',
    options: { faults: betweenMachines, durationMs: 4_000, livenessMs: 120_000 },
    scenario: cacheScenario,
  },
  cluster: {
    about: 'members and their clients: one holder, no stolen entry, linearizable records',
    options: { faults: clusterFaults, durationMs: 10_000, livenessMs: 300_000 },
    scenario: clusterScenario(),
  },
  commit: {
    about: 'TCC, two-phase and three-phase commit: money is conserved, every transfer ends',
    options: { faults: 'all', durationMs: 6_000, livenessMs: 300_000 },
    scenario: commitScenario(),
  },
  composed: {
    about:
      'a broker without ids: each message stored once, none lost, what is taken back stays away',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 300_000 },
    scenario: composedQueueScenario(),
  },
  decision: {
    about: 'one outcome per record, whoever comes late',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 120_000 },
    scenario: decisionScenario({ share: 0.2 }),
  },
  'event-sourcing': {
    about: 'each command is stored once and takes effect once in its read model, through rebuilds',
    options: { faults: 'all', durationMs: 5_000, livenessMs: 300_000 },
    scenario: eventSourcingScenario,
  },
  gossip: {
    about: 'replicas and lists of members converge, and nothing deleted comes back',
    options: { faults: betweenMachines, durationMs: gossipDurationMs, livenessMs: 300_000 },
    scenario: gossipScenario(),
  },
  'hash-table': {
    about: 'a confirmed value outlives a kill and partitions, and all agree after healing',
    options: hashTableOptions,
    scenario: hashTableScenario,
  },
  idempotency: {
    about: 'one effect per key, the same answer each time',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 120_000 },
    scenario: idempotencyScenario(),
  },
  ids: {
    about: 'no id comes twice, whatever clocks do; nothing is oversold',
    options: { faults: oneMachine, durationMs: 4_000, livenessMs: 120_000 },
    scenario: idsScenario(),
  },
  keyspace: {
    about: 'copies on the nodes: linearizable and causal as asked, and equal after healing',
    options: { faults: 'all', durationMs: 4_000 },
    scenario: keyspaceScenario,
  },
  lease: {
    about: 'one holder at a time; the fence keeps the resource whole',
    options: { faults: oneMachine, durationMs: 8_000, livenessMs: 120_000 },
    scenario: leaseScenario(),
  },
  limit: {
    about: 'one limit over four processes: never more than burst and rate',
    options: { faults: betweenMachines, durationMs: 5_000, livenessMs: 120_000 },
    scenario: sharedLimitScenario(),
  },
  lock: {
    about: 'transfers under two locks each: money is conserved, nobody waits for ever',
    options: { faults: oneMachine, durationMs: 3_000, livenessMs: 60_000 },
    scenario: lockScenario(),
  },
  'log-collection': {
    about: 'each line of a rotated file is stored once, in order',
    options: { faults: logFaults, durationMs: 2_000, livenessMs: 120_000 },
    scenario: logCollectionScenario(),
  },
  node: {
    about: 'nodes that come and go: one number kept right, engines opened once and closed last',
    options: { faults: 'all', durationMs: 10_000, livenessMs: 120_000 },
    scenario: nodeScenario(),
  },
  outbox: {
    about: 'each committed message arrives once, none of a transaction that was rolled back',
    options: { faults: 'all', durationMs: 5_000, livenessMs: 300_000 },
    scenario: outboxScenario(),
  },
  paxos: {
    about: 'members agree on every slot; one copy, each command once, whatever fails',
    options: { faults: paxosScenarioFaults, durationMs: 6_000, faultsMax: 24, livenessMs: 60_000 },
    scenario: paxosScenario(),
  },
  queue: {
    about: 'no message lost, none invented, one effect each, order by key',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 300_000 },
    scenario: queueScenario(),
  },
  raft: {
    about: 'whole members of a cluster: one history for all, whatever happens to a minority',
    options: { faults: raftScenarioFaults, durationMs: 1_500, livenessMs: 60_000 },
    scenario: raftScenario(),
  },
  rpc: {
    about: 'what was reported not-applied never ran; what must run once did',
    options: { faults: betweenMachines, durationMs: 18_000, faultsMax: 14 },
    scenario: badDay(),
  },
  saga: {
    about: 'money and stock are conserved; every saga ends',
    options: { faults: 'all', durationMs: 5_000, livenessMs: 20_000_000 },
    scenario: sagaScenario(),
  },
  workflow: {
    about:
      'no finished step runs again, every effect of a failed run is undone, and no signal is lost',
    options: {
      faults: ['kill', 'pause', 'hint-loss', 'slow-disk'],
      durationMs: 4_000,
      livenessMs: 300_000,
    },
    scenario: workflowScenario,
  },
  exclusive: {
    about: 'runs enter a section in order and within its permits, and leave no key taken',
    options: {
      faults: ['kill', 'pause', 'hint-loss', 'slow-disk'],
      durationMs: 6_000,
      livenessMs: 120_000,
    },
    scenario: exclusiveScenario,
  },
  replication: {
    about: 'coordinators that race over a database with standbys: no acknowledged order is lost',
    options: { faults: ['kill', 'pause', 'partition'], durationMs: 6_000, livenessMs: 120_000 },
    scenario: replicationScenario,
  },
  jobs: {
    about: 'map-reduce and training give the exact answer, and leave nothing behind',
    options: { faults: betweenMachines, durationMs: 6_000, livenessMs: 300_000 },
    scenario: jobsScenario,
  },
  resharding: {
    about: 'while buckets move, no row is lost, doubled or stale',
    options: { faults: betweenMachines, durationMs: 6_000, livenessMs: 600_000 },
    scenario: reshardingScenario(),
  },
  schedule: {
    about: 'each due time runs once, none is lost, nothing is early',
    options: { faults: betweenMachines, durationMs: 12_000, livenessMs: 300_000 },
    scenario: scheduleScenario(),
  },
  workload: {
    about: 'copies are placed again, no task is lost, and no singleton runs twice',
    options: { faults: betweenMachines, durationMs: 12_000, livenessMs: 120_000 },
    scenario: workloadScenario(),
  },
  sessions: {
    about: 'no change of a session is lost, and none comes back after a logout',
    options: { faults: betweenMachines, durationMs: 3_000, livenessMs: 300_000 },
    scenario: sessionsScenario(),
  },
  sqlite: {
    about: 'queues and records of one file: money moves once, jobs are done once',
    options: { faults: sqliteFaults, durationMs: 4_000, livenessMs: 300_000 },
    scenario: sqliteScenario(),
  },
  topic: {
    about: 'no message lost to a group, no checkpoint ahead of its effect, order by key',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 300_000 },
    scenario: topicScenario(),
  },
  'transactional-message': {
    about: 'a message is seen if and only if its transaction has committed',
    options: { faults: oneMachine, durationMs: 10_000, livenessMs: 300_000 },
    scenario: transactionalMessageScenario(),
  },
  webhook: {
    about: 'each webhook reaches its receiver, and none is called delivered before',
    options: { faults: oneMachine, durationMs: 5_000, livenessMs: 300_000 },
    scenario: webhookScenario(),
  },
  windows: {
    about: 'each event counts once or is late, and each window has one result',
    options: windowsOptions,
    scenario: windowsScenario,
  },
}
