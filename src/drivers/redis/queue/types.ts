/**
 * The type through which the parts of the queue store run scripts.
 */

/**
 * Runs a script with the keys of one queue. `extraKey` names one more key of the queue, such as a consumer's, which comes
 * last.
 */
export type RunQueueScript = (
  queue: string,
  script: string,
  values: readonly (string | number)[],
  extraKey?: string,
) => Promise<unknown>
