/**
 * Polling with a deadline: the one way in which the kit waits for a real server.
 */
import { setTimeout as sleep } from 'node:timers/promises'

/**
 * Asks until the answer is neither `undefined` nor `false`. An error counts as "not yet"; the last one is the
 * cause of the failure.
 */
export async function until<T>(
  what: string,
  withinMs: number,
  ask: () => T | undefined | false | Promise<T | undefined | false>,
): Promise<T> {
  const deadlineMs = performance.now() + withinMs
  let everyMs = 5
  let cause: unknown
  for (;;) {
    try {
      const answer = await ask()
      if (answer !== undefined && answer !== false) return answer
      cause = undefined
    } catch (error) {
      cause = error
    }
    if (performance.now() > deadlineMs) {
      throw new Error(`waited ${withinMs} ms until ${what}`, { cause })
    }
    await sleep(everyMs)
    // A server that takes seconds to start needs the processor more than we need to ask.
    everyMs = Math.min(everyMs * 1.2, 100)
  }
}

/** Asks all servers, for up to a minute, until one says yes. Those that are down say no. */
export function untilOne<Server>(
  what: string,
  servers: readonly Server[],
  ask: (server: Server) => Promise<boolean>,
): Promise<Server> {
  return until(what, 60_000, async () => {
    const answers = await Promise.all(servers.map((server) => ask(server).catch(() => false)))
    return servers[answers.indexOf(true)]
  })
}
