/**
 * Processor time and resident memory of a process tree, from `/proc` (see proc(5)). These files never wait for a disk.
 */
import { readFileSync } from 'node:fs'
import type { Usage } from '../../processes/child-processes.ts'

/** USER_HZ is 100 wherever Node runs on Linux. */
const tickMs = 10
/** Further descendants are not counted. */
const processesMax = 100

export function readUsage(root: number): Usage | undefined {
  const pids = [String(root)]
  let cpuMs = 0
  let memoryMb = 0
  for (const pid of pids) {
    const stat = readProc(`${pid}/stat`)
    if (stat === '' && pids.length === 1) return undefined
    // utime, stime, cutime and cstime, counted from behind the name, which may hold spaces.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    for (const ticks of fields.slice(11, 15)) cpuMs += Number(ticks) * tickMs
    memoryMb += Number(/VmRSS:\s*(\d+)/.exec(readProc(`${pid}/status`))?.[1] ?? 0) / 1_024
    const children = readProc(`${pid}/task/${pid}/children`).match(/\d+/g) ?? []
    pids.push(...children.slice(0, processesMax - pids.length))
  }
  return { cpuMs, memoryMb }
}

/** Empty if the process is gone, or there is no `/proc`. */
export function readProc(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'utf8')
  } catch {
    return ''
  }
}
