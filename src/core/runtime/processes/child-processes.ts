/**
 * Child processes that do not outlive their parent. Each leads a process group, and the whole group ends with it.
 */

export interface ChildProcesses {
  /** The resources of this machine, or of its container if that has less memory. */
  readonly resources: { readonly cpu: number; readonly memoryMb: number }
  /** Never throws: a program that cannot start has `exited` with the reason. */
  spawn(program: Program): Child
  /** Fenced children are killed at this monotonic time, even while the parent is paused. At first it is in the past. */
  fenceAt(monotonicMs: number): void
  /** Kills all children. */
  close(): Promise<void>
}

export interface Program {
  /** Runs without a shell, and writes to the output of the parent. */
  readonly command: readonly string[]
  /** Added to that of the parent. */
  readonly environment: Readonly<Record<string, string>>
  readonly fence: boolean
  /** How long the rest of its group may drain after a SIGTERM from elsewhere has ended the leader. Default 0. */
  readonly drainMs?: number
}

export interface Child {
  /** The process id, if the process has one. */
  pid(): number | undefined
  /** The usage of the process and its descendants. It is `undefined` except on Linux. */
  usage(): Usage | undefined
  /**
   * SIGTERM now, and SIGKILL after `drainMs`, which the whole group has even if its leader exits at once.
   * Of several calls the earliest deadline counts.
   */
  terminate(drainMs: number): void
  /** Resolves with a text such as `exit 1`, the name of a signal, or the reason why it could not start. */
  readonly exited: Promise<string>
}

export interface Usage {
  /** Processor time since the start. */
  readonly cpuMs: number
  /** Resident memory. */
  readonly memoryMb: number
}
