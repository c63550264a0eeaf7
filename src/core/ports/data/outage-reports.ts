/**
 * Outage reports: how the background work of a store reaches the node's events.
 */

/** Where a store reports the failures of the background work that it does for one consumer. */
export interface OutageReports {
  /** Reports one failure. */
  failed(error: unknown, fields?: Readonly<Record<string, unknown>>): void
  /** Cheap enough for every success. */
  recovered(): void
  /** Reports an outage if the call hangs. */
  watch<Result>(call: Promise<Result>): Promise<Result>
  /** Like `watch`, and also reports the success or failure of the call. */
  track<Result>(call: Promise<Result>): Promise<Result>
}
