/**
 * Brings a diverged server back as a standby, in the background, so that a long rewind does not delay an election.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

const retryMs = 30_000

export function createRejoiner(
  { runtime, observer }: HoldfastNode,
  group: ServerGroup,
): (server: string, primary: ServerStatus) => void {
  const dueMs = new Map<string, { readonly term: number; readonly atMs: number }>()

  return (server, primary) => {
    const [term, due] = [primary.logTerm, dueMs.get(server)]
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
