/** A Postgres server that another program has started, known by its data directory. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { processTree } from '../../../../src/testing/engines/process-tree.ts'

/** Empty if it does not run. A stale file may name a process that is not this server. */
export function postgresProcesses(data: string): number[] {
  try {
    const pid = Number(readFileSync(join(data, 'postmaster.pid'), 'utf8').split('\n')[0])
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(data) ? processTree(pid) : []
  } catch {
    return []
  }
}
