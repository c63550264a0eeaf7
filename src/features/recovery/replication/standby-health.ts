/**
 * Reports standbys that answer but do not receive the log. Writes go on without them, until a failover needs them.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { ServerStatuses } from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

/** Well above the five seconds after which a standby of Postgres tries its connection again. */
export const stalledMs = 15_000

/** @returns a function to call with each view that has a primary. */
export function watchStandbys(
  node: HoldfastNode,
  { name, names }: ServerGroup,
): (statuses: ServerStatuses, primary: ServerStatus) => void {
  const watches = names.map((server) => {
    const outage = trackOutage(node, {
      task: `standby "${server}" of "${name}"`,
      fields: { name, server },
      failedEvent: 'standbyStalled',
      recoveredEvent: 'standbyResumed',
    })
    let last: { readonly position: bigint; readonly sinceMs: number } | undefined

    return (statuses: ServerStatuses, primary: ServerStatus): void => {
      const status = statuses.find((one) => one.name === server)
      const isStreaming = primary.streamsTo.includes(server)
      if (isStreaming) outage.recovered()
      // A silent server is reported as lost, and one that cannot reach this term as diverged.
      if (isStreaming || status?.role !== 'standby' || status.logTerm !== primary.logTerm) {
        last = undefined
        return
      }
      const nowMs = node.runtime.clock.monotonicMs()
      // A standby whose position grows is catching up.
      if (last?.position !== status.position) last = { position: status.position, sinceMs: nowMs }
      if (nowMs - last.sinceMs < stalledMs) return
      const behind = `it is ${primary.position - status.position} bytes behind "${primary.name}"`
      outage.failed(new UnavailableError(behind))
    }
  })
  return (statuses, primary) => {
    for (const watch of watches) watch(statuses, primary)
  }
}
