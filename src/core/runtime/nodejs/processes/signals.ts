/**
 * Signals that end a process: graceful termination with a deadline, and a signal to a whole process group.
 */

/** SIGTERM, and SIGKILL unless it is gone after `drainMs`. */
export async function terminate(
  child: { kill(signal: NodeJS.Signals): unknown; readonly gone: Promise<unknown> },
  drainMs: number,
): Promise<void> {
  child.kill('SIGTERM')
  // A stopped process needs SIGCONT to handle the SIGTERM.
  child.kill('SIGCONT')
  const deadline = setTimeout(() => child.kill('SIGKILL'), drainMs)
  await child.gone
  clearTimeout(deadline)
}

/** Windows has no groups: there only the leader gets it. */
export function signalGroup(leader: number | undefined, signal: NodeJS.Signals): void {
  if (leader === undefined) return
  try {
    process.kill(process.platform === 'win32' ? leader : -leader, signal)
  } catch {
    // The group is empty.
  }
}
