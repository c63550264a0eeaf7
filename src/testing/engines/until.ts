/**
 * Polling with a deadline: the one way in which the kit waits for a real server.
 */
import { setTimeout as sleep } from 'node:timers/promises'

/**
 * Polls until the result is neither `undefined` nor `false`. Errors are retried, and the last one becomes the cause of the
 * timeout error.
 */
export async function until<T>(
  what: string,
  withinMs: number,
  check: () => T | undefined | false | Promise<T | undefined | false>,
): Promise<T> {
  const deadlineMs = performance.now() + withinMs
  let everyMs = 5
  let cause: unknown
  for (;;) {
    try {
      const result = await check()
      if (result !== undefined && result !== false) return result
      cause = undefined
    } catch (error) {
      cause = error
    }
    if (performance.now() > deadlineMs) {
      throw new Error(`waited ${withinMs} ms until ${what}`, { cause })
    }
    await sleep(everyMs)
    // Backs off, to leave the CPU to a server that is still starting.
    everyMs = Math.min(everyMs * 1.2, 100)
  }
}

/** Polls all servers for up to a minute, and returns the first that passes. An error counts as `false`. */
export function untilOne<Server>(
  what: string,
  servers: readonly Server[],
  check: (server: Server) => Promise<boolean>,
): Promise<Server> {
  return until(what, 60_000, async () => {
    const results = await Promise.all(servers.map((server) => check(server).catch(() => false)))
    return servers[results.indexOf(true)]
  })
}
