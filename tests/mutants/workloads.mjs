/** Bugs in workloads: a singleton runs twice, or an agent gets more than it offers. */
export const workloads = [
  {
    id: 'stale-agent-given-up',
    scenario: 'workload',
    file: 'src/features/workloads/workload/scheduler.ts',
    from: 'report.silentMs >= report.value.ttlMs && (await evictAgent(report))',
    to: 'report.isStale',
    breaks: 'the copies of a silent agent are replaced while it holds its lease',
  },
  {
    id: 'watchdog-without-deadline',
    scenario: 'workload',
    file: 'src/features/workloads/agent/agent.ts',
    from: 'lease.remainingMs() - marginMs',
    to: '3_600_000',
    breaks: 'a fenced copy outlives the lease of its paused agent',
  },
  {
    id: 'draining-copy-not-counted',
    scenario: 'workload',
    file: 'src/features/workloads/workload/placement.ts',
    from: 'specification.fence && all.length',
    to: 'specification.fence && active.length',
    breaks: 'a fenced copy is replaced while it drains',
  },
  {
    id: 'room-taken-before-it-is-free',
    scenario: 'workload',
    file: 'src/features/workloads/workload/placement.ts',
    from: 'fits(now, specification) && ',
    to: '',
    breaks: 'a copy gets the resources of one that still drains',
  },
]
