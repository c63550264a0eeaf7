/**
 * Versions of SQLite that lose writes beside another process never get one beside them. The version is
 * given to the opening code; the locks and the processes are real.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { killChildren, type Running, start } from './child-processes.ts'

const program = fileURLToPath(new URL('sqlite-sharing.live-child.mjs', import.meta.url))
const affected = '3.51.2'
const fixed = '3.51.3'

let folder: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-live-'))
})
afterEach(() => {
  killChildren()
  rmSync(folder, { recursive: true, force: true })
})

const open = (version: string): Running =>
  start([join(folder, 'a.db'), version], [process.execPath, program])

it('processes whose SQLite has the fix share a file', async () => {
  await open(fixed).line(/^open/)
  await open(fixed).line(/^open/)
})

it.each([affected, fixed])(
  'an affected process that joins one with %s is refused: its version, why, the remedy',
  async (first) => {
    await open(first).line(/^open/)
    const refusal = await open(affected).line(/^refused/)
    expect(refusal).toContain('"code":"configuration"')
    expect(refusal).toContain(`SQLite ${affected}`)
    expect(refusal).toContain('sqlite.org/wal.html#walresetbug')
    expect(refusal).toContain('use Node 22.22.3, 24.15 or later, or run')
  },
)

it('nobody joins an affected process; after its death the next one opens the file', async () => {
  const alone = open(affected)
  await alone.line(/^open/)
  const refusal = await open(fixed).line(/^refused/)
  if (process.platform === 'linux') {
    expect(refusal).toContain('"code":"configuration"')
    expect(refusal).toContain(`process ${alone.pid} keeps`)
  }
  alone.child.kill('SIGKILL')
  await alone.exited
  await open(affected).line(/^open/)
})
