/**
 * Signals for a process and all its descendants. A process group is not enough: each Postgres session leads a
 * group of its own, and a paused postmaster leaves its sessions answering.
 *
 * Descendants are read from `/proc`; on systems without it only the process itself is signalled.
 */
import { readdirSync, readFileSync } from 'node:fs'
import process from 'node:process'
import { until } from './until.ts'

/** Parents before their children. */
export function processTree(pid: number): number[] {
  return [pid, ...childrenOf(pid).flatMap(processTree)]
}

function childrenOf(pid: number): number[] {
  return threadsOf(pid).flatMap((thread) =>
    (readText(`/proc/${pid}/task/${thread}/children`) ?? '')
      .split(' ')
      .filter((child) => child !== '')
      .map(Number),
  )
}

function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`)
  } catch {
    return [] // it has ended, or there is no /proc
  }
}

function readText(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return undefined
  }
}

export function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal)
    } catch {
      // it has ended
    }
  }
}

/**
 * Stops a process tree and waits until all of its threads have stopped. `kill()` returns earlier, and a parent may have
 * started another child in the meantime.
 *
 * @returns the stopped processes, for `signalAll(…, 'SIGCONT')`.
 */
export async function pauseTree(pid: number): Promise<number[]> {
  return until('the processes stand still', 10_000, () => {
    const pids = processTree(pid)
    signalAll(pids, 'SIGSTOP')
    return pids.every(isStopped) && processTree(pid).length === pids.length ? pids : undefined
  })
}

const parseState = (stat: string | undefined) => /\) (\w)/.exec(stat ?? '')?.[1]

const isStopped = (pid: number) =>
  threadsOf(pid).every((thread) =>
    ['T', 't', 'Z', 'X', undefined].includes(
      parseState(readText(`/proc/${pid}/task/${thread}/stat`)),
    ),
  )

/** A zombie counts as ended, because only the init process decides when it is reaped. */
export function hasEnded(pid: number): boolean {
  try {
    process.kill(pid, 0)
  } catch {
    return true
  }
  return ['Z', 'X'].includes(parseState(readText(`/proc/${pid}/stat`)) ?? '')
}
