/**
 * Polls all servers of a group for their status. A server that did not respond last time gets a short timeout, so that it does
 * not delay its own replacement.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { mostAdvanced, type ServerStatuses } from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

export interface PollResult {
  readonly statuses: ServerStatuses
  /** The errors of servers that were excluded because they are misconfigured. */
  readonly configErrors: readonly unknown[]
}

export function createStatusPoller(
  { runtime, observer }: HoldfastNode,
  group: ServerGroup,
  signal: AbortSignal,
): () => Promise<PollResult> {
  const silent = new Set<string>()
  return async () => {
    const responses: ServerStatus[] = []
    const configErrors: unknown[] = []
    async function poll(server: string): Promise<void> {
      try {
        responses.push(await group.server(server).status())
        if (silent.delete(server)) observer.event('serverFound', { name: group.name, server })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') configErrors.push(error)
        if (silent.has(server) || signal.aborted) return
        silent.add(server)
        observer.event('serverLost', { name: group.name, server, ...errorFields(error) })
      }
    }
    await Promise.all(
      group.names.map((name) =>
        silent.has(name) ? settledWithin(runtime.timers, group.ttlMs / 20, poll(name)) : poll(name),
      ),
    )
    const best = mostAdvanced(responses)
    const statuses = responses.filter(({ system }) => system === best?.system)
    const primaries = responses.filter(({ role }) => role !== 'standby')
    const isAmbiguous = best?.logTerm === 0 && primaries.length > 1
    if (isAmbiguous || statuses.length < responses.length) {
      const message = `the servers of "${group.name}" are separate databases; expected one primary and its streaming standbys`
      configErrors.push(new ConfigurationError(message))
    }
    return { statuses: isAmbiguous ? [] : statuses, configErrors }
  }
}
