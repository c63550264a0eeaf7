/**
 * Scripts that must run when Redis is at `maxmemory`, because they drain a backlog or keep a worker alive.
 *
 * Redis refuses a script only if its first write can add memory. So a marked script that was refused is sent again behind
 * a write that cannot: the deletion of a key that never exists. A server with room pays nothing for this.
 */
const mark = '-- runs when full\n'
const force = `redis.call('DEL', KEYS[1] .. '\\0')\n`

/** Marks a script. It needs at least one key, and the memory that it adds must be bounded. */
export const whenFull = (source: string): string => mark + source

/** What to send after `OOM`; `undefined` if the refusal stands. No name contains NUL, so the key does not exist. */
export function despiteFullMemory(source: string): string | undefined {
  return source.includes(mark) && !source.startsWith(force) ? force + source : undefined
}
