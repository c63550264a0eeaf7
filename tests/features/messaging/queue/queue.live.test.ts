/** A consumer keeps its process alive. `tests/features/messaging/delivery` kills and stops consumers on every broker. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as passMs } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'

const program = fileURLToPath(new URL('queue.live-child.mjs', import.meta.url))

test.each(['early', 'late'])(
  'a process that only consumes lives until it is stopped, with nothing to do (%s)',
  async (when) => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-queue-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const args = [program, join(folder, 'queue.db'), when]
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
    onTestFinished(() => void child.kill('SIGKILL'))
    await once(child.stdout, 'data')
    await passMs(1_500)
    expect(child.exitCode).toBeNull()
    child.kill('SIGTERM')
    expect(await once(child, 'exit')).toEqual([0, null])
  },
)
