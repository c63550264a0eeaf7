/**
 * Parent-death watchdog: ends the servers of this process and deletes their data when the process is gone,
 * even after `kill -9`. It is a small shell at the other end of a pipe. The kernel closes the pipe whenever
 * this process ends, so one way of cleaning up serves every way of ending.
 *
 * Not covered: a watchdog that is itself killed.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { Socket } from 'node:net'

// The lines are `+ pid` and `- pid`. A server leads a process group of its own, which ends with it; processes
// outside that group are named one by one. Nothing else is ever signalled.
const SCRIPT = `
folder=$1 pids=' '
while read -r sign pid; do
  case "$sign$pids" in
    +*) pids="$pids$pid " ;;
    -*" $pid "*) pids="\${pids%% "$pid" *} \${pids#* "$pid" }" ;;
  esac
done
for pid in $pids; do kill -9 -- "-$pid"; kill -9 "$pid"; done 2>/dev/null
for attempt in 1 2 3 4 5; do rm -rf -- "$folder" 2>/dev/null && break; sleep 0.2; done`

export interface Watchdog {
  /** Registers a process and its group to be killed when this process ends. */
  add(pid: number): void
  /** Unregisters a process that has ended, because its pid may be reused. */
  remove(pid: number): void
}

/** @param folder is deleted at the end. */
export function startWatchdog(folder: string): Watchdog {
  // Detached: Ctrl-C in a terminal reaches the whole group, and the watchdog must outlive us.
  const child: ChildProcess = spawn('/bin/sh', ['-c', SCRIPT, 'holdfast-watchdog', folder], {
    stdio: ['pipe', 'ignore', 'ignore'],
    cwd: '/',
    detached: true,
  })
  child.unref()
  const { stdin } = child
  if (stdin instanceof Socket) stdin.unref()
  stdin?.on('error', () => {}) // it was killed; the servers still stop when they are asked to
  return {
    add: (pid) => void stdin?.write(`+ ${pid}\n`),
    remove: (pid) => void stdin?.write(`- ${pid}\n`),
  }
}
