import { type ChildProcess, execFileSync } from 'node:child_process'
import { DatabaseSync } from 'node:sqlite'

/**
 * Stops a process with SIGSTOP. One that is stopped inside a write to SQLite blocks all other writers, so this holds the write
 * lock of `sqlitePath` until the process has stopped.
 */
export function suspend(child: ChildProcess, sqlitePath?: string): void {
  const file = sqlitePath ? new DatabaseSync(sqlitePath, { timeout: 30_000 }) : undefined
  try {
    file?.exec('BEGIN IMMEDIATE')
    child.kill('SIGSTOP')
    const state = () => String(execFileSync('ps', ['-o', 'state=', '-p', String(child.pid)]))
    while (!/[TZ]/.test(state()));
  } finally {
    file?.close()
  }
}
