/**
 * Detects the end of a Postgres transaction without a round trip. The server tags every commit as `COMMIT`, however it was
 * spelled, and says after each query whether a transaction is open.
 */

export interface CommitWatch {
  hasEnded(): boolean
  /** Call it before the owner of the transaction ends it. */
  stop(): void
}

/** @param client a client of pg with an open transaction. On anything else, the watch sees nothing. */
export function watchCommits(client: unknown): CommitWatch {
  const { connection } = Object(client)
  const events =
    typeof connection?.prependListener === 'function' ? ['commandComplete', 'readyForQuery'] : []
  let hasEnded = false
  function listener({ text, status }: { readonly text?: string; readonly status?: string }): void {
    hasEnded ||= status === 'I' || text === 'COMMIT' || text === 'PREPARE TRANSACTION'
  }
  for (const event of events) connection.prependListener(event, listener)
  return {
    hasEnded: () => hasEnded,
    stop() {
      for (const event of events) connection.removeListener(event, listener)
    },
  }
}
