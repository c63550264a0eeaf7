/** Limits of what a cluster keeps: all of it is in the memory of each member. */
export const clusterLimits = {
  /**
   * The clock shows whole milliseconds, so a lease may end one early. From here on the drift margin of 1 % covers that
   * and two clocks that run half a percent apart.
   */
  leaseTtlMinMs: 200,
  sessionTtlMinMs: 500,
  /** Names that are held or waited for, in one namespace. */
  namesMax: 1_000_000,
  /** Records, and additions whose ids are remembered, in one namespace. */
  rowsMax: 1_000_000,
  valueMaxBytes: 1_000_000,
  /** Of a registry. */
  entriesMax: 10_000,
  sessionsMax: 10_000,
  capacityMax: 1_000,
} as const

/** How long the first waiter has to repeat its request after it is woken. */
export const turnMs = 1_000
/** The maximum length of a wait queue. Each process takes one entry. */
export const waitersMax = 1_000
