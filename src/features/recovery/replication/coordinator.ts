/**
 * The failover coordinator: under a lease it elects a primary, points standbys at it, and fences former primaries.
 *
 * A process keeps the lease only while it sees the primary. So one process with a broken network cannot depose a primary
 * that another still reaches. The lease prevents needless elections; safety comes from the terms on the servers.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Permit, Rights } from '../../coordination/lock/types.ts'
import { elect } from './election.ts'
import type { ServerStatuses } from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'
import { stalledMs } from './standby-health.ts'

export interface ClusterView {
  readonly statuses: ServerStatuses
  /** The newest term that this process has seen. */
  readonly term: number
  readonly primary: ServerStatus | undefined
  /** For how long this term has been seen without a primary. */
  readonly vacantMs: number
}

export interface Coordinator {
  /** Acts in the background, unless it is still busy with an earlier view. */
  reconcile(view: ClusterView): void
  close(): Promise<void>
}

export function createCoordinator(
  node: HoldfastNode,
  group: ServerGroup,
  lease: Rights<Permit>,
  onChange: () => void,
): Coordinator {
  const { clock, tasks } = node.runtime
  const repair = createRepairer(node, group, onChange)
  let held: Permit | undefined
  let isBusy = false
  let isClosed = false
  let electedMs = Number.NEGATIVE_INFINITY

  async function release(): Promise<void> {
    const last = held
    held = undefined
    await last?.[Symbol.asyncDispose]()
  }

  async function act({ statuses, term, primary, vacantMs }: ClusterView): Promise<void> {
    const beganMs = clock.monotonicMs()
    const isVacant = term === 0 || vacantMs >= group.ttlMs
    const isElectionDue = isVacant && beganMs - electedMs >= group.ttlMs
    // A process that still reaches the primary gets `ttlMs` to take the lease.
    if (primary === undefined && !isElectionDue) return release()
    if (!held?.isHeld()) held = await outage.watch(lease.tryAcquire(group.name))
    if (isClosed) return release()
    const isViewOutdated = clock.monotonicMs() - beganMs > group.ttlMs
    if (held === undefined || isViewOutdated) return
    if (primary !== undefined) {
      await Promise.all(statuses.map((status) => repair(status, primary).catch(report)))
      return
    }
    await elect(group, statuses, term + 1).catch(report)
    electedMs = clock.monotonicMs()
    onChange()
  }

  const outage = trackOutage(node, {
    task: `failover of "${group.name}"`,
    fields: { name: group.name },
    failedEvent: 'failoverDelayed',
  })
  let hasFailed = false
  function report(error: unknown): void {
    hasFailed = true
    if (!isClosed) outage.failed(error)
  }

  return {
    reconcile(view) {
      if (isBusy || isClosed) return
      isBusy = true
      tasks.spawn('failover', async () => {
        hasFailed = false
        await act(view).catch(report)
        if (!hasFailed && view.primary !== undefined) outage.recovered()
        isBusy = false
      })
    },
    close() {
      isClosed = true
      return release()
    },
  }
}

/**
 * Returns a function that takes one server a step towards following the primary. A former primary is fenced. A standby
 * first joins, and confirms once its log has reached the primary's term. A server whose log has diverged needs a
 * rewind.
 */
function createRepairer(
  node: HoldfastNode,
  group: ServerGroup,
  onChange: () => void,
): (status: ServerStatus, primary: ServerStatus) => Promise<void> {
  const reportedTerms = new Map<string, number>()
  const rejoin = createRejoiner(node, group)
  const joining = new Map<string, { readonly state: string; readonly sinceMs: number }>()

  function onDiverged(server: string, primary: ServerStatus): void {
    rejoin(server, primary)
    if (reportedTerms.get(server) === primary.logTerm) return
    reportedTerms.set(server, primary.logTerm)
    const event = { name: group.name, server, primary: primary.name }
    if (group.rejoin === undefined) node.observer.event('serverDiverged', event)
    node.emit('serverDiverged', event)
  }

  function hasStalled({ name, promisedTerm, position }: ServerStatus): boolean {
    const state = `${promisedTerm} ${position}`
    const nowMs = node.runtime.clock.monotonicMs()
    const previous = joining.get(name)
    if (previous?.state === state) return nowMs - previous.sinceMs >= stalledMs
    joining.set(name, { state, sinceMs: nowMs })
    return false
  }

  return async (status, primary) => {
    const { name, role, logTerm, promisedTerm } = status
    const term = primary.logTerm
    if (name === primary.name) return
    if (role !== 'standby') {
      if (role === 'primary' || promisedTerm < term) await group.server(name).fence(term)
      return onDiverged(name, primary)
    }
    const wanted = logTerm === term ? 'confirming' : 'joining'
    if (promisedTerm === term && status.following === wanted) {
      // A joining standby that makes no progress cannot apply the primary's log.
      if (logTerm < term && hasStalled(status)) onDiverged(name, primary)
      return
    }
    // Two promotions that know nothing of each other can choose the same timeline, so Postgres may not notice.
    if (logTerm > 0 && !(await group.server(primary.name).hasTerm(logTerm))) {
      return onDiverged(name, primary)
    }
    await group.server(name).follow(term, primary.address)
    onChange()
  }
}

const retryMs = 30_000

/** Brings a diverged server back as a standby, in the background, so that a long rewind does not delay an election. */
function createRejoiner(
  { runtime, observer }: HoldfastNode,
  group: ServerGroup,
): (server: string, primary: ServerStatus) => void {
  /** For each server, when the next attempt in this term is due. `Infinity` while one is running. */
  const dueMs = new Map<string, { readonly term: number; readonly atMs: number }>()

  return (server, primary) => {
    const term = primary.logTerm
    const due = dueMs.get(server)
    const isWaiting = due?.term === term && runtime.clock.monotonicMs() < due.atMs
    const { rejoin } = group
    if (rejoin === undefined || isWaiting || due?.atMs === Number.POSITIVE_INFINITY) return
    dueMs.set(server, { term, atMs: Number.POSITIVE_INFINITY })
    const fields = { name: group.name, server, primary: primary.name }
    observer.event('serverRejoinStarted', fields)
    runtime.tasks.spawn('rejoin', async () => {
      await rejoin({ server, primary: primary.name, address: primary.address }, term).catch(
        (error: unknown) =>
          observer.event('serverRejoinFailed', { ...fields, retryMs, ...errorFields(error) }),
      )
      dueMs.set(server, { term, atMs: runtime.clock.monotonicMs() + retryMs })
    })
  }
}
