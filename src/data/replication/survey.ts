/**
 * Polls all servers of a group for their status. A server that did not respond last time gets a short timeout, so that it does
 * not delay its own replacement.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { mostAdvanced, type Survey } from './quorum.ts'
import type { ServerGroup, ServerStatus } from './server.ts'

export interface Surveyed {
  readonly survey: Survey
  /** The errors of servers that were excluded because they are misconfigured. */
  readonly mistakes: readonly unknown[]
}

export function surveyor(
  { runtime, observer }: HoldfastNode,
  group: ServerGroup,
  signal: AbortSignal,
): () => Promise<Surveyed> {
  const silent = new Set<string>()
  return async () => {
    const answers: ServerStatus[] = []
    const mistakes: unknown[] = []
    async function ask(server: string): Promise<void> {
      try {
        answers.push(await group.server(server).status())
        if (silent.delete(server)) observer.event('serverFound', { name: group.name, server })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') mistakes.push(error)
        if (silent.has(server) || signal.aborted) return
        silent.add(server)
        observer.event('serverLost', { name: group.name, server, ...errorFields(error) })
      }
    }
    await Promise.all(
      group.names.map((name) =>
        silent.has(name) ? settledWithin(runtime.timers, group.ttlMs / 20, ask(name)) : ask(name),
      ),
    )
    const best = mostAdvanced(answers)
    const survey = answers.filter(({ system }) => system === best?.system)
    const primaries = answers.filter(({ role }) => role !== 'standby')
    const isAmbiguous = best?.logTerm === 0 && primaries.length > 1
    if (isAmbiguous || survey.length < answers.length) {
      const message = `the servers of "${group.name}" are separate databases; expected one primary and its streaming standbys`
      mistakes.push(new ConfigurationError(message))
    }
    return { survey: isAmbiguous ? [] : survey, mistakes }
  }
}
