/**
 * How the parts of the queue store reach the server.
 */

/** Sends a script with the keys of one queue. `own` is the last key, of one consumer. */
export type AskQueue = (
  queue: string,
  script: string,
  values: readonly (string | number)[],
  own?: string,
) => Promise<unknown>
