/**
 * Support for scripts that must run when Redis is at `maxmemory`, because they drain a backlog or keep a worker alive.
 *
 * Redis refuses a script only if its first write can use more memory. A marked script that was refused is therefore resent
 * with a first write that cannot: the deletion of a key that never exists. This costs nothing on a server with free memory.
 */
const marker = '-- runs when full\n'
const forcePrefix = `redis.call('DEL', KEYS[1] .. '\\0')\n`

/** Marks a script to run even when Redis is out of memory. It needs at least one key, and must add a bounded amount of memory. */
export const allowOom = (source: string): string => marker + source

/**
 * Returns the script to send after `OOM`, or `undefined` if the refusal stands. No name contains NUL, so the deleted key does
 * not exist.
 */
export function toForcedScript(source: string): string | undefined {
  return source.includes(marker) && !source.startsWith(forcePrefix)
    ? forcePrefix + source
    : undefined
}
