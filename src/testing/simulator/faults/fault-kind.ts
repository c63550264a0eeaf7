/**
 * The kinds of fault that the simulator injects.
 */

/**
 * The kinds of random fault. Each seed uses a random subset of the enabled kinds. `'all'` enables those that every correct
 * program survives; the last four must be listed explicitly.
 */
export type FaultKind =
  | 'kill'
  | 'machine-crash'
  | 'pause'
  | 'partition'
  | 'one-way-partition'
  | 'stream-break'
  | 'datagram-loss'
  | 'hint-loss'
  | 'slow-network'
  | 'slow-disk'
  | 'wall-clock-step'
  | 'wall-clock-drift'
  /** A power cut that also tears unsynced sectors in the middle. */
  | 'torn-write'
  /** Writes fail without effect because the disk is full. */
  | 'disk-full'
  /** A sync or commit fails part way: what it covered may or may not be on disk, now and later. */
  | 'sync-failure'
  /** A middlebox drops connections silently: both ends stay open, but receive nothing more. */
  | 'half-open'
  /** Datagrams are duplicated, and delayed by up to half a second. */
  | 'datagram-disorder'
  /** A machine's monotonic clock runs fast or slow, by no more than the drift margin of leases allows. */
  | 'monotonic-drift'
  /** A wall clock stops. */
  | 'wall-clock-freeze'
  /** Opt-in: a machine and its monotonic clock stop, as in a suspended virtual machine. */
  | 'suspend'
  /** Opt-in: a power cut that also destroys the disk, on at most a minority of machines. */
  | 'machine-loss'
  /** Opt-in: a bit flips in a synced sector, on at most a minority of its replicas. */
  | 'bit-rot'
  /** Opt-in: file operations and commits of a machine do not finish until the fault ends, while its processes run on. */
  | 'disk-hang'
